internal import CYAML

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
