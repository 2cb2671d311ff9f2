package import Primitives

/// Encodes requests as log entries.
///
/// An entry is an `InternalRaftRequest` with two fields: a header and the request. As in etcd, the fields are in the
/// order of their numbers:
///
/// ```
/// request with field 3 to 11    | tag | length | request | 0xA2 0x06 | length | header |
/// request with field 1000...    | 0xA2 0x06 | length | header | tag | length | request |
/// ```
package enum ProposalEncoder {
    /// Field number of the header.
    private static let headerField = 100

    /// Returns the data of an entry.
    ///
    /// - Parameters:
    ///   - field: Field number of the request type in `InternalRaftRequest`.
    ///   - payload: The encoded request.
    package static func entry(field: Int, payload: RawSpan, header: RequestHeader) -> Bytes {
        let byteCount =
            ProtoSize.field(field, contentByteCount: payload.byteCount)
            + ProtoSize.field(headerField, message: header)
        return BackwardWriter.write(byteCount: byteCount) { writer in
            if field < headerField {
                writer.field(headerField, message: header)
                writer.field(field, content: payload)
            } else {
                writer.field(field, content: payload)
                writer.field(headerField, message: header)
            }
        }
    }

    /// Returns the data of an entry.
    package static func entry(field: Int, payload: Bytes, header: RequestHeader) -> Bytes {
        unsafe entry(field: field, payload: payload.span.bytes, header: header)
    }
}
