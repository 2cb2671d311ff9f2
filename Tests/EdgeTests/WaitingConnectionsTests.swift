import Edge
import Environment
import Synchronization
import Testing

@Suite struct WaitingConnectionsTests {
    private final class Process: Sendable {
        let residentByteCount = Atomic(0)
    }

    /// A queue whose heap has a limit of 800 bytes. Its elements are their networks.
    private struct Queue {
        let process = Process()
        var waiting: WaitingConnections<UInt64>
        var now: UInt64 = 0

        init(maxCount: Int) {
            let ceiling = MemoryCeiling(memoryByteCount: 800) { [process] in
                process.residentByteCount.load(ordering: .relaxed)
            }
            waiting = WaitingConnections(maxCount: maxCount, ceiling: ceiling)
        }

        /// Returns how many of these connections are not rejected.
        mutating func append(_ count: Int, from network: UInt64, resident: Int = 0) -> Int {
            process.residentByteCount.store(resident, ordering: .relaxed)
            now += 1_000_000_000
            return (0..<count).count { _ in
                if case .rejected = waiting.append(network, from: network, isSecure: true, now: now) {
                    false
                } else {
                    true
                }
            }
        }

        mutating func removeAll() -> [UInt64] {
            var networks: [UInt64] = []
            while let network = waiting.next() { networks.append(network) }
            return networks
        }
    }

    @Test func networksTakeTurns() {
        var queue = Queue(maxCount: 100)
        _ = (queue.append(3, from: 1), queue.append(1, from: 2))
        #expect(queue.waiting.next() == 1)
        _ = queue.append(1, from: 3)
        #expect(queue.removeAll() == [2, 1, 3, 1])
    }

    @Test func aFullHeapLowersTheLimitUntilItShrinks() {
        var queue = Queue(maxCount: 320)
        let counts = [0, 650, 790, 0].map { resident in
            _ = queue.append(400, from: 1, resident: resident)
            return queue.removeAll().count
        }
        #expect(counts == [160, 80, 40, 160], "one network leaves half of the limit")
    }

    @Test func aFloodAboveTheLoweredLimitYieldsToOthers() {
        var queue = Queue(maxCount: 320)
        #expect(queue.append(400, from: 1) == 160)
        #expect(queue.append(400, from: 1, resident: 790) == 0)
        #expect((2...11).map { queue.append(10, from: $0, resident: 790) } == Array(repeating: 10, count: 10))
        #expect(queue.removeAll().count == 160)
    }

    /// Each network takes as much as it can from the earlier ones.
    @Test func replacementsEndWhileNothingLeaves() {
        var queue = Queue(maxCount: 256)
        let counts = (1...300).map { queue.append(256, from: $0) }
        #expect(counts.reduce(0, +) < 256 * 8)
        #expect(queue.removeAll().sorted() == Array(1...256))
    }

    @Test(arguments: UInt64(1)...5) func onlyLargerNetworksLoseTheirOldestConnections(seed: UInt64) throws {
        var entropy = SeededEntropy(seed: seed)
        var waiting = WaitingConnections<Int>(maxCount: 24, ceiling: .unlimited)
        var model: [(element: Int, network: UInt64)] = []
        var outcomes = (replaced: 0, firstRejected: 0)
        func count(of network: UInt64) -> Int { model.count { $0.network == network } }
        /// Returns the network of a connection that has left the queue.
        func remove(_ element: Int) throws -> UInt64 {
            let index = try #require(model.firstIndex { $0.element == element })
            let network = model.remove(at: index).network
            try #require(!model[..<index].contains { $0.network == network }, "it was the oldest of its network")
            return network
        }
        for element in 0..<4000 {
            // Floods from few and from many networks alternate, and so do a slow and a fast server.
            let network = entropy.next() % (element / 250 % 2 == 0 ? 3 : 60)
            if entropy.next() % 10 < (element / 100 % 3 == 0 ? 8 : 1) {
                let isInTurn = entropy.next() % 2 == 0
                let next = isInTurn ? waiting.next() : waiting.next(of: network)
                try #require((next == nil) == (isInTurn ? model.isEmpty : count(of: network) == 0))
                if let next { try #require(try remove(next) == network || isInTurn) }
                continue
            }
            let (limit, ownCount) = (16 + Int(entropy.next() % 16), count(of: network))
            let hasRoom = ownCount < min(limit, 24) - model.count
            let largestCount = model.map { count(of: $0.network) }.max() ?? 0
            switch waiting.append(element, from: network, isSecure: true, ownerLimit: limit, now: 0) {
            case .added:
                try #require(hasRoom)
                model.append((element, network))
            case .replaced(let other):
                try #require(!hasRoom && count(of: try remove(other)) > ownCount)
                model.append((element, network))
                outcomes.replaced += 1
            case .rejected:
                try #require(!hasRoom && largestCount < 2 * (ownCount + 1))
                if ownCount == 0 { outcomes.firstRejected += 1 }
            }
            try #require(waiting.networkCount == Set(model.map(\.network)).count && waiting.isEmpty == model.isEmpty)
        }
        #expect(outcomes.replaced > 0 && outcomes.firstRejected > 0)
    }
}
