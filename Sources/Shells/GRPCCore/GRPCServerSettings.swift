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
    /// Maximum total size in bytes of the large responses to unary calls that clients have not read.
    package var maxUnreadByteCount = 1 << 30
    /// Time that a client has to read a large response while that limit is exceeded: a number of nanoseconds, and more
    /// for its size.
    package var readTimeoutNanoseconds: UInt64 = 5_000_000_000
    package var minReadBytesPerSecond = 1e6
    /// Time in nanoseconds that a client has to read a response with lent memory, in addition to the time for its size.
    package var loanTimeoutNanoseconds: UInt64 = 300_000_000_000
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
