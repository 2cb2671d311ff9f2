internal import CGRPC
package import Edge
internal import HTTPMessages
package import Primitives

/// A gRPC client with one connection to one server, for tests, benchmarks and tools.
///
/// Several calls can be in progress at the same time. `poll` delivers the events of all calls. `call` and `nextEvent`
/// wait for the events of one call, and keep those of other calls for the next `poll`. Only `waker` may be used by
/// other threads.
@safe
package final class GRPCClientChannel {
    let channel: OpaquePointer
    let queue: OpaquePointer
    var slots: [ClientSlot] = []
    var freeSlots: [Int] = []
    /// Events that have not been delivered yet.
    var backlog: [(call: CallID, event: GRPCClientEvent)] = []
    var isClosed = false
    /// Metadata of every call, such as `token` or `hasleader`.
    package var metadata: [GRPCMetadataEntry] = []

    /// Wakes a poll from any thread.
    package let waker: GRPCWaker

    /// Creates a client on a tunnel to an endpoint. It never reconnects.
    convenience init(_ tunnel: Tunnel, to endpoint: HTTPEndpoint, keepalive: ClientKeepalive?) {
        assertAlways(GRPCLibrary.isStarted)
        var arguments = ChannelArguments.client
        arguments.add(endpoint.authority, forKey: GRPC_ARG_DEFAULT_AUTHORITY)
        arguments.add(endpoint.isSecure ? "https" : "http", forKey: GRPC_ARG_HTTP2_SCHEME)
        if let keepalive {
            arguments.add(keepalive.intervalMilliseconds, forKey: GRPC_ARG_KEEPALIVE_TIME_MS)
            arguments.add(keepalive.timeoutMilliseconds, forKey: GRPC_ARG_KEEPALIVE_TIMEOUT_MS)
            // Otherwise, the pings of a quiet stream would end after the second.
            arguments.add(0, forKey: GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA)
        }
        let credentials = unsafe grpc_insecure_credentials_create()
        defer { unsafe grpc_channel_credentials_release(credentials) }
        unsafe self.init(
            owning: arguments.withArguments {
                unsafe grpc_channel_create_from_fd(endpoint.authority, tunnel.descriptor, credentials, $0)
            })
    }

    /// Creates a client with the core's own sockets and TLS, so that tests and benchmarks have a client that is
    /// independent of the edge. It connects with the first call.
    ///
    /// - Parameters:
    ///   - compressesMessages: True to compress messages with gzip.
    ///   - certificates: Encrypt the connection; nil for a connection without TLS.
    package convenience init(
        _ address: ListenAddress, compressesMessages: Bool = false, certificates: Certificates? = nil
    ) {
        assertAlways(GRPCLibrary.isStarted)
        var arguments = ChannelArguments.client
        // Use a separate connection, without proxies, settings from DNS or automatic retries.
        arguments.add(1, forKey: GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL)
        arguments.add(0, forKey: GRPC_ARG_ENABLE_HTTP_PROXY)
        arguments.add(1, forKey: GRPC_ARG_SERVICE_CONFIG_DISABLE_RESOLUTION)
        arguments.add(0, forKey: GRPC_ARG_ENABLE_RETRIES)
        arguments.add(100, forKey: GRPC_ARG_INITIAL_RECONNECT_BACKOFF_MS)
        arguments.add(1000, forKey: GRPC_ARG_MAX_RECONNECT_BACKOFF_MS)
        if compressesMessages {
            arguments.add(Int32(GRPC_COMPRESS_GZIP.rawValue), forKey: GRPC_COMPRESSION_CHANNEL_DEFAULT_ALGORITHM)
        }
        let host: String? = if case .tcp(let host, _) = address { host } else { nil }
        let credentials =
            unsafe certificates.map { unsafe TLSChannelCredentials.create($0, host: host) }
            ?? grpc_insecure_credentials_create()
        let channel = unsafe arguments.withArguments { arguments in
            unsafe grpc_channel_create("dns:///\(address)", credentials, arguments)
        }
        unsafe grpc_channel_credentials_release(credentials)
        unsafe self.init(owning: channel)
    }

    private init(owning channel: OpaquePointer?) {
        guard let channel = unsafe channel, let queue = unsafe grpc_completion_queue_create_for_next(nil) else {
            unreachable("the core creates channels and queues, or ends the process")
        }
        unsafe self.channel = channel
        unsafe self.queue = queue
        waker = unsafe GRPCWaker(queue: queue)
    }

    deinit {
        assertAlways(isClosed, "a channel must be closed")
    }

    /// Cancels all calls and frees all resources. Repeated calls have no effect.
    package func close() {
        if isClosed { return }
        isClosed = true
        waker.close()
        for slot in slots where slot.isInUse { unsafe _ = grpc_call_cancel(slot.storage.pointee.call, nil) }
        while slots.contains(where: \.isInUse) {
            let event = unsafe grpc_completion_queue_next(queue, gpr_inf_future(GPR_CLOCK_MONOTONIC), nil)
            let tag = unsafe CompletionTag(rawValue: UInt(bitPattern: event.tag))
            if tag.event == .wake { continue }
            slots[tag.slot].pendingCompletions -= 1
            if slots[tag.slot].pendingCompletions == 0 { free(slot: tag.slot) }
        }
        unsafe grpc_completion_queue_shutdown(queue)
        while unsafe grpc_completion_queue_next(queue, gpr_inf_future(GPR_CLOCK_MONOTONIC), nil).type
            != GRPC_QUEUE_SHUTDOWN
        {}
        unsafe grpc_completion_queue_destroy(queue)
        unsafe grpc_channel_destroy(channel)
        for slot in slots { slot.destroy() }
        slots.removeAll()
    }
}

/// The HTTP/2 pings of a client with open calls. A ping without a response ends these calls with `Unavailable`.
package struct ClientKeepalive: Equatable, Sendable {
    let intervalMilliseconds: Int32
    let timeoutMilliseconds: Int32

    /// Follows etcd's client (grpc-go, `keepalive.ClientParameters`). Returns nil unless the interval is positive.
    ///
    /// - Parameters:
    ///   - intervalNanoseconds: Time without input before a ping. It is raised to 10 s.
    ///   - timeoutNanoseconds: Time to wait for the response; 20 s unless it is positive.
    package init?(intervalNanoseconds: Int64, timeoutNanoseconds: Int64) {
        guard intervalNanoseconds > 0 else { return nil }
        intervalMilliseconds = max(Int32(clamping: intervalNanoseconds / 1_000_000), 10_000)
        timeoutMilliseconds = timeoutNanoseconds > 0 ? max(Int32(clamping: timeoutNanoseconds / 1_000_000), 1) : 20_000
    }
}

/// An event of a client's call.
package enum GRPCClientEvent: Hashable, Sendable {
    /// A message from the server.
    case message(Bytes)
    /// The transport has accepted the message of `GRPCClientChannel.send`.
    case sent
    /// The call has ended, successfully or not. This is the last event of a call.
    case ended(GRPCStatus)
}

/// The final status of a call: gRPC's status code, and a text that should be UTF-8.
package struct GRPCStatus: Error, Hashable, Sendable {
    package let code: Int32
    package let message: Bytes

    package init(code: Int32, message: Bytes) {
        self.code = code
        self.message = message
    }

    package var isSuccess: Bool { code == StatusCode.ok.rawValue }

    /// The status as an etcd error. Unassigned codes become `Unknown`.
    package var error: EtcdError { EtcdError(StatusCode(rawValue: code) ?? .unknown, message.text) }
}

/// A metadata entry of a call.
package struct GRPCMetadataEntry: Hashable, Sendable {
    /// Lowercase letters, digits, `-`, `_` and `.`.
    package let key: String
    package let value: Bytes

    package init(_ key: String, _ value: String) {
        self.key = key
        self.value = Bytes(text: value)
    }
}

/// The state and the core's memory of a client's call, reused from call to call.
@safe
struct ClientSlot {
    /// Memory that the core reads and writes, allocated until the channel is closed.
    let storage: UnsafeMutablePointer<martlet_call>
    var generation: UInt32 = 0
    var isInUse = false
    var isUnary = false
    /// Whether each message requests the next one.
    var readsAutomatically = true
    /// Whether the status has arrived.
    var hasStatus = false
    var sendInFlight = false
    var readInFlight = false
    /// Messages to send after the one in flight.
    var waitingMessages: [Bytes] = []
    /// Whether to half-close the stream after the last message.
    var closesAfterMessages = false
    /// Number of pending batches. The slot is freed only at 0.
    var pendingCompletions = 0

    init() {
        unsafe storage = .allocate(capacity: 1)
        unsafe martlet_call_init(storage)
    }

    /// Frees the slot's memory.
    func destroy() {
        unsafe martlet_call_destroy(storage)
        unsafe storage.deallocate()
    }
}

extension GRPCClientChannel {
    /// Waits for an event or the timeout, and passes all available events to `body`.
    ///
    /// - Returns: The number of events and completed operations.
    @discardableResult
    package func poll(timeoutNanoseconds: UInt64, _ body: (CallID, GRPCClientEvent) -> Void) -> Int {
        let waiting = backlog
        backlog.removeAll()
        for (call, event) in waiting { body(call, event) }
        return waiting.count + takeCompletions(timeoutNanoseconds: waiting.isEmpty ? timeoutNanoseconds : 0, body)
    }

    /// Waits for a completion, and then takes completions from the queue until it is empty.
    @discardableResult
    func takeCompletions(timeoutNanoseconds: UInt64, _ body: (CallID, GRPCClientEvent) -> Void) -> Int {
        var completions = 0
        let (time, overflows) = martlet_monotonic_now().addingReportingOverflow(timeoutNanoseconds)
        var deadline = overflows ? gpr_inf_future(GPR_CLOCK_MONOTONIC) : martlet_monotonic_time(time)
        while true {
            let event = unsafe grpc_completion_queue_next(queue, deadline, nil)
            guard unsafe event.type == GRPC_OP_COMPLETE else { return completions }
            completions += 1
            deadline = martlet_monotonic_time(0)
            complete(
                unsafe CompletionTag(rawValue: UInt(bitPattern: event.tag)), succeeded: unsafe event.success != 0, body)
        }
    }

    private func complete(_ tag: CompletionTag, succeeded: Bool, _ body: (CallID, GRPCClientEvent) -> Void) {
        if tag.event == .wake {
            waker.didWake()
            return
        }
        let slot = tag.slot
        assertAlways(slots[slot].generation == tag.generation && slots[slot].pendingCompletions > 0)
        slots[slot].pendingCompletions -= 1
        let call = callID(ofSlot: slot)
        switch tag.event {
        case .send:
            if succeeded { sendWaiting(slot: slot) } else { slots[slot].sendInFlight = false }
            if succeeded { body(call, .sent) }
        case .read:
            slots[slot].readInFlight = false
            if let message = takeMessage(slot: slot) {
                body(call, .message(message))
                if slots[slot].readsAutomatically { read(call) }
            }
        case .finish:
            if let message = takeMessage(slot: slot) { body(call, .message(message)) }
            slots[slot].hasStatus = true
        case .close:
            slots[slot].hasStatus = true
        case .request, .shutdown, .wake, nil: break
        }
        if slots[slot].pendingCompletions == 0, slots[slot].hasStatus {
            let status = status(slot: slot)
            free(slot: slot)
            body(call, .ended(status))
        }
    }

    private func takeMessage(slot: Int) -> Bytes? {
        guard let buffer = unsafe slots[slot].storage.pointee.received else { return nil }
        unsafe slots[slot].storage.pointee.received = nil
        var bytes: Bytes?
        _ = unsafe ReceivedMessage(buffer).withMessage(
            limit: .max, mayBeLarge: { true }, body: { bytes = Bytes(copying: $0) })
        return bytes
    }

    private func status(slot: Int) -> GRPCStatus {
        let storage = unsafe slots[slot].storage
        let message = unsafe withUnsafePointer(to: &storage.pointee.status_details) { unsafe Bytes(copying: $0) }
        return unsafe GRPCStatus(code: storage.pointee.status.rawValue, message: message)
    }
}
