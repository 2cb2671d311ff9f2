import Environment
import EtcdMessages
import Primitives
import Testing

@testable import Watch

@Suite struct WatcherRangeTreeTests {
    /// Orders of the ranges that make simpler trees deep.
    enum Order: CaseIterable {
        case ascending, descending, inwards, random
        /// The priorities of a treap with a fixed seed.
        case xorshift

        func starts(count: UInt64) -> [UInt64] {
            var entropy = SeededEntropy(seed: 1)
            var state: UInt64 = 0x9e37_79b9_7f4a_7c15
            return (0..<count).map { number in
                state ^= state << 13
                state ^= state >> 7
                state ^= state << 17
                return switch self {
                case .ascending: number
                case .descending: count - number
                case .inwards: number.isMultiple(of: 2) ? number : 2 * count - number
                case .random: UInt64.random(in: 0..<count, using: &entropy)
                case .xorshift: state >> 1
                }
            }
        }
    }

    @Test(arguments: Order.allCases) func theTreeStaysShallowAndFindsAllRanges(order: Order) {
        var entropy = SeededEntropy(seed: 2)
        let stream = WatchStream(id: WatchStreamID(rawValue: 1), nextNotice: .max)
        var tree = WatcherRangeTree()
        var watchers = order.starts(count: 2000).enumerated().map { id, start in
            var request = WatchCreateRequest()
            request.key = Bytes(bigEndian: start)
            request.rangeEnd =
                Int.random(in: 0..<100, using: &entropy) == 0
                ? [0] : Bytes(bigEndian: start + 1 + UInt64.random(in: 0..<50, using: &entropy))
            return Watcher(WatchRequestDetails(request), id: Int64(id), stream: stream, nextRevision: 1)
        }
        for watcher in watchers { tree.insert(watcher) }
        while !watchers.isEmpty {
            // An AVL tree of height 16 has at least 2,583 nodes.
            #expect(tree.height <= min(15, watchers.count))
            let key = watchers[Int.random(in: 0..<watchers.count, using: &entropy)].lower
            var found: [Watcher] = []
            tree.collect(key, into: &found)
            let expected = watchers.filter { !key.precedes($0.lower) && $0.upper.map(key.precedes) != false }
            #expect(found.map(\.id).sorted() == expected.map(\.id))
            for _ in 0..<10 { tree.remove(watchers.remove(at: Int.random(in: 0..<watchers.count, using: &entropy))) }
        }
        #expect(tree.height == 0)
    }
}
