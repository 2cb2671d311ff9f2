internal import CGRPC
internal import CGRPCShim
internal import DequeModule
internal import Edge
internal import Primitives
internal import Synchronization

/// The notifications of the core. It appends them from any thread, nearly always the loop's, and the loop takes them.
///
/// Debian's build of the core searches all pending operations of a completion queue for each completion. With 10,000
/// idle streams, each waiting for a message, this cost 4-5 us per call. Batches that call a function on completion
/// avoid the queue.
final class CoreEvents: Sendable {
    struct Completion {
        let tag: CompletionTag
        let succeeded: Bool
    }

    struct Lists {
        /// New calls.
        var requests = Deque<Completion>()
        /// Messages of streams, and the ends of their input.
        var reads = Deque<Completion>()
        /// Other completed batches, and the end of the shutdown.
        var batches = Deque<Completion>()
        /// The numbers of the connections whose endpoints need the loop.
        var endpoints = Deque<UInt64>()

        var isEmpty: Bool { requests.isEmpty && reads.isEmpty && batches.isEmpty && endpoints.isEmpty }
    }

    private let lists = Mutex(Lists())
    private let poller: Poller

    init(poller: Poller) {
        self.poller = poller
    }

    var isEmpty: Bool { lists.withLock { $0.isEmpty } }

    func put(_ completion: Completion) {
        lists.withLock {
            switch completion.tag.event {
            case .request?: $0.requests.append(completion)
            case .read?: $0.reads.append(completion)
            default: $0.batches.append(completion)
            }
        }
        if !poller.isCurrent { poller.wake() }
    }

    func put(endpoint number: UInt64) {
        lists.withLock { $0.endpoints.append(number) }
        if !poller.isCurrent { poller.wake() }
    }

    var hasRequests: Bool { lists.withLock { !$0.requests.isEmpty } }
    var batchCount: Int { lists.withLock { $0.batches.count } }

    func nextRequest() -> Completion? { lists.withLock { $0.requests.popFirst() } }
    func nextRead() -> Completion? { lists.withLock { $0.reads.popFirst() } }
    func nextBatch() -> Completion? { lists.withLock { $0.batches.popFirst() } }
    func nextEndpoint() -> UInt64? { lists.withLock { $0.endpoints.popFirst() } }
}

/// The core's memory for the completions of a call: one per kind of event, at fixed addresses.
@safe
struct CompletionStorage {
    private let storage: UnsafeMutablePointer<martlet_completion>

    private static let count = 5

    init() {
        unsafe storage = .allocate(capacity: Self.count)
        unsafe storage.initialize(repeating: martlet_completion(), count: Self.count)
    }

    func destroy() {
        unsafe storage.deallocate()
    }

    /// Returns the completion for an event. `events` must outlive the operation.
    func prepare(_ tag: CompletionTag, _ events: CoreEvents) -> UnsafeMutablePointer<martlet_completion> {
        guard let event = tag.event else { unreachable("every tag has an event") }
        // A server's own storage has only the event `shutdown`.
        let completion = unsafe storage + Int(event.rawValue) % Self.count
        unsafe completion.pointee.tag = tag.rawValue
        unsafe completion.pointee.context = Unmanaged.passUnretained(events).toOpaque()
        unsafe completion.pointee.function = { context, tag, succeeded in
            guard let context = unsafe context else { unreachable("a completion without its list") }
            let events = unsafe Unmanaged<CoreEvents>.fromOpaque(context).takeUnretainedValue()
            events.put(.init(tag: CompletionTag(rawValue: UInt(tag)), succeeded: succeeded))
        }
        return unsafe completion
    }
}

/// Runs functions within the core's "execution context", which its private functions require. The core postpones its
/// own work until such a function returns, and then writes to each endpoint once.
@safe
struct CoreEntry {
    private let queue: OpaquePointer?
    private let channel: OpaquePointer?
    /// A call of an unconnected channel, for empty batches.
    private let idleCall: OpaquePointer?

    init() {
        unsafe queue = OpaquePointer(martlet_create_callback_queue())
        unsafe channel = grpc_lame_client_channel_create("idle", GRPC_STATUS_UNAVAILABLE, "never called")
        unsafe idleCall = grpc_channel_create_call(
            channel, nil, 0, queue, grpc_slice_from_static_string("/idle"), nil, gpr_inf_future(GPR_CLOCK_MONOTONIC),
            nil)
    }

    /// - Parameter announcesCalls: True if new calls can result. The core would otherwise announce them on another
    ///   thread.
    func run(announcesCalls: Bool, _ body: () -> Void) {
        withoutActuallyEscaping(body) { body in
            var work = Work(body: body)
            unsafe withUnsafeMutablePointer(to: &work) { context in
                unsafe martlet_within_core(
                    announcesCalls ? UnsafeMutableRawPointer(idleCall) : nil,
                    { unsafe $0?.assumingMemoryBound(to: Work.self).pointee.body() }, context)
            }
        }
    }

    /// A pointer to the function itself would allocate memory.
    private struct Work {
        let body: () -> Void
    }

    func destroy() {
        unsafe grpc_call_unref(idleCall)
        unsafe grpc_channel_destroy(channel)
        unsafe grpc_completion_queue_destroy(queue)
    }
}

/// Wakes the loop of a client from any thread.
///
/// Several calls before the loop wakes up have the effect of one.
///
/// It starts an empty batch on a call of an unconnected channel. The core completes such a batch at once, which wakes
/// the thread that waits for the queue. `@unchecked Sendable`: the pointers are used only under the lock.
@safe
package final class GRPCWaker: @unchecked Sendable {
    private let isWoken = Atomic<Bool>(false)
    private let isOpen = Mutex(true)
    private let channel: OpaquePointer?
    private let call: OpaquePointer?

    init(queue: OpaquePointer) {
        unsafe channel = grpc_lame_client_channel_create("wake", GRPC_STATUS_UNAVAILABLE, "never called")
        unsafe call = grpc_channel_create_call(
            channel, nil, 0, queue, grpc_slice_from_static_string("/wake"), nil, gpr_inf_future(GPR_CLOCK_MONOTONIC),
            nil)
    }

    /// Makes the current poll, or the next one if there is none, return at once. Has no effect after `close`.
    package func wake() {
        if isWoken.exchange(true, ordering: .acquiringAndReleasing) { return }
        isOpen.withLock { isOpen in
            guard isOpen else { return }
            let error = unsafe grpc_call_start_batch(call, nil, 0, CompletionTag(.wake).pointer, nil)
            assertAlways(error == GRPC_CALL_OK, "the core rejected an empty batch: \(error.rawValue)")
        }
    }

    /// Notes that the loop is awake. Later events need another wake.
    func didWake() {
        // An exchange, and not a store, to see the memory that the other threads wrote before they found the flag set.
        _ = isWoken.exchange(false, ordering: .acquiringAndReleasing)
    }

    /// Releases the queue. Must be called once.
    func close() {
        isOpen.withLock { isOpen in
            isOpen = false
            unsafe grpc_call_unref(call)
            unsafe grpc_channel_destroy(channel)
        }
    }
}
