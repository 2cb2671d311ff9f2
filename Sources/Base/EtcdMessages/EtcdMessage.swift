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

    package static var skipsMistypedFields: Bool { false }

    /// Returns the encoded message.
    package func encoded() -> Bytes {
        BackwardWriter.write(byteCount: encodedByteCount) { encode(into: &$0) }
    }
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
