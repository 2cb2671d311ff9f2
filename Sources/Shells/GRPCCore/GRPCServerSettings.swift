package import HTTP2Filter

/// Settings of a gRPC server. The defaults are etcd's (etcd v3.6 `server/embed/config.go`,
/// `server/etcdserver/api/v3rpc/grpc.go`).
package struct GRPCServerSettings: Sendable {
    /// The limits of each connection.
    package var http2 = FilterSettings()
    /// Maximum memory in bytes of all connections for their streams, unread messages and unsent frames. Above it, the
    /// largest connections are closed. etcd has no such limit.
    package var maxRequestByteCount = 1 << 30
    /// Receives the address of a connection that is closed for this reason, and its memory in bytes.
    package var reportEviction: @Sendable (_ address: String, _ byteCount: Int) -> Void = { _, _ in }
    /// Time in nanoseconds after which a `poll` takes no further requests, so that the owner's work continues.
    package var turnNanoseconds: UInt64 = 2_000_000
    /// Waiting time in nanoseconds of a unary call before its cancellation is watched.
    ///
    /// Watching costs an additional completion, which most calls avoid because they receive their response earlier.
    package var cancellationWatchDelayNanoseconds: UInt64 = 20_000_000

    /// Whether the duration of calls is measured (`--metrics extensive`), which takes two readings of the clock per
    /// call.
    package var measuresHandling = false

    package init() {}
}
