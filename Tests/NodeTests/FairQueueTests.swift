import Environment
import Node
import Primitives
import Testing

@Suite struct FairQueueTests {
    private struct Queue {
        /// The limit is 16 requests without a message.
        var queue = FairQueue<UInt64>(maxByteCount: 16 * Limits.callByteCount)

        /// Returns the rejected and the displaced requests.
        @discardableResult
        mutating func add(_ numbers: Range<UInt64>, _ client: String, size: Int = 1) -> [UInt64] {
            numbers.flatMap {
                queue.add(
                    $0, RequestToken(rawValue: $0), client: client, messageByteCount: (size - 1) * Limits.callByteCount)
            }
        }

        mutating func cancel(_ numbers: some Sequence<UInt64>) {
            for number in numbers { queue.remove(RequestToken(rawValue: number)) }
        }

        mutating func take(_ count: Int) -> [UInt64] { (0..<count).compactMap { _ in queue.next() } }
    }

    @Test func cancelledRequestsDoNotDelayTheirClient() {
        var queue = Queue()
        queue.add(0..<4, "a")
        queue.add(10..<20, "b")
        queue.cancel([12, 13, 14, 10, 11, 15, 17, 19])
        #expect(queue.take(9) == [0, 16, 1, 18, 2, 3])
    }

    @Test func aCancelledRequestGivesItsClientNoAdvantage() {
        var queue = Queue()
        queue.queue.add(0, RequestToken(rawValue: 0), client: "a", cost: 1000)
        queue.add(1..<5, "a")
        queue.add(10..<20, "b")
        #expect(queue.take(6) == Array(10..<16))
        queue.cancel([0])
        #expect(queue.take(4) == [1, 16, 2, 17])
    }

    @Test func aTokenThatIsUsedAgainGetsANewTurn() {
        var queue = Queue()
        queue.add(0..<5, "a")
        queue.cancel([1])
        queue.add(1..<2, "a")
        #expect(queue.take(1) == [0] && queue.queue.oldest == 2)
        #expect(queue.take(9) == [2, 3, 4, 1])
    }

    @Test func manyLargeClientsStayBelowTwiceTheLimit() {
        var queue = Queue()
        for number in UInt64(0)..<100 { queue.add(number..<number + 1, "\(number)", size: 4) }
        #expect(queue.queue.count == 8)
    }

    @Test func aSmallClientDisplacesTheNewestRequestsOfTheLargest() {
        var queue = Queue()
        #expect(queue.add(0..<17, "a") == [16])
        #expect(queue.add(20..<21, "b", size: 8).isEmpty && queue.add(30..<31, "c", size: 8).isEmpty)
        #expect(queue.add(40..<43, "d") == [15, 14, 13])
    }

    @Test(arguments: UInt64(1)...20) func everyRequestLeavesOnceAndInTheOrderOfItsClient(seed: UInt64) {
        var (queue, entropy) = (Queue(), SeededEntropy(seed: seed))
        func random(below limit: Int) -> Int { Int.random(in: 0..<limit, using: &entropy) }
        var waiting: [(number: UInt64, client: Int, size: Int)] = []
        for number in UInt64(0)..<2000 {
            let (client, size) = (random(below: 12), 1 + random(below: 4))
            var left = queue.add(number..<number + 1, "\(client)", size: size)
            if let victim = waiting.first(where: { $0.number == left.first }) {
                let sizes = Dictionary(waiting.map { ($0.client, $0.size) }, uniquingKeysWith: +)
                #expect(sizes[victim.client] == sizes.values.max())
                #expect(waiting.last { $0.client == victim.client }?.number == victim.number)
            }
            waiting.append((number, client, size))
            if random(below: 3) == 0, let next = queue.take(1).first {
                let owner = waiting.first { $0.number == next }?.client
                #expect(waiting.first { $0.client == owner && !left.contains($0.number) }?.number == next)
                left.append(next)
            } else if random(below: 3) == 0, case let other = waiting[random(below: waiting.count)].number {
                left += queue.queue.remove(RequestToken(rawValue: other)).map { [$0] } ?? []
            }
            let count = waiting.count
            waiting.removeAll { left.contains($0.number) }
            #expect(count - left.count == waiting.count && queue.queue.count == waiting.count)
            #expect(queue.queue.oldest == waiting.first?.number && waiting.count <= 32)
        }
    }
}
