import HTTP2Filter
import Primitives

/// One request of the target `http2` and its response, as the client and the backend observe them.
final class FuzzStream {
    struct Field: Equatable {
        let name: Bytes
        let value: Bytes

        init(name: Bytes, value: Bytes) { (self.name, self.value) = (name, value) }

        init(_ name: String, _ value: String) { self.init(name: Bytes(text: name), value: Bytes(text: value)) }
    }

    /// The field that identifies a request in its backend. The filter forwards it for calls and for plain requests.
    static let identifyingName = "grpc-timeout"

    let id: UInt32
    /// The backend that must receive the request; nil if the filter must reject it.
    var backend: Backend?
    /// The fields and the data that the backend must receive.
    var expectedFields: [Field] = []
    var expectedBody: Bytes = []
    var permitsCompression = false
    var hasInvalidMessage = false
    /// Whether a reset, a truncated message or a shutdown permits an incomplete request and response.
    var isAborted = false

    // MARK: Client

    var unsent: ArraySlice<UInt8> = []
    var sentByteCount = 0
    var isRequestEnded = false
    /// Sum of the received window updates in bytes, minus the sent frames.
    var sendCredit = 0
    /// Sum of the sent window updates in bytes, minus the received frames.
    var receiveCredit = 0
    var receivedFields: [Field] = []
    var receivedResponse: Bytes = []
    var isResponseReceived = false
    /// Whether the client has sent or received RST_STREAM.
    var isReset = false

    // MARK: Backend

    var hasArrived = false
    var receivedBody: Bytes = []
    var isEndReceived = false
    /// Sum of the backend's window updates in bytes.
    var grantedByteCount = 0
    /// Sum in bytes of the backend's window updates that the client has not received.
    var withheldByteCount: Int { grantedByteCount - sentByteCount - sendCredit }
    var responseFields: [Field] = []
    var response: Bytes = []
    var isResponseEnded = false

    init(id: UInt32) { self.id = id }

    var isOpen: Bool { !isReset && !isResponseReceived }

    /// Returns bytes that depend on the stream and on their position, so that a misplaced chunk is visible.
    func pattern(at offset: Int, count: Int) -> Bytes {
        let period = Self.period[((offset + Int(id)) % 251)...].prefix(251)
        var bytes: Bytes = []
        while bytes.count < count { bytes += period.prefix(count - bytes.count) }
        return bytes
    }

    private static let period = (0..<502).map { UInt8($0 % 251) }
}
