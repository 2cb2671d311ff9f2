import Environment
import Testing

@testable import HTTP2Filter

@Suite struct StreamTableTests {
    /// - Parameter maxGap: Limit of the number of identifiers that the client skips, plus one.
    @Test(arguments: [1, 2, 1000] as [UInt64])
    func tableEqualsADictionary(maxGap: UInt64) {
        var entropy = SeededEntropy(seed: maxGap)
        var table = StreamTable<Int>()
        var model: [UInt32: Int] = [:]
        var ids: [UInt32] = [1]
        for step in 0..<10_000 {
            // The table grows and shrinks in turn.
            if entropy.next() % 8 < (step / 1000 % 2 == 0 ? 6 : 1) {
                let id = ids[ids.count - 1] + 2 * UInt32(1 + entropy.next() % maxGap)
                ids.append(id)
                table.append(step, id: id)
                model[id] = step
            } else {
                let id = ids[ids.count - 1 - Int(entropy.next() % UInt64(min(ids.count, 700)))]
                #expect(table.remove(id) == model.removeValue(forKey: id))
            }
            let known = ids[Int(entropy.next() % UInt64(ids.count))]
            for id in [0, known - 1, known, known + 2, .max] {
                #expect(table[id] == model[id] && table.index(of: id).map { table[at: $0] } == model[id])
            }
            #expect(table.count == model.count)
        }
        #expect(table.all.map(\.id) == model.keys.sorted())
    }

    @Test func aLongStreamKeepsNoMemoryOfLaterOnes() {
        var table = StreamTable<Int>()
        table.append(7, id: 1)
        for id in stride(from: UInt32(3), to: 20_000, by: 2) {
            table.append(0, id: id)
            table.remove(id)
        }
        #expect(table[1] == 7 && table.capacity < 100)
    }
}
