internal import CGRPC

/// The state and the core's memory of one call, reused from call to call.
///
/// ```
///           request          response: finishing
/// free -> armed -> open <                        > (no pending batch) -> free
///                            ended by the client
/// ```
@safe
struct CallSlot {
    enum Phase {
        /// Not in use.
        case free
        /// The core will use the slot for the next call.
        case armed
        /// The call is in progress and has no response.
        case open
        /// The core has the status, or will get it after the message in flight.
        case finishing
        /// The client or the core has ended the call.
        case ended
    }

    /// Operations that were started or requested.
    struct Flags: OptionSet {
        let rawValue: UInt8

        /// The core has the initial metadata.
        static let initialMetadataSent = Flags(rawValue: 1 << 0)
        /// The core reports the end of the call.
        static let closeWatched = Flags(rawValue: 1 << 1)
        /// A message to the client is in flight.
        static let sendInFlight = Flags(rawValue: 1 << 2)
        /// The next message was requested from the core.
        static let readInFlight = Flags(rawValue: 1 << 3)
        /// The handler has paused the client's messages.
        static let readsPaused = Flags(rawValue: 1 << 4)
        /// The client sends no more messages.
        static let halfClosed = Flags(rawValue: 1 << 5)
        /// The status is sent after the message in flight.
        static let statusWaits = Flags(rawValue: 1 << 6)
        /// The call counts as started, but not as ended.
        static let isCounted = Flags(rawValue: 1 << 7)
    }

    /// Memory that the core reads and writes, allocated until the server is closed.
    let storage: UnsafeMutablePointer<martlet_call>
    /// Completions of the call's request and batches.
    let completions = CompletionStorage()
    var generation: UInt32 = 0
    var phase = Phase.free
    /// Index of the slot's method in `GRPCServer.registered`; `unregistered` for all other methods.
    var registration = CallSlot.unregistered
    var flags: Flags = []
    /// Arrival of the call in nanoseconds on CLOCK_MONOTONIC. Only with `measuresHandling`.
    var startTime: UInt64 = 0
    /// Number of pending batches and requests. The slot is freed only at 0.
    var pendingCompletions = 0

    /// The call's connection; nil until it is needed.
    var connection: ClientConnection?

    static let unregistered = -1

    init() {
        unsafe storage = .allocate(capacity: 1)
        unsafe martlet_call_init(storage)
    }

    /// Frees the slot's memory.
    func destroy() {
        unsafe martlet_call_destroy(storage)
        completions.destroy()
        unsafe storage.deallocate()
    }
}
