package import Primitives

/// The limits of the HTTP/2 filter. Defaults are those of etcd where it has the setting (etcd v3.6
/// `server/embed/config.go`).
package struct FilterSettings: Sendable {
    // MARK: Requests

    /// Maximum length in bytes of a message from a client.
    package var maxMessageByteCount = Limits.maxRequestByteCount + Limits.gRPCOverheadByteCount
    /// Maximum size in bytes of a call's header fields, encoded and decoded (RFC 9113, section 6.5.2). grpc-go accepts
    /// 16 MiB, and Go's HTTP server 1 MiB.
    package var maxMetadataByteCount = 1 << 20
    /// Maximum size in bytes of the header fields of a plain HTTP request.
    package var maxPlainHeaderByteCount = 64 << 10
    /// Maximum number of concurrent streams per connection (`--max-concurrent-streams`).
    package var maxConcurrentStreams = UInt32.max

    // MARK: Budgets

    /// Number of streams that a connection may open or reset in one batch of input. The core needs up to 50 us for
    /// each.
    package var batchStreamCount = 64
    /// Number of bytes that a backend may send at once. Streams take turns in chunks of at most this size, so that a
    /// small response overtakes large ones.
    package var outputChunkByteCount = 256 << 10
    /// Number of calls of all connections that may wait in the core for their first message. Further ones wait in the
    /// filter, which needs a fiftieth of the memory.
    package var maxSilentCallCount = 1000
    /// Number of calls of one connection that may wait in the filter. Further calls receive REFUSED_STREAM.
    package var maxDeferredCallCount = 50_000
    /// Length in bytes of the incomplete header blocks of all connections. Above it, a block that exceeds
    /// `maxPlainHeaderByteCount` closes its connection.
    package var maxPartialBlockByteCount = 8 << 20

    // MARK: Time

    /// Minimum time in nanoseconds between two pings of a client (`--grpc-keepalive-min-time`).
    package var keepaliveMinNanoseconds: UInt64 = 5_000_000_000
    /// Time in nanoseconds without input before the server pings the client (`--grpc-keepalive-interval`).
    package var keepaliveIntervalNanoseconds: UInt64 = 7_200_000_000_000
    /// Timeout in nanoseconds of the server's ping (`--grpc-keepalive-timeout`).
    package var keepaliveTimeoutNanoseconds: UInt64 = 20_000_000_000
    /// Timeout in nanoseconds for the client's first SETTINGS frame.
    package var handshakeTimeoutNanoseconds: UInt64 = 10_000_000_000
    /// Time in nanoseconds in which a client can still open streams after the announcement of a shutdown, unless it
    /// confirms the announcement earlier.
    package var drainDelayNanoseconds: UInt64 = 1_000_000_000

    package init() {}

    // MARK: Requirements for backends

    /// Flow-control window in bytes that a client has for each stream, as in Go's HTTP server.
    static var streamWindowByteCount: Int { 1 << 20 }
    /// Flow-control window in bytes that a client has for its connection. It limits only the throughput, because the
    /// filter reads no input that it cannot forward.
    static var connectionWindowByteCount: Int { 16 << 20 }
    /// The initial window of a stream that a backend must announce, in bytes.
    package static var backendWindowByteCount: Int { streamWindowByteCount + MessageFraming.maxGrowthByteCount }
    /// The length of a frame that a backend must accept, in bytes.
    package static var backendFrameByteCount: Int {
        UnreadFrames.longByteCount + HTTP2.defaultFrameByteCount + MessageFraming.maxGrowthByteCount
    }
}

/// The server behind the filter that handles a stream.
package enum Backend: CaseIterable, Sendable {
    /// The gRPC core.
    case grpc
    /// The server for probes, metrics and the JSON gateway.
    case http
}

/// The settings and the buffers that the filters of all connections on one thread share.
///
/// A filter appends its output to the buffers. Its owner must take the output before it uses the filter of another
/// connection.
package final class FilterContext {
    package let settings: FilterSettings
    /// Output for the client.
    package var clientOutput: Bytes = []
    /// Input for the backends.
    package var grpcInput: Bytes = []
    package var httpInput: Bytes = []
    /// Number of calls that wait in the core for their first message.
    package internal(set) var silentCallCount = 0
    /// Length in bytes of the incomplete header blocks.
    package internal(set) var partialBlockByteCount = 0
    let head = RequestHead()
    /// Memory for a header block that is being encoded.
    var block: Bytes = []

    package init(settings: FilterSettings) {
        self.settings = settings
    }

    /// The input for a backend.
    package subscript(input backend: Backend) -> Bytes {
        _read { yield backend == .grpc ? grpcInput : httpInput }
        _modify {
            if backend == .grpc { yield &grpcInput } else { yield &httpInput }
        }
    }
}
