internal import CGRPC
internal import Primitives
internal import Synchronization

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
