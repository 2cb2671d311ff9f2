import Edge
import NIOCore
import Synchronization
import Testing

@Suite struct NetworkTurnsTests {
    private final class Order: Sendable {
        let names = Mutex<[String]>([])

        func task(_ name: String) -> @Sendable () -> Void { { self.names.withLock { $0.append(name) } } }
    }

    @Test func otherWorkOfThePollerWaitsForOneTask() throws {
        let (poller, order) = (try Poller(), Order())
        let turns = NetworkTurns(on: poller)
        for name in ["a1", "a2", "a3"] { turns.eventLoop(for: 1).execute(order.task(name)) }
        poller.execute(order.task("poller"))
        poller.close()
        #expect(order.names.withLock { $0 } == ["a1", "poller", "a2", "a3"])
    }

    @Test func anActionFollowsTheTasksOfAllNetworks() throws {
        let (poller, order) = (try Poller(), Order())
        let turns = NetworkTurns(on: poller)
        let loop = turns.eventLoop(for: 1)
        loop.execute(order.task("a1"))
        loop.execute { loop.execute(order.task("later")) }
        loop.execute(order.task("a2"))
        turns.eventLoop(for: 2).execute(order.task("b"))
        turns.whenIdle(orAt: .max, order.task("action"))
        poller.close()
        let names = order.names.withLock { $0 }
        #expect(Set(names.prefix(4)) == ["a1", "a2", "b", "later"] && names.dropFirst(4) == ["action"])
    }

    @Test func anActionDoesNotWaitBeyondItsDeadline() throws {
        let (poller, order) = (try Poller(), Order())
        let turns = NetworkTurns(on: poller)
        for name in ["a1", "a2", "a3"] { turns.eventLoop(for: 1).execute(order.task(name)) }
        turns.whenIdle(orAt: 0, order.task("action"))
        poller.close()
        #expect(order.names.withLock { $0 } == ["a1", "action", "a2", "a3"])
    }
}
