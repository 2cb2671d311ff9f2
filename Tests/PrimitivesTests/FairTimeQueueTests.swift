import Environment
import Primitives
import Testing

@Suite struct FairTimeQueueTests {
    /// A network whose connections queue again after each turn.
    private struct Client {
        let connectionCount: Int
        let microseconds: UInt64
    }

    /// Returns the share of each client in two seconds.
    private func shares(_ clients: [Client]) -> [Double] {
        let queue = FairTimeQueue<Int>()
        for (index, client) in clients.enumerated() {
            for _ in 0..<client.connectionCount { queue.append(index, from: UInt64(index)) }
        }
        var (times, total) = (clients.map { _ in 0.0 }, 0.0)
        while total < 2e6, let index = queue.next() {
            queue.charge(nanoseconds: clients[index].microseconds * 1000)
            times[index] += Double(clients[index].microseconds)
            total += Double(clients[index].microseconds)
            queue.append(index, from: UInt64(index))
        }
        return times.map { $0 / total }
    }

    @Test(arguments: [1, 4000], [1, 500]) func expensiveTurnsLeaveAQuarter(hostileCount: Int, honestCount: Int) {
        let clients = [
            Client(connectionCount: hostileCount, microseconds: 10_000),
            Client(connectionCount: honestCount, microseconds: 50),
        ]
        #expect(shares(clients)[1] > 0.24)
    }

    /// In the order of arrival, the proxy would receive half of the time.
    @Test func manyAddressesLeaveAQuarterToAProxy() {
        let proxy = Client(connectionCount: 500, microseconds: 100)
        #expect(shares([proxy] + repeatElement(Client(connectionCount: 1, microseconds: 100), count: 500))[0] > 0.24)
    }

    @Test func aPauseOfTheProcessIsSoonForgotten() {
        let queue = FairTimeQueue<String>()
        for _ in 0..<1000 { queue.append("flood", from: 1) }
        queue.append("probe", from: 2)
        // The second turn is the first of a round.
        for nanoseconds: UInt64 in [1, 3_600_000_000_000] + repeatElement(10_000_000, count: 50) {
            #expect(queue.next() == "flood")
            queue.charge(nanoseconds: nanoseconds)
        }
        #expect(queue.next() == "probe")
    }

    @Test(arguments: [1, 3, 200]) func eachNetworkKeepsItsOrder(networkCount: UInt64) throws {
        var entropy = SeededEntropy(seed: networkCount)
        let queue = FairTimeQueue<(network: UInt64, number: Int)>()
        var waiting: [UInt64: [Int]] = [:]
        for number in 0..<20_000 {
            // The queue grows, and then becomes empty.
            if entropy.next() % 10 < (number / 1000 % 2 == 0 ? 7 : 2) {
                let network = entropy.next() % networkCount
                queue.append((network, number), from: network)
                waiting[network, default: []].append(number)
            } else if let next = queue.next() {
                try #require(waiting[next.network]?.removeFirst() == next.number)
                queue.charge(nanoseconds: entropy.next() % (1 << (entropy.next() % 22)))
            } else {
                try #require(queue.isEmpty && waiting.values.allSatisfy(\.isEmpty))
            }
        }
    }
}
