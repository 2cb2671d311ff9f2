internal import DequeModule
internal import Primitives

/// The state of the HTTP/2 connection from the filter to a backend.
final class BackendLink {
    /// A complete frame, with the backend's stream identifier. A HEADERS frame contains its whole block.
    struct HeldFrame {
        var header: FrameHeader
        var payload: Bytes
        /// Number of bytes of the payload that the client has received.
        var sentByteCount = 0
    }

    /// The position in the backend's output.
    enum Position {
        case header
        /// In the payload of a DATA frame that goes directly to the client.
        case passing(FrameHeader, remainingCount: Int)
        /// In the payload of a frame that is collected in `payload`.
        case collecting(FrameHeader, remainingCount: Int)
    }

    let backend: Backend
    /// The client's identifiers of the open streams, by those of the backend.
    var clientStreams = StreamTable<UInt32>()
    private var nextStream: UInt32 = 1
    /// Number of bytes that the filter may send to the backend, and that the backend may send to the filter.
    var inputWindow = HTTP2.defaultWindowByteCount
    var outputWindow = HTTP2.defaultWindowByteCount
    var turns = OutputTurns()
    /// Number of SETTINGS frames whose acknowledgement the filter has not processed.
    var unacknowledgedSettingsCount = 0
    /// Whether the filter has received the backend's first SETTINGS frame.
    var hasSentSettings = false

    var position = Position.header
    /// The received part of a frame header.
    var partialHeader: Bytes = []
    /// The received part of a frame's payload, or of a header block.
    var payload: Bytes = []
    /// The flags of the HEADERS frame of an incomplete block.
    var blockFlags: FrameHeader.Flags = []
    /// Frames that wait for the client's flow-control window, and their total length in bytes.
    var held = Deque<HeldFrame>()
    var heldByteCount = 0

    init(_ backend: Backend) {
        self.backend = backend
    }

    /// Returns the backend's identifier for a new stream. A deferred stream reaches the backend after later ones, so
    /// the client's identifier would be out of order.
    func open(clientStream: UInt32) -> UInt32 {
        defer { nextStream += 2 }
        clientStreams.append(clientStream, id: nextStream)
        return nextStream
    }

    /// Forgets a stream, by the backend's identifier.
    func close(_ stream: UInt32) {
        clientStreams.remove(stream)
        turns.remove(stream)
        assertAlways(turns.waitingCount <= clientStreams.count, "only open streams wait for a turn")
    }
}
