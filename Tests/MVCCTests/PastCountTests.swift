import Environment
import Primitives
import Testing

@testable import MVCC

/// Counts of keys at past revisions. Each page of a list reports the number of remaining keys, so a count that visits
/// them makes the cost of the list quadratic.
@Suite struct PastCountTests {
    private func key(_ number: Int, padding: Int = 0) -> Bytes {
        Bytes(repeating: 7, count: padding) + Bytes(bigEndian: UInt64(number))
    }

    private func reloaded(_ index: KeyIndex) -> KeyIndex {
        var loader = KeyIndexLoader()
        index.visit(from: [], to: nil) { (leaf, position) throws(Never) in
            loader.append(leaf.keys[position], leaf.entries[position])
            return true
        }
        return loader.finish()
    }

    /// Long keys result in deep trees, whose nodes are often split and merged.
    @Test(arguments: [0, 1000, 5000]) func countsEqualThoseOfAModel(padding: Int) throws {
        var entropy = SeededEntropy(seed: UInt64(padding))
        let keys = (0..<400).map { key($0, padding: padding) }
        var index = KeyIndex()
        var history: [Set<Int>] = [[]]
        var compacted = 0
        for main in 1...4000 {
            // With a copy, the changes must copy the nodes.
            let snapshot = main % 3 == 0 ? index : nil
            defer { withExtendedLifetime(snapshot) {} }
            var live = history[main - 1]
            let number = entropy.below(keys.count)
            if entropy.below(20) < (main / 1000 % 2 == 0 ? 18 : 1) {
                live.insert(number)
                index.put(keys[number], at: Int64(main))
            } else if live.remove(number) != nil {
                index.delete(keys[number], at: Int64(main))
            }
            history.append(live)
            if main % 50 == 0 {
                compacted = main - 20
                index.compact(at: Int64(compacted))
            }
            if main % 700 == 0 { index = reloaded(index) }
            let past = compacted + entropy.below(main - compacted + 1)
            let (first, end) = main % 2 == 0 ? (0, keys.count) : (entropy.below(keys.count), entropy.below(keys.count))
            let upper = end < keys.count ? keys[end] : nil
            let expected = history[past].count { $0 >= first && $0 < end }
            try #require(index.liveCount(from: keys[first], to: upper, at: Int64(past), budget: .max) == expected)
        }
    }

    @Test(arguments: [300, 3000, 30_000]) func theCostDependsOnCreationsAndDeletions(count: Int) {
        var index = KeyIndex()
        for number in 0..<count { index.put(key(number), at: 2) }
        for number in stride(from: 0, to: count, by: 10) { index.put(key(number), at: 3) }
        index.delete(key(count / 2), at: 4)
        index.put(key(count), at: 5)
        #expect(index.liveCount(from: key(10), to: nil, at: 2, budget: 1000) == count - 10)
        #expect(index.liveCount(from: key(10), to: nil, at: 1, budget: count / 2) == nil)
    }
}
