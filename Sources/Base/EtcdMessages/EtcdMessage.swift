internal import CEtcdMessages
internal import CProtobufC
package import Primitives

/// A protobuf message of etcd's API, log or files, as a Swift value.
///
/// `init(decoding:)` scans the bytes and unpacks them with protobuf-c. `encoded()` returns etcd's canonical form:
/// fields in the order of their numbers, without proto3 defaults, always with proto2 scalars.
package protocol EtcdMessage: Equatable, Sendable {
    init()
    /// protobuf-c's description of the message.
    static var schema: MessageSchema { get }
    /// Maximum nesting depth when decoding untrusted data. The message itself has depth 1.
    static var maxDepth: Int { get }
    /// Maximum memory of the unpacked message per encoded byte, in bytes. `MessageDecoder.baseByteLimit` is added to
    /// the total.
    static var maxUnpackedBytesPerByte: Int { get }
    /// Maximum memory in bytes by which that ratio may let the unpacked message exceed its encoding.
    static var maxUnpackedGrowthByteCount: Int { get }
    /// Whether a known field with another wire type is skipped like an unknown one, instead of being an error.
    ///
    /// etcd 3.7 accepts such a field in a client's request, and copies it into the log and into stored users and roles.
    static var skipsMistypedFields: Bool { get }
    /// Copies the fields of an unpacked C struct of this message's type.
    init(unpacked raw: UnsafeRawPointer)
    /// Writes the fields in reverse order.
    func encode(into writer: inout BackwardWriter)
    /// Length of the encoded form, in bytes.
    var encodedByteCount: Int { get }
}

extension EtcdMessage {
    package static var maxDepth: Int { Limits.maxMessageDepth }

    /// Enough for short entries and keys. A message that consists of empty messages of two bytes each exceeds it.
    package static var maxUnpackedBytesPerByte: Int { 16 }

    package static var maxUnpackedGrowthByteCount: Int { .max }

    package static var skipsMistypedFields: Bool { false }

    /// Returns the encoded message.
    package func encoded() -> Bytes {
        BackwardWriter.write(byteCount: encodedByteCount) { encode(into: &$0) }
    }
}

extension RaftMessage {
    /// Enough for 1 MiB of empty entries. A longer message has a single entry (etcd v3.6 `server/etcdserver/raft.go`,
    /// `maxSizePerMsg`) or a snapshot, whose bytes do not grow.
    package static var maxUnpackedGrowthByteCount: Int { 32 << 20 }
}

extension InternalRaftRequest {
    /// One more than for client requests, because an entry contains the client's request.
    package static var maxDepth: Int { Limits.maxMessageDepth + 1 }

    /// More than any message needs. A member must be able to read every log entry, because all other members, including
    /// those of etcd, read it too.
    package static var maxUnpackedBytesPerByte: Int { 128 }

    package static var skipsMistypedFields: Bool { true }
}

extension AuthUser {
    package static var skipsMistypedFields: Bool { true }
}

extension AuthRole {
    package static var skipsMistypedFields: Bool { true }
}

extension EtcdMessage {
    /// Decodes a message from untrusted data.
    package init(decoding bytes: Bytes) throws(MessageError) {
        self = try unsafe MessageDecoder().decode(Self.self, bytes.span.bytes)
    }

    /// Decodes a message from untrusted data.
    package init(decoding bytes: RawSpan) throws(MessageError) {
        self = try MessageDecoder().decode(Self.self, bytes)
    }
}

extension Array where Element == UInt8 {
    /// Copies bytes unpacked by protobuf-c.
    init(_ data: ProtobufCBinaryData) {
        self = unsafe Bytes(UnsafeBufferPointer(start: data.data, count: data.len))
    }
}

/// Copies the elements of a repeated field of scalars or bytes.
func readRepeated<Source, Element>(
    _ source: UnsafeMutablePointer<Source>?, _ count: Int, _ read: (Source) -> Element
) -> [Element] {
    guard let source = unsafe source else { return [] }
    return (0..<count).map { unsafe read(source[$0]) }
}

/// Copies the elements of a repeated field of messages.
func readMessages<Source, Element>(
    _ source: UnsafeMutablePointer<UnsafeMutablePointer<Source>?>?, _ count: Int,
    _ read: (UnsafeMutablePointer<Source>) -> Element
) -> [Element] {
    guard let source = unsafe source else { return [] }
    var elements: [Element] = []
    elements.reserveCapacity(count)
    for index in 0..<count {
        if let element = unsafe source[index] { unsafe elements.append(read(element)) }
    }
    return elements
}

/// Reason why bytes are not a valid message.
///
/// The texts are those of gogo/protobuf 1.3, which etcd up to 3.6 uses, because clients see them after
/// `grpc: error unmarshalling request: `.
package enum MessageError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The bytes end within a field, or a length exceeds the end of the enclosing message.
    case unexpectedEndOfInput
    /// A varint has more than ten bytes.
    case integerOverflow
    /// A length is 2^63 or more, or the end of the field is not representable.
    case negativeLength
    /// An unknown field contains the end of a group without its start.
    case unexpectedEndOfGroup
    /// The nesting depth exceeds the limit of the decoder.
    case nestedTooDeeply(limit: Int)
    /// The unpacked message would need more memory than its length allows.
    case unpackedTooLarge(byteCount: Int, limit: Int)
    /// protobuf-c rejected a message that had passed the scan. Either the scan has a bug or memory is exhausted.
    case unpackFailed
    /// Any other error. The text describes the error and its position.
    case malformed(String)

    package var description: String {
        switch self {
        case .unexpectedEndOfInput: "unexpected EOF"
        case .integerOverflow: "proto: integer overflow"
        case .negativeLength: "proto: negative length found during unmarshaling"
        case .unexpectedEndOfGroup: "proto: unexpected end of group"
        case .nestedTooDeeply(let limit): "proto: messages nested more than \(limit) deep"
        case .unpackedTooLarge(let count, let limit): "proto: message of \(count) bytes in memory, more than \(limit)"
        case .unpackFailed: "proto: cannot parse invalid wire-format data"
        case .malformed(let text): "proto: \(text)"
        }
    }
}

/// An encoded response to a client, or a message of a response stream.
package struct EncodedResponse: Equatable, Sendable {
    /// The revision for the response header; 0 for a header without a revision.
    package var revision: Int64
    /// The encoded fields after the header. The header is field 1 of every etcd response and must precede them.
    package var body: Bytes
    /// Whether the response has a header. Responses to Defragment and MoveLeader have none (etcd v3.6
    /// `server/etcdserver/api/v3rpc/maintenance.go`).
    package var hasHeader = true

    package init(revision: Int64, body: Bytes) {
        self.revision = revision
        self.body = body
    }

    /// A response without fields and with an empty header.
    package static let empty = EncodedResponse(revision: 0, body: [])

    /// An empty response without a header.
    package static var withoutHeader: EncodedResponse {
        var response = empty
        response.hasHeader = false
        return response
    }
}

extension WatchResponse {
    /// The field number of `events`.
    @inlinable package static var eventsField: Int { 11 }
}
