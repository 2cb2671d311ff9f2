internal import CGRPC
internal import CGRPCShim
internal import Glibc
internal import HTTP2Filter
internal import Primitives
internal import Synchronization

/// The gRPC core library.
enum GRPCLibrary {
    /// Initializes the core once per process. It is never shut down, because its cleanup runs on another thread and
    /// would race with the next initialization.
    static let isStarted: Bool = {
        martlet_skip_lock_order_checks()
        // These variables are meant for other programs, since etcd ignores them. The core fails if it does not know a
        // value.
        for name in ["GRPC_POLL_STRATEGY", "GRPC_SSL_CIPHER_SUITES"] { unsafe unsetenv(name) }
        grpc_init()
        return true
    }()

    /// Version of the core, which differs from gRPC's: gRPC 1.51 contains core 29.
    static var version: String {
        guard let text = unsafe grpc_version_string() else { return "" }
        return unsafe String(cString: text)
    }

    /// True if `CGRPCShim` contains the declarations for this version of the core.
    static var isSupported: Bool { version.hasPrefix("29.") }
}

/// The log of the gRPC core, which goes to standard error in the core's format unless it is redirected.
package enum GRPCLog {
    /// Severity of a message.
    package enum Severity: Hashable, Sendable {
        case debug
        case info
        case error
    }

    /// Receives a severity and a line of text, on any thread.
    package typealias Sink = @Sendable (Severity, String) -> Void

    private static let sink = Mutex<Sink?>(nil)

    /// Redirects the core's log to `sink`: only errors, unless the environment variable `GRPC_VERBOSITY` requests more.
    package static func redirect(to sink: @escaping Sink) {
        assertAlways(GRPCLibrary.isStarted)
        Self.sink.withLock { $0 = sink }
        unsafe gpr_set_log_function { arguments in
            guard let arguments = unsafe arguments, let text = unsafe arguments.pointee.message else { return }
            let severity: Severity =
                switch unsafe arguments.pointee.severity {
                case GPR_LOG_SEVERITY_ERROR: .error
                case GPR_LOG_SEVERITY_INFO: .info
                default: .debug
                }
            let sink = GRPCLog.sink.withLock { $0 }
            sink?(severity, unsafe String(cString: text))
        }
    }
}

/// Settings of a server or a client channel in the core's format.
struct ChannelArguments {
    private var entries: [(key: String, value: Int32)] = []
    private var texts: [(key: String, value: String)] = []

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

    /// The settings of all clients, whose messages have no limit.
    static let client = {
        var arguments = ChannelArguments()
        arguments.add(-1, forKey: GRPC_ARG_MAX_RECEIVE_MESSAGE_LENGTH)
        arguments.add(-1, forKey: GRPC_ARG_MAX_SEND_MESSAGE_LENGTH)
        return arguments
    }()

    mutating func add(_ value: String, forKey key: String) {
        texts.append((key, value))
    }

    mutating func add(_ value: Int32, forKey key: String) {
        entries.append((key, value))
    }

    /// Calls `body` with the arguments, which are valid until it returns.
    func withArguments<Result>(_ body: (UnsafePointer<grpc_channel_args>) -> Result) -> Result {
        var arguments = unsafe entries.map { unsafe martlet_integer_argument(gpr_strdup($0.key), $0.value) }
        unsafe arguments += texts.map { unsafe martlet_text_argument(gpr_strdup($0.key), gpr_strdup($0.value)) }
        defer {
            unsafe arguments.forEach { unsafe gpr_free($0.key) }
            unsafe arguments.suffix(texts.count).forEach { unsafe gpr_free($0.value.string) }
        }
        return unsafe arguments.withUnsafeMutableBufferPointer { buffer in
            var list = unsafe grpc_channel_args(num_args: buffer.count, args: buffer.baseAddress)
            return unsafe body(&list)
        }
    }
}
