import Edge
import Testing

@Suite struct RoundRobinQueueTests {
    @Test func networksTakeTurns() {
        var queue = RoundRobinQueue<Int>()
        for element in 0..<3 { queue.append(element, from: 1) }
        queue.append(10, from: 2)
        #expect(queue.next() == 0)
        queue.append(20, from: 3)
        #expect(queue.count == 4)
        #expect((0..<4).map { _ in queue.next() } == [10, 1, 20, 2])
        #expect(queue.isEmpty)
        #expect(queue.next() == nil)
        queue.append(11, from: 2)
        #expect(!queue.isEmpty)
        #expect(queue.next() == 11)
    }
}
