import Primitives
import Testing

@Suite struct VarintTests {
    @Test(
        arguments: [(0, [0]), (127, [0x7F]), (300, [0xAC, 2]), (.max, Bytes(repeating: 0xFF, count: 9) + [1])]
            as [(UInt64, Bytes)])
    func numbersHaveTheEncodingOfProtocolBuffers(number: UInt64, encoded: Bytes) {
        var bytes: Bytes = [0xFF]
        bytes.append(varint: number)
        #expect(bytes == [0xFF] + encoded)
        var position = 1
        #expect((bytes + [0xFF]).varint(at: &position) == number && position == bytes.count)
    }

    @Test(arguments: [[], [0x80], Bytes(repeating: 0x80, count: 10) + [0]] as [Bytes])
    func truncatedAndOverlongVarintsAreRejected(bytes: Bytes) {
        var position = 0
        #expect(bytes.varint(at: &position) == nil && position == min(bytes.count, 10))
    }
}
