internal import Primitives
internal import Server

/// A value in a YAML document, with the types that etcd's parser assigns (YAML 1.1 in go-yaml v2). Aliases and merge
/// keys are resolved.
enum YAMLNode: Equatable {
    case null
    case bool(Bool)
    /// A number in decimal notation. Whole numbers have no fraction or exponent.
    case number(String)
    case string(String)
    case sequence([YAMLNode])
    case mapping([String: YAMLNode])

    struct SyntaxError: Error {
        let reason: String

        static let tooDeep = SyntaxError(reason: "exceeded max depth of \(YAMLEvent.maxDepth)")
    }

    /// Parses the first document of a text. An empty document is null.
    init(parsing text: String) throws(SyntaxError) {
        var builder = YAMLBuilder(try YAMLEvent.firstDocument(of: text))
        self = try builder.root()
    }

    /// The name of the value's JSON type, as Go's decoder prints it.
    var typeName: String {
        switch self {
        case .null: "null"
        case .bool: "bool"
        case .number: "number"
        case .string: "string"
        case .sequence: "array"
        case .mapping: "object"
        }
    }

    /// The text of a scalar; nil for a collection.
    var text: String? {
        switch self {
        case .null: ""
        case .bool(let value): "\(value)"
        case .number(let text), .string(let text): text
        case .sequence, .mapping: nil
        }
    }

    // MARK: Scalars

    static let tagPrefix = "tag:yaml.org,2002:"

    /// Creates a scalar. Without a tag, only plain text can have another type than string.
    init(scalar text: String, isPlain: Bool, tag: String?) throws(SyntaxError) {
        guard let tag else {
            self = isPlain ? YAMLNode(plain: text) : .string(text)
            return
        }
        let name = tag.hasPrefix(Self.tagPrefix) ? String(tag.dropFirst(Self.tagPrefix.count)) : ""
        if let expected = ["null": "null", "bool": "bool", "int": "number", "float": "number"][name] {
            self = YAMLNode(plain: text)
            guard typeName == expected else { throw SyntaxError(reason: "cannot decode `\(text)` as a !!\(name)") }
        } else if name == "binary" {
            guard let bytes = Base64.decode(Bytes(text: text).filter { $0 != 0x0A && $0 != 0x0D }) else {
                throw SyntaxError(reason: "!!binary value contains invalid base64 data")
            }
            self = .string(bytes.text)
        } else {
            self = .string(text)
        }
    }

    private init(plain text: String) {
        switch text {
        case "", "~", "null", "Null", "NULL": self = .null
        case "y", "Y", "yes", "Yes", "YES", "true", "True", "TRUE", "on", "On", "ON": self = .bool(true)
        case "n", "N", "no", "No", "NO", "false", "False", "FALSE", "off", "Off", "OFF": self = .bool(false)
        default: self = Self.number(text).map(YAMLNode.number) ?? .string(text)
        }
    }

    /// Returns a number in decimal notation. The formats are Go's, with underscores anywhere after the first character.
    private static func number(_ text: String) -> String? {
        guard let first = text.first, "0123456789+-.".contains(first) else { return nil }
        let digits = text.filter { $0 != "_" }
        for type in [GoInteger.int64, .uint64] {
            if let value = try? type.value(of: digits) { return "\(value)" }
        }
        guard digits.allSatisfy("0123456789+-.eE".contains), let value = Double(digits), value.isFinite else {
            return nil
        }
        return Int128(exactly: value).map { "\($0)" } ?? "\(value)"
    }
}
