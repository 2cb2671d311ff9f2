import EtcdMessages
import Primitives

/// Creates messages from their schema. Names, keys and numbers come from small sets, so that requests refer to each
/// other.
struct MessageGenerator {
    let choices: Choices
    var memberIDs: [UInt64] = [1]

    private static let maxDepth = 5

    /// Returns a random subset of the fields, with at most one field of a oneof.
    private func fields(of schema: MessageSchema, depth: Int) -> [FieldSchema] {
        guard depth < Self.maxDepth else { return [] }
        let all = schema.fields
        let alternatives = all.filter(\.isInOneof)
        let alternative = alternatives.isEmpty || choices.oneIn(8) ? nil : choices.pick(alternatives).number
        return all.filter { field in
            if field.isInOneof { return field.number == alternative }
            // Most requests are rejected at once without these fields.
            return ["key", "name", "user", "role", "password", "TTL"].contains(field.name) != choices.oneIn(4)
        }
    }

    private func number(_ field: FieldSchema) -> UInt64 {
        // Of all IDs, only those of members are unsigned.
        !field.isSigned && field.name.hasSuffix("ID") && !choices.oneIn(4) ? choices.pick(memberIDs) : choices.number()
    }

    private func bytes(_ field: FieldSchema) -> Bytes {
        if choices.oneIn(8) {
            return choices.oneIn(4) ? choices.repeated([choices.byte()]) : choices.bytes(maxCount: 16)
        }
        let words =
            switch field.name {
            case "name", "user", "role", "username": ["root", "a", "b", ""]
            case "password": ["secret", ""]
            case "peerURLs": ["http://m0:2380", "http://m3:2380", "https://[::1]:1", "unix://m:0"]
            case "version", "ver": ["3.5", "3.5.0", "3.6.0", "3.7.0"]
            default: ["a", "b", "a/1", "c", "\0", ""]
            }
        return Bytes(text: choices.pick(words))
    }

    /// Returns the values of a field: one, or several of a repeated field.
    private func values(of field: FieldSchema, _ make: () -> Bytes) -> [Bytes] {
        guard field.isRepeated else { return [make()] }
        let values = (0...choices.below(3)).map { _ in make() }
        guard choices.oneIn(16) else { return values }
        return values + repeatElement(values[0], count: choices.repetitions(ofByteCount: values[0].count + 2))
    }

    // MARK: Protocol Buffers

    func message(_ schema: MessageSchema, depth: Int = 0) -> Bytes {
        fields(of: schema, depth: depth).flatMap { encoded($0, depth: depth) }
    }

    func encoded(_ field: FieldSchema, depth: Int = 0) -> Bytes {
        let values = values(of: field) {
            var writer = ProtoWriter(byteCount: 16)
            switch field.kind {
            case .bytes: writer.field(field.number, bytes: bytes(field))
            case .message(let schema): writer.field(field.number, bytes: message(schema, depth: depth + 1))
            default: writer.field(field.number, varint: number(field))
            }
            return writer.bytes
        }
        return Bytes(values.joined())
    }

    // MARK: JSON

    func json(_ schema: MessageSchema, depth: Int = 0) -> Bytes {
        let members = fields(of: schema, depth: depth).map { field in
            let values = Bytes(values(of: field) { json(field, schema, depth: depth) }.joined(separator: ",".utf8))
            return Bytes(text: "\"\(field.name)\":") + (field.isRepeated ? enclosed("[", values, "]") : values)
        }
        return enclosed("{", Bytes(members.joined(separator: ",".utf8)), "}")
    }

    private func json(_ field: FieldSchema, _ schema: MessageSchema, depth: Int) -> Bytes {
        if choices.oneIn(32) { return anyJSON() }
        switch field.kind {
        case .message(let schema): return json(schema, depth: depth + 1)
        case .boolean: return Bytes(text: "\(!choices.oneIn(4))")
        case .bytes:
            return JSONValue.string(schema.isText(field) ? bytes(field) : Base64.encode(bytes(field))).encoded()
        case .enumeration(let names) where choices.oneIn(2):
            return Bytes(text: "\"\(names.name(of: Int32(choices.below(5))) ?? "")\"")
        default:
            let text = Bytes(text: choices.oneIn(4) ? numberText() : "\(number(field))")
            return choices.oneIn(4) ? enclosed("\"", text, "\"") : text
        }
    }

    /// Returns a number with any of the parts that JSON permits.
    private func numberText() -> String {
        var text = choices.pick(["", "-"]) + "\(choices.number())"
        if choices.oneIn(2) { text += ".\(choices.number())" }
        if choices.oneIn(2) { text += choices.pick(["e", "E+", "e-"]) + "\(choices.number())" }
        return text
    }

    private func anyJSON() -> Bytes {
        guard choices.oneIn(2) else {
            return Bytes(text: choices.pick(["null", "{}", "[]", "\"\"", #""\ud83d\ude00""#, #""\ud800\n""#, "false"]))
        }
        let (start, end) = choices.pick([("[", "]"), (#"{"a":"#, "}"), (#"{"success":[{"request_txn":"#, "}]}")])
        let count = choices.repetitions(ofByteCount: start.utf8.count + end.utf8.count)
        return Bytes(text: String(repeating: start, count: count) + "{}" + String(repeating: end, count: count))
    }

    private func enclosed(_ start: String, _ text: Bytes, _ end: String) -> Bytes {
        Bytes(text: start) + text + Bytes(text: end)
    }
}
