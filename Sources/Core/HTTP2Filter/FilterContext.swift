package import Primitives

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
    /// Number of DATA frames in `grpcInput`.
    package var grpcFrameCount = 0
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
