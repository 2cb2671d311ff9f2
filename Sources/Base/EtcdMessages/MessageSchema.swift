internal import CEtcdMessages
internal import CProtobufC
package import Primitives

/// protobuf-c's description of a message: its fields, their numbers and types.
@safe
package struct MessageSchema: @unchecked Sendable {
    // Unchecked because pointers are not Sendable. This one refers to a constant.
    let descriptor: UnsafePointer<ProtobufCMessageDescriptor>

    init(_ descriptor: UnsafePointer<ProtobufCMessageDescriptor>) {
        unsafe self.descriptor = descriptor
    }

    /// Name of the message without its package, as in the error texts of etcd's decoder.
    package var name: String {
        unsafe String(cString: descriptor.pointee.short_name)
    }

    /// Name of the message with its package.
    package var fullName: String {
        unsafe String(cString: descriptor.pointee.name)
    }

    /// Whether etcd declares a field as `string`. protobuf-c cannot store a string that contains a NUL, so its field
    /// has the kind `bytes`.
    package func isText(_ field: FieldSchema) -> Bool {
        textFields.contains("\(fullName).\(field.name)")
    }

    /// The fields, ordered by number.
    package var fields: [FieldSchema] {
        (0..<Int(unsafe descriptor.pointee.n_fields)).map { unsafe FieldSchema(descriptor.pointee.fields[$0]) }
    }
}

/// protobuf-c's description of a field, for generic processing of messages.
package struct FieldSchema: Sendable {
    /// Encoding of a field.
    package enum Kind: Sendable {
        /// 64-bit integer, signed or unsigned.
        case integer64
        /// Unsigned 32-bit integer.
        case integer32
        /// 32-bit integer, sign-extended to 64 bits.
        case enumeration(EnumerationSchema)
        case boolean
        case bytes
        case message(MessageSchema)
    }

    package let number: Int
    /// The name in the .proto file.
    package let name: String
    package let kind: Kind
    /// False for unsigned integers.
    package let isSigned: Bool
    package let isRepeated: Bool
    /// Whether the field belongs to a oneof.
    package let isInOneof: Bool

    init(_ field: ProtobufCFieldDescriptor) {
        number = unsafe Int(field.id)
        name = unsafe String(cString: field.name)
        isSigned = unsafe field.type != PROTOBUF_C_TYPE_UINT64 && field.type != PROTOBUF_C_TYPE_UINT32
        isRepeated = unsafe field.label == PROTOBUF_C_LABEL_REPEATED
        isInOneof = unsafe field.isInOneof
        switch unsafe field.type {
        case PROTOBUF_C_TYPE_BYTES: kind = .bytes
        case PROTOBUF_C_TYPE_BOOL: kind = .boolean
        case PROTOBUF_C_TYPE_ENUM: kind = unsafe .enumeration(EnumerationSchema(field.enumerationDescriptor))
        case PROTOBUF_C_TYPE_UINT32: kind = .integer32
        case PROTOBUF_C_TYPE_MESSAGE: kind = unsafe .message(MessageSchema(field.messageDescriptor))
        default: kind = .integer64
        }
    }
}

/// protobuf-c's description of an enumeration.
@safe
package struct EnumerationSchema: @unchecked Sendable {
    // Unchecked because pointers are not Sendable. This one refers to a constant.
    private let descriptor: UnsafePointer<ProtobufCEnumDescriptor>

    init(_ descriptor: UnsafePointer<ProtobufCEnumDescriptor>) {
        unsafe self.descriptor = descriptor
    }

    /// Returns the name of a value in the .proto file, or nil if the value is unknown.
    package func name(of value: Int32) -> String? {
        let values = unsafe UnsafeBufferPointer(
            start: descriptor.pointee.values, count: Int(descriptor.pointee.n_values))
        return unsafe values.first { unsafe $0.value == value }.map { unsafe String(cString: $0.name) }
    }

    /// Returns the value with a name in the .proto file, or nil if the name is unknown.
    package func value(named name: Bytes) -> Int32? {
        let values = unsafe UnsafeBufferPointer(
            start: descriptor.pointee.values, count: Int(descriptor.pointee.n_values))
        return unsafe values.first { unsafe String(cString: $0.name).utf8.elementsEqual(name) }?.value
    }
}

extension ProtobufCFieldDescriptor {
    var isInOneof: Bool {
        unsafe flags & PROTOBUF_C_FIELD_FLAG_ONEOF.rawValue != 0
    }

    /// Type of a message field.
    var messageDescriptor: UnsafePointer<ProtobufCMessageDescriptor> {
        unsafe descriptor.assumingMemoryBound(to: ProtobufCMessageDescriptor.self)
    }

    /// Type of an enumeration field.
    var enumerationDescriptor: UnsafePointer<ProtobufCEnumDescriptor> {
        unsafe descriptor.assumingMemoryBound(to: ProtobufCEnumDescriptor.self)
    }

    /// Name of the field in Go, as used in etcd's error texts. For example, `prev_kv` is PrevKv, and `member_ID` is
    /// Member_ID.
    var goName: String {
        var result = ""
        var wordBegins = true
        let characters = unsafe Array(String(cString: name).utf8)
        for (index, byte) in characters.enumerated() {
            let isLower = UInt8(ascii: "a")...UInt8(ascii: "z") ~= byte
            let next = index + 1 < characters.count ? characters[index + 1] : 0
            if byte == UInt8(ascii: "_"), UInt8(ascii: "a")...UInt8(ascii: "z") ~= next {
                wordBegins = true
                continue
            }
            result.unicodeScalars.append(UnicodeScalar(wordBegins && isLower ? byte - 32 : byte))
            wordBegins = false
        }
        return result
    }
}
