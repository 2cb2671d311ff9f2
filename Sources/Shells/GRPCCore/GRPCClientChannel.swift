internal import CGRPC
package import Edge
internal import Primitives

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

    /// Creates a client for the server at an address. It connects with the first call.
    ///
    /// - Parameters:
    ///   - compressesMessages: True to compress messages with gzip.
    ///   - certificates: Encrypt the connection; nil for a connection without TLS.
    package init(_ address: ListenAddress, compressesMessages: Bool = false, certificates: Certificates? = nil) {
        assertAlways(GRPCLibrary.isStarted)
        var arguments = ChannelArguments()
        arguments.add(-1, forKey: GRPC_ARG_MAX_RECEIVE_MESSAGE_LENGTH)
        arguments.add(-1, forKey: GRPC_ARG_MAX_SEND_MESSAGE_LENGTH)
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
