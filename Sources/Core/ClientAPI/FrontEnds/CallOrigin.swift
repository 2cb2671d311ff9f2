internal import Primitives

/// The client and the metadata of a call, as far as the services use them. Consecutive calls of a client share this
/// object.
final class CallOrigin {
    let peer: String?
    let commonName: Bytes?
    private let values: [Bytes?]

    init(_ call: CallID, _ transport: any FrontEnd.Transport) {
        peer = transport.peer(call)
        commonName = transport.commonName(call)
        values = CallMetadata.keys.map { transport.metadata(call, $0) }
    }

    /// Returns whether another call has the same origin.
    func matches(_ call: CallID, _ transport: any FrontEnd.Transport) -> Bool {
        transport.peer(call) == peer && transport.commonName(call) == commonName
            && values.indices.allSatisfy { transport.metadata(call, CallMetadata.keys[$0]) == values[$0] }
    }

    func metadata(_ key: StaticString) -> Bytes? {
        let index = CallMetadata.keys.firstIndex { known in
            known.utf8CodeUnitCount == key.utf8CodeUnitCount
                && known.withUTF8Buffer { known in key.withUTF8Buffer { unsafe $0.elementsEqual(known) } }
        }
        guard let index else { unreachable("front ends copy all metadata that the services read") }
        return values[index]
    }
}
