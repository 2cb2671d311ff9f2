import CNghttp2
import HTTP2Filter
import Primitives

/// Encodes header blocks with libnghttp2, including strings that its decoder rejects as too long, and decodes them with
/// `HeaderDecoder`. A damaged block ends the input.
func fuzzHPACK(_ choices: Choices, _ traffic: Traffic) {
    var deflater: OpaquePointer?
    nghttp2_hd_deflate_new(&deflater, 4096)
    defer { nghttp2_hd_deflate_del(deflater) }
    var decoder = HeaderDecoder()
    var earlier: [Field] = []
    for _ in 0..<4 {
        let fields = (0...choices.below(4)).map { _ in
            !earlier.isEmpty && choices.oneIn(3) ? choices.pick(earlier) : Field(choices)
        }
        earlier += fields
        if choices.oneIn(8) { nghttp2_hd_deflate_change_table_size(deflater, choices.pick([4096, 0, 200])) }
        let intact = fields.encoded(by: deflater)
        let block = choices.damaged(intact)
        traffic.byteCount += intact.count
        var decoded: [Field] = []
        let isValid = (try? decoder.decode(block.span) { decoded.append(Field($0, $1)) }) != nil
        guard block == intact else { return }
        precondition(isValid && decoded.count == fields.count, "a valid block has its fields")
        for (field, result) in zip(fields, decoded) {
            precondition(field.name == result.name || field.name.count > Field.maxShortCount, "a short name is kept")
            let mayBeReplaced = field.value.count > Field.maxShortCount && !field.value.allSatisfy(Field.isToken)
            precondition(field.value == result.value || mayBeReplaced, "a short value or a token is kept")
        }
    }
}

private typealias Field = FuzzStream.Field

private extension Field {
    static let maxShortCount = 65_536
    private static let tokenCharacters = Bytes(
        text: "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./= ")
    private static let tokenTable = (0...255).map(tokenCharacters.contains)

    init(_ name: Span<UInt8>, _ value: Span<UInt8>) {
        self.init(name: name.withUnsafeBufferPointer(Bytes.init), value: value.withUnsafeBufferPointer(Bytes.init))
    }

    init(_ choices: Choices) {
        self.init(
            name: choices.oneIn(2) ? Bytes(text: "authorization") : Self.string(choices, longOneIn: 16),
            value: Self.string(choices, longOneIn: 3))
    }

    static func isToken(_ byte: UInt8) -> Bool { tokenTable[Int(byte)] }

    private static func string(_ choices: Choices, longOneIn: Int) -> Bytes {
        let raw = choices.bytes(maxCount: 16) + [0]
        // Other bytes make the encoder omit the Huffman code, or use long codes.
        let tokenCount = choices.pick([raw.count, raw.count, raw.count - 1, 0])
        let unit = raw[..<tokenCount].map { tokenCharacters[Int($0) % tokenCharacters.count] } + raw[tokenCount...]
        guard choices.oneIn(longOneIn) else { return unit }
        let count = choices.pick([maxShortCount - 8, 110_000]) + choices.below(16)
        var text = unit
        while text.count < count { text += text }
        return Bytes(text[..<count])
    }
}
