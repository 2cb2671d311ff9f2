import Primitives
import Testing

@Suite struct BytesTests {
    @Test(arguments: ["\u{301}", "\u{323}", "\u{344}", "\u{F73}", "\u{1D165}"])
    func textHasNoLongSequenceOfMarks(mark: String) {
        let thirty = String(repeating: mark, count: 30)
        #expect(Bytes(text: Bytes(text: "a\(thirty)é\(thirty)").text) == Bytes(text: "a\(thirty)é\(thirty)"))
        let safe = Bytes(text: "a\(thirty)\u{34F}\(thirty)\u{34F}\(mark)")
        #expect(Bytes(text: Bytes(text: "a\(thirty)\(thirty)\(mark)").text) == safe)
        #expect(Bytes(text: safe.text) == safe)
    }

    @Test func theEndOfAPrefixFollowsAllOfItsKeys() {
        #expect(Bytes(text: "a/").prefixEnd == Bytes(text: "a0"))
        #expect(Bytes([1, 0xfe, 0xff, 0xff]).prefixRangeEnd == [1, 0xff])
        for prefix: Bytes in [[], [0xff, 0xff]] {
            #expect(prefix.prefixEnd == nil)
            #expect(prefix.prefixRangeEnd == [0])
        }
    }

    @Test func bytesAreComparedAsUnsignedNumbers() {
        let ordered: [Bytes] = [[], [0], [0, 0], [0, 0xff], [1], [0x7f], [0x80], [0xff], [0xff, 0]]
        for (i, left) in ordered.enumerated() {
            for (j, right) in ordered.enumerated() {
                #expect(left.precedes(right) == (i < j))
                #expect((left.compare(right) == 0) == (i == j))
            }
        }
    }
}
