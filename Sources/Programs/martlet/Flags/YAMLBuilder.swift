internal import CYAML
internal import Primitives

/// Builds the values of a YAML document from its events, with the rules of etcd's parser (go-yaml v2):
///
/// * If a mapping contains a key twice, the last value applies.
/// * A merge key (`<<`) inserts the keys of other mappings at its position. Unlike in the specification, they therefore
///   replace earlier keys. In a list of mappings, the first one has priority.
struct YAMLBuilder {
    /// A value with the dimensions that it has when all aliases are expanded.
    private struct Value {
        var node: YAMLNode
        /// Number of values plus the bytes of all scalars.
        var size = 1
        /// Nesting of collections.
        var height = 0
        var isMergeKey = false
    }

    private enum Anchor {
        /// A collection that begins at this position and has not ended yet.
        case open(position: Int)
        case complete(Value)
    }

    /// Maximum size of all values that aliases refer to. It bounds the work of merges and of readers of the result.
    private static let maxAliasedSize = 1 << 20

    private var events: ArraySlice<YAMLEvent>
    private var anchors: [String: Anchor] = [:]
    private var aliasedSize = 0

    init(_ events: [YAMLEvent]) { self.events = events[...] }

    mutating func root() throws(YAMLNode.SyntaxError) -> YAMLNode { try next()?.node ?? .null }

    /// Returns the next value; nil at the end of a collection or of the document.
    private mutating func next() throws(YAMLNode.SyntaxError) -> Value? {
        let position = events.startIndex
        guard let event = events.popFirst() else { return nil }
        if let name = event.anchor { anchors[name] = .open(position: position) }
        var value: Value
        switch event.kind {
        case .end: return nil
        case .alias(let name): return try aliased(name)
        case .scalar(let text, let isPlain):
            value = Value(node: try YAMLNode(scalar: text, isPlain: isPlain, tag: event.tag), size: 1 + text.utf8.count)
            value.isMergeKey =
                text == "<<" && (event.tag.map { $0 == "!" || $0 == YAMLNode.tagPrefix + "merge" } ?? isPlain)
        case .sequenceStart:
            value = try collection { items throws(YAMLNode.SyntaxError) in .sequence(items.map(\.node)) }
        case .mappingStart: value = try collection(Self.mapping)
        }
        // An anchor with the same name inside the collection is the later one, and remains.
        if let name = event.anchor, case .open(position) = anchors[name] { anchors[name] = .complete(value) }
        return value
    }

    private mutating func aliased(_ name: String) throws(YAMLNode.SyntaxError) -> Value {
        switch anchors[name] {
        case nil: throw .init(reason: "unknown anchor '\(name)' referenced")
        case .open: throw .init(reason: "anchor '\(name)' value contains itself")
        case .complete(var value):
            aliasedSize += value.size
            guard aliasedSize <= Self.maxAliasedSize else {
                throw .init(reason: "document contains excessive aliasing")
            }
            value.isMergeKey = false
            return value
        }
    }

    private mutating func collection(
        _ make: ([Value]) throws(YAMLNode.SyntaxError) -> YAMLNode
    ) throws(YAMLNode.SyntaxError) -> Value {
        var items: [Value] = []
        while let item = try next() { items.append(item) }
        let height = 1 + items.reduce(0) { max($0, $1.height) }
        guard height <= YAMLEvent.maxDepth else { throw .tooDeep }
        return Value(node: try make(items), size: items.reduce(1) { $0 + $1.size }, height: height)
    }

    private static func mapping(_ keysAndValues: [Value]) throws(YAMLNode.SyntaxError) -> YAMLNode {
        assertAlways(keysAndValues.count.isMultiple(of: 2), "libyaml reports a value for each key")
        var pairs: [String: YAMLNode] = [:]
        for index in stride(from: 0, to: keysAndValues.count, by: 2) {
            let (key, value) = (keysAndValues[index], keysAndValues[index + 1].node)
            guard let name = key.node.text else { throw .init(reason: "invalid map key") }
            guard key.isMergeKey else {
                pairs[name] = value
                continue
            }
            let sources = if case .sequence(let items) = value { items } else { [value] }
            for source in sources.reversed() {
                guard case .mapping(let merged) = source else {
                    throw .init(reason: "map merge requires map or sequence of maps as the value")
                }
                pairs.merge(merged) { _, later in later }
            }
        }
        return .mapping(pairs)
    }
}

/// A syntactic element of a YAML document, parsed by libyaml.
struct YAMLEvent {
    enum Kind {
        case scalar(String, isPlain: Bool)
        case alias(String)
        case sequenceStart
        case mappingStart
        /// The end of a sequence or mapping.
        case end
    }

    let kind: Kind
    var anchor: String?
    /// The expanded tag of a scalar, such as `tag:yaml.org,2002:int` for `!!int`.
    var tag: String?

    /// Maximum nesting of collections.
    static let maxDepth = 64
    /// Maximum length of a tag in bytes. A directive could otherwise give each scalar a tag as long as the file.
    private static let maxTagByteCount = 1024

    /// Returns the events of the first document of a text; none if it is empty. Like etcd, it ignores further
    /// documents.
    static func firstDocument(of text: String) throws(YAMLNode.SyntaxError) -> [YAMLEvent] {
        var text = text
        return try text.withUTF8 { bytes -> Result<[YAMLEvent], YAMLNode.SyntaxError> in
            let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
            defer { unsafe parser.deallocate() }
            guard unsafe yaml_parser_initialize(parser) != 0 else { return .failure(.init(reason: "out of memory")) }
            defer { unsafe yaml_parser_delete(parser) }
            unsafe yaml_parser_set_input_string(parser, bytes.baseAddress, bytes.count)
            return Result { () throws(YAMLNode.SyntaxError) in try unsafe Self.root(parser) }
        }.get()
    }

    private static func root(_ parser: UnsafeMutablePointer<yaml_parser_t>) throws(YAMLNode.SyntaxError) -> [YAMLEvent]
    {
        var events: [YAMLEvent] = []
        var depth = 0
        while let event = try unsafe next(parser) {
            events.append(event)
            switch event.kind {
            case .sequenceStart, .mappingStart: depth += 1
            case .end: depth -= 1
            case .scalar, .alias: break
            }
            guard depth <= maxDepth else { throw .tooDeep }
            guard event.tag?.utf8.count ?? 0 <= maxTagByteCount else { throw .init(reason: "a tag is too long") }
            if depth == 0 { break }
        }
        return events
    }

    /// Parses the next event; nil at the end of the text.
    private static func next(_ parser: UnsafeMutablePointer<yaml_parser_t>) throws(YAMLNode.SyntaxError) -> YAMLEvent? {
        func text(_ start: UnsafeMutablePointer<UInt8>?) -> String? { unsafe start.map { unsafe String(cString: $0) } }
        var event = unsafe yaml_event_t()
        guard unsafe yaml_parser_parse(parser, &event) != 0 else {
            let problem = unsafe parser.pointee.problem.map { unsafe String(cString: $0) } ?? "out of memory"
            throw unsafe YAMLNode.SyntaxError(reason: "line \(parser.pointee.problem_mark.line + 1): \(problem)")
        }
        defer { unsafe yaml_event_delete(&event) }
        switch unsafe event.type {
        case YAML_STREAM_START_EVENT, YAML_DOCUMENT_START_EVENT: return try unsafe next(parser)
        case YAML_ALIAS_EVENT: return unsafe YAMLEvent(kind: .alias(text(event.data.alias.anchor) ?? ""))
        case YAML_SCALAR_EVENT:
            let scalar = unsafe event.data.scalar
            let value = unsafe String(
                decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
            return unsafe YAMLEvent(
                kind: .scalar(value, isPlain: scalar.style == YAML_PLAIN_SCALAR_STYLE), anchor: text(scalar.anchor),
                tag: text(scalar.tag))
        case YAML_SEQUENCE_START_EVENT:
            return unsafe YAMLEvent(kind: .sequenceStart, anchor: text(event.data.sequence_start.anchor))
        case YAML_MAPPING_START_EVENT:
            return unsafe YAMLEvent(kind: .mappingStart, anchor: text(event.data.mapping_start.anchor))
        case YAML_SEQUENCE_END_EVENT, YAML_MAPPING_END_EVENT: return YAMLEvent(kind: .end)
        default: return nil
        }
    }
}
