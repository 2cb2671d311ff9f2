internal import Dispatch
internal import Edge
internal import NIOCore
internal import Primitives
internal import Synchronization

/// The tasks of a server's connections, which run on a poller. The networks of the clients take turns, and the tasks
/// of one network keep their order.
///
/// A request needs several tasks. In a single queue, each would wait for a task of every busy connection, and so would
/// the poller's other work, such as Raft messages.
final class NetworkTurns: Sendable {
    typealias Task = @Sendable () -> Void

    let poller: Poller
    /// The poller has one turn in its queue if there are tasks.
    private let state = Mutex((tasks: RoundRobinQueue<Task>(), isTurnQueued: false))

    init(on poller: Poller) { self.poller = poller }

    /// Returns an event loop for a connection.
    ///
    /// - Parameter network: The client's `ConnectionOrigin.network`.
    func eventLoop(for network: UInt64) -> any EventLoop { NetworkLoop(turns: self, network: network) }

    /// Runs an action on the poller, after all earlier tasks.
    func afterEarlierTasks(_ action: @escaping Task) {
        poller.enqueue { [self] in
            var earlier = state.withLock { exchange(&$0.tasks, with: RoundRobinQueue()) }
            while let task = earlier.next() { task() }
            action()
        }
    }

    fileprivate func append(_ task: @escaping Task, from network: UInt64) {
        let isTurnQueued = state.withLock { state in
            state.tasks.append(task, from: network)
            return exchange(&state.isTurnQueued, with: true)
        }
        if !isTurnQueued { poller.enqueue(task: takeTurn) }
    }

    private func takeTurn() {
        state.withLock { $0.tasks.next() }?()
        let hasTasks = state.withLock { state in
            state.isTurnQueued = !state.tasks.isEmpty
            return state.isTurnQueued
        }
        if hasTasks { poller.enqueue(task: takeTurn) }
    }
}

/// A poller as the event loop of one network.
private final class NetworkLoop: EventLoop {
    private let turns: NetworkTurns
    private let network: UInt64

    init(turns: NetworkTurns, network: UInt64) {
        self.turns = turns
        self.network = network
    }

    var inEventLoop: Bool { turns.poller.inEventLoop }

    var now: NIODeadline { turns.poller.now }

    func execute(_ task: @escaping @Sendable () -> Void) { turns.append(task, from: network) }

    func scheduleTask<Value>(deadline: NIODeadline, _ task: @escaping @Sendable () throws -> Value) -> Scheduled<Value>
    {
        turns.poller.scheduleTask(deadline: deadline, task)
    }

    func scheduleTask<Value>(in delay: TimeAmount, _ task: @escaping @Sendable () throws -> Value) -> Scheduled<Value> {
        turns.poller.scheduleTask(in: delay, task)
    }

    func shutdownGracefully(queue: DispatchQueue, _ callback: @escaping @Sendable ((any Error)?) -> Void) {
        turns.poller.shutdownGracefully(queue: queue, callback)
    }
}
