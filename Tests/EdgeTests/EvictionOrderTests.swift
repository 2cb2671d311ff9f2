import Edge
import Environment
import Testing

@Suite struct EvictionOrderTests {
    @Test func aFloodReplacesOnlyItsOwnConnections() {
        var order = EvictionOrder<UInt64>()
        for number: UInt64 in 0..<10_000 {
            order.append(number, number: number, from: number < 20 ? 1 : 2)
            guard order.count > 100, let first = order.first else { continue }
            #expect(first == number - 80)
            order.remove(number: first)
        }
    }

    @Test func smallNetworksYieldInTheOrderOfArrival() {
        var order = EvictionOrder<UInt64>()
        for number: UInt64 in 0..<115 { order.append(number, number: number, from: min(number, 100)) }
        #expect(order.first == 0)
        order.append(115, number: 115, from: 100)
        #expect(order.first == 100)
        order.remove(number: 107)
        #expect(order.first == 0)
    }

    @Test(arguments: UInt64(1)...5) func theFirstConnectionIsTheOldestOfALargeNetwork(seed: UInt64) throws {
        var entropy = SeededEntropy(seed: seed)
        var order = EvictionOrder<UInt64>()
        var model: [(number: UInt64, network: UInt64)] = []
        for step in 0..<2000 {
            let number = entropy.next() % 200
            model.removeAll { $0.number == number }
            // The number of connections rises and falls.
            if entropy.next() % 10 < (step / 500 % 2 == 0 ? 9 : 1) {
                model.append((number, min(entropy.next() % 4, entropy.next() % 4)))
                order.append(number, number: number, from: model[model.count - 1].network)
            } else {
                order.remove(number: number)
            }
            try #require(order.count == model.count && (order.first == nil) == model.isEmpty)
            guard let first = model.first(where: { $0.number == order.first }) else { continue }
            let networks = Dictionary(grouping: model, by: \.network)
            let (own, largestCount) = (networks[first.network] ?? [], networks.values.map(\.count).max() ?? 0)
            try #require(
                largestCount < 16 ? first == model[0] : first == own[0] && 2 * own.count > largestCount, "step \(step)")
        }
    }
}
