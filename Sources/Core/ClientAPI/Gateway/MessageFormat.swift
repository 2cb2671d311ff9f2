internal import EtcdMessages
internal import Primitives

/// The JSON form of a message type (proto3 JSON mapping, with the options of etcd v3.6 `server/embed/serve.go`,
/// `registerGateway`).
struct MessageFormat: Sendable {
    struct Field: Sendable {
        let number: Int
        /// The name in the .proto file, which responses use. Names are bytes, because each comparison of strings would
        /// normalize the client's text.
        let name: Bytes
        /// The same in lower camel case, which requests can use, too.
        let camelCaseName: Bytes
        /// The encoded name with its colon.
        let key: Bytes
        let kind: Kind
        let isRepeated: Bool
        /// Whether the field belongs to the message's oneof. No message of etcd has more than one.
        let isInOneof: Bool

        /// Whether a value equal to the default is omitted. In a oneof, it shows which field is set, and an empty
        /// message differs from none.
        var isOmittedByDefault: Bool {
            if case .message = kind { false } else { !isInOneof && !isRepeated }
        }

        /// Whether protobuf encodes the values as varints.
        var isVarint: Bool {
            switch kind {
            case .text, .bytes, .message: false
            default: true
            }
        }
    }

    enum Kind: Sendable {
        case signed64
        case unsigned64
        case unsigned32
        case boolean
        case enumeration(EnumerationSchema)
        case text
        case bytes
        case message(MessageFormats.ID)

        /// Name of the type in protobuf's error texts.
        var name: String {
            switch self {
            case .signed64: "int64"
            case .unsigned64: "uint64"
            case .unsigned32: "uint32"
            case .boolean: "bool"
            case .enumeration: "enum"
            case .text: "string"
            case .bytes: "bytes"
            case .message: "message"
            }
        }
    }

    /// The fields, ordered by number.
    fileprivate(set) var fields: [Field] = []
}

/// The formats of message types and of all messages in them.
///
/// Messages refer to each other by their index, because transactions can contain transactions.
package struct MessageFormats: Sendable {
    /// Index of a format.
    package typealias ID = Int

    private var formats: [MessageFormat] = []
    private var ids: [String: ID] = [:]

    subscript(id: ID) -> MessageFormat { formats[id] }

    /// Adds the format of a message type unless it exists, and returns its index.
    mutating func add(_ schema: MessageSchema) -> ID {
        if let id = ids[schema.fullName] { return id }
        let id = formats.count
        ids[schema.fullName] = id
        formats.append(MessageFormat())
        for field in schema.fields {
            let kind: MessageFormat.Kind =
                switch field.kind {
                case .integer64: field.isSigned ? .signed64 : .unsigned64
                case .integer32: .unsigned32
                case .boolean: .boolean
                case .enumeration(let values): .enumeration(values)
                case .bytes: schema.isText(field) ? .text : .bytes
                case .message(let content): .message(add(content))
                }
            formats[id].fields.append(
                MessageFormat.Field(
                    number: field.number, name: Bytes(text: field.name),
                    camelCaseName: Bytes(text: Self.camelCase(field.name)),
                    key: Bytes(text: "\"\(field.name)\":"), kind: kind, isRepeated: field.isRepeated,
                    isInOneof: field.isInOneof))
        }
        return id
    }

    /// Returns protobuf's JSON name of a field, such as `rangeEnd` for `range_end`.
    private static func camelCase(_ name: String) -> String {
        let words = name.split(separator: "_", omittingEmptySubsequences: false)
        return words.dropFirst().reduce(words.first.map(String.init) ?? "") {
            $0 + $1.prefix(1).uppercased() + $1.dropFirst()
        }
    }
}
