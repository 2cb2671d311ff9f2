internal import CYAML

/// A value in a YAML document, parsed by libyaml.
enum YAMLNode {
    /// - Parameter isPlain: False if the text is quoted, and therefore always a string.
    case scalar(String, isPlain: Bool)
    case sequence([YAMLNode])
    case mapping([(key: String, value: YAMLNode)])

    struct SyntaxError: Error {
        let reason: String
    }

    var string: String? { if case .scalar(let text, _) = self { text } else { nil } }
    var sequence: [YAMLNode]? { if case .sequence(let items) = self { items } else { nil } }
    var mapping: [(key: String, value: YAMLNode)]? { if case .mapping(let pairs) = self { pairs } else { nil } }

    // MARK: Types of YAML 1.1

    private var plain: String? { if case .scalar(let text, true) = self { text } else { nil } }

    var isNull: Bool { ["", "~", "null", "Null", "NULL"].contains(plain) }

    var bool: Bool? {
        if ["true", "True", "TRUE", "yes", "Yes", "YES", "on", "On", "ON"].contains(plain) { return true }
        return ["false", "False", "FALSE", "no", "No", "NO", "off", "Off", "OFF"].contains(plain) ? false : nil
    }

    /// The text without the separators that a number may contain.
    private var digits: String? { plain?.first == "_" ? nil : plain?.filter { $0 != "_" } }

    var int: Int? {
        guard let digits else { return nil }
        let sign = digits.prefix { "+-".contains($0) }
        let magnitude = digits.dropFirst(sign.count)
        guard magnitude.allSatisfy({ $0.isLetter || $0.isNumber }) else { return nil }
        guard let radix = ["0x": 16, "0o": 8, "0b": 2][magnitude.prefix(2)] else {
            return Int(digits, radix: magnitude.first == "0" ? 8 : 10)
        }
        return Int(sign + magnitude.dropFirst(2), radix: radix)
    }

    var float: Double? { digits.flatMap { $0.allSatisfy("0123456789+-.eE".contains) ? Double($0) : nil } }

    // MARK: Parsing

    /// Maximum nesting of collections.
    private static let maxDepth = 64

    /// Parses the first document of a text. An empty document is null.
    init(parsing text: String) throws(SyntaxError) {
        var text = text
        self = try text.withUTF8 { bytes -> Result<YAMLNode, SyntaxError> in
            let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
            defer { unsafe parser.deallocate() }
            guard unsafe yaml_parser_initialize(parser) != 0 else {
                return .failure(SyntaxError(reason: "out of memory"))
            }
            defer { unsafe yaml_parser_delete(parser) }
            unsafe yaml_parser_set_input_string(parser, bytes.baseAddress, bytes.count)
            var anchors: [String: YAMLNode] = [:]
            return Result { () throws(SyntaxError) in
                try unsafe Self.next(parser, &anchors, depth: 0) ?? .scalar("", isPlain: true)
            }
        }.get()
    }

    /// Parses the next value; nil at the end of a collection or of the text.
    private static func next(
        _ parser: UnsafeMutablePointer<yaml_parser_t>, _ anchors: inout [String: YAMLNode], depth: Int
    ) throws(SyntaxError) -> YAMLNode? {
        func text(_ start: UnsafeMutablePointer<UInt8>?) -> String? { unsafe start.map { unsafe String(cString: $0) } }
        guard depth <= maxDepth else { throw SyntaxError(reason: "exceeded max depth of \(maxDepth)") }
        var event = unsafe yaml_event_t()
        guard unsafe yaml_parser_parse(parser, &event) != 0 else {
            let problem = unsafe parser.pointee.problem.map { unsafe String(cString: $0) } ?? "out of memory"
            throw unsafe SyntaxError(reason: "line \(parser.pointee.problem_mark.line + 1): \(problem)")
        }
        defer { unsafe yaml_event_delete(&event) }
        let node: YAMLNode
        switch unsafe event.type {
        case YAML_STREAM_START_EVENT, YAML_DOCUMENT_START_EVENT: return try unsafe next(parser, &anchors, depth: depth)
        case YAML_ALIAS_EVENT:
            let name = unsafe text(event.data.alias.anchor) ?? ""
            guard let node = anchors[name] else { throw SyntaxError(reason: "unknown anchor '\(name)' referenced") }
            return node
        case YAML_SCALAR_EVENT:
            let hasOtherType = unsafe text(event.data.scalar.tag).map { $0 != "tag:yaml.org,2002:str" }
            let isUnquoted = unsafe event.data.scalar.style == YAML_PLAIN_SCALAR_STYLE
            node = unsafe .scalar(text(event.data.scalar.value) ?? "", isPlain: hasOtherType ?? isUnquoted)
        case YAML_SEQUENCE_START_EVENT, YAML_MAPPING_START_EVENT:
            var items: [YAMLNode] = []
            while let item = try unsafe next(parser, &anchors, depth: depth + 1) { items.append(item) }
            node =
                try unsafe event.type == YAML_SEQUENCE_START_EVENT ? .sequence(items) : YAMLNode(keysAndValues: items)
        default: return nil
        }
        // The anchor is the first field of all three kinds of events.
        if let name = unsafe text(event.data.scalar.anchor) { anchors[name] = node }
        return node
    }

    private init(keysAndValues items: [YAMLNode]) throws(SyntaxError) {
        let pairs = stride(from: 1, to: items.count, by: 2).map { (key: items[$0 - 1].string ?? "", value: items[$0]) }
        var keys: Set<String> = []
        let duplicates = pairs.map(\.key).filter { !keys.insert($0).inserted }
        guard duplicates.isEmpty else {
            throw SyntaxError(reason: "duplicate keys: \(duplicates.joined(separator: ", "))")
        }
        self = .mapping(pairs)
    }
}
