internal import CGRPC
internal import HTTP2Filter

/// Settings of a server or a client channel in the core's format.
struct ChannelArguments {
    private var entries: [(key: String, value: Int32)] = []

    init() {
        // Disables unused statistics.
        add(0, forKey: GRPC_ARG_ENABLE_CHANNELZ)
        add(0, forKey: GRPC_ARG_MAX_CHANNEL_TRACE_EVENT_MEMORY_PER_NODE)
    }

    /// The settings of a server behind `HTTP2Filter`, which enforces all limits and has all timers.
    static let server = {
        var arguments = ChannelArguments()
        // Removes the core's checks of lengths and deadlines, and its decompression, which has no limit.
        arguments.add(1, forKey: GRPC_ARG_MINIMAL_STACK)
        arguments.add(.max, forKey: GRPC_ARG_MAX_METADATA_SIZE)
        arguments.add(.max, forKey: GRPC_ARG_KEEPALIVE_TIME_MS)
        arguments.add(0, forKey: GRPC_ARG_HTTP2_BDP_PROBE)
        arguments.add(0, forKey: GRPC_ARG_HTTP2_HPACK_TABLE_SIZE_ENCODER)
        arguments.add(Int32(FilterSettings.backendWindowByteCount), forKey: GRPC_ARG_HTTP2_STREAM_LOOKAHEAD_BYTES)
        arguments.add(Int32(FilterSettings.backendFrameByteCount), forKey: GRPC_ARG_HTTP2_MAX_FRAME_SIZE)
        return arguments
    }()

    mutating func add(_ value: Int32, forKey key: String) {
        entries.append((key, value))
    }

    /// Calls `body` with the arguments, which are valid until it returns.
    func withArguments<Result>(_ body: (UnsafePointer<grpc_channel_args>) -> Result) -> Result {
        var arguments = unsafe entries.map { unsafe martlet_integer_argument(gpr_strdup($0.key), $0.value) }
        defer { unsafe arguments.forEach { unsafe gpr_free($0.key) } }
        return unsafe arguments.withUnsafeMutableBufferPointer { buffer in
            var list = unsafe grpc_channel_args(num_args: buffer.count, args: buffer.baseAddress)
            return unsafe body(&list)
        }
    }
}
