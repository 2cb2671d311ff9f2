internal import CGRPC
internal import CGRPCShim
internal import Glibc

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
