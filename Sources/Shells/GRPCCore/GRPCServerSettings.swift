internal import Primitives

/// Settings of a gRPC server. The defaults are etcd's (etcd v3.6 `server/embed/config.go`,
/// `server/etcdserver/api/v3rpc/grpc.go`).
package struct GRPCServerSettings: Sendable {
    /// Maximum length in bytes of a message from a client. Longer messages are rejected with grpc-go's text.
    package var maxReceiveMessageByteCount = Limits.maxRequestByteCount + Limits.gRPCOverheadByteCount
    /// Number of bytes by which a message may exceed that limit before the core rejects it.
    ///
    /// The core has a different error text. The server must therefore receive a long message to reject it with grpc-go's text.
    package var receiveBackstopByteCount = 4 * 1024 * 1024
    /// Maximum size in bytes of a request's metadata, with 32 bytes per field (RFC 9113, 6.5.2). grpc-go, and so etcd, accepts
    /// 16 MiB, which one client could use to occupy the server.
    package var maxMetadataByteCount = 1 << 20
    /// Maximum number of concurrent streams per connection (`--max-concurrent-streams`).
    package var maxConcurrentStreams = UInt32.max
    /// Limits on the HTTP/2 frames of each connection.
    package var frameLimits = FrameLimits()
    /// Maximum number of concurrent calls of all clients. Further calls are rejected with `ResourceExhausted`.
    ///
    /// etcd has no such limit. It is far above normal use, and protects the memory from a faulty client.
    package var maxConcurrentCalls = 1 << 17
    /// Maximum total size in bytes of the large responses to unary calls that clients have not read.
    package var maxUnreadByteCount = 1 << 30
    /// Time that a client has to read a large response while that limit is exceeded: a number of nanoseconds, and more for its size.
    package var readTimeoutNanoseconds: UInt64 = 5_000_000_000
    package var minReadBytesPerSecond = 1e6
    /// Time in nanoseconds that a client has to read a response with lent memory, in addition to the time for its size.
    package var loanTimeoutNanoseconds: UInt64 = 300_000_000_000
    /// Minimum time in milliseconds between two pings of a client (`--grpc-keepalive-min-time`).
    package var keepaliveMinTimeMilliseconds: Int32 = 5000
    /// Idle time of a connection in milliseconds before the server pings the client (`--grpc-keepalive-interval`).
    package var keepaliveIntervalMilliseconds: Int32 = 7_200_000
    /// Timeout in milliseconds of the server's ping (`--grpc-keepalive-timeout`).
    package var keepaliveTimeoutMilliseconds: Int32 = 20_000
    /// Timeout in milliseconds of the HTTP/2 handshake, including TLS.
    package var handshakeTimeoutMilliseconds: Int32 = 10_000
    /// Time in nanoseconds after which a `poll` takes no further requests, so that other connections and the owner's work have
    /// their turn.
    package var turnNanoseconds: UInt64 = 2_000_000
    /// Number of completions after which a `poll` takes no further requests.
    package var maxCompletionsPerPoll = 256
    /// Waiting time in nanoseconds of a unary call before its cancellation is watched.
    ///
    /// Watching costs an additional completion, which most calls avoid because they receive their response earlier.
    package var cancellationWatchDelayNanoseconds: UInt64 = 20_000_000
    /// Number of calls of unknown methods that the core may deliver per turn.
    package var outstandingUnknownRequests = 2

    /// Whether the duration of calls is measured (`--metrics extensive`), which takes two readings of the clock per call.
    package var measuresHandling = false

    package init() {}
}
