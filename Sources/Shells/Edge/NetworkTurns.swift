package import NIOCore
internal import Primitives
internal import Synchronization

/// The tasks of a server's connections, which run on a poller. The networks of the clients share its time
/// (`FairTimeQueue`).
///
/// A request needs several tasks. In a single queue, each would wait for a task of every busy connection, and so would
/// the poller's other work, such as Raft messages.
package final class NetworkTurns: Sendable {
    package typealias Task = @Sendable () -> Void

    package let poller: Poller
    /// The poller has one turn in its queue if there are tasks.
    private let state = Mutex((tasks: FairTimeQueue<Task>(), isTurnQueued: false))

    package init(on poller: Poller) { self.poller = poller }

    /// Returns an event loop for a connection.
    ///
    /// - Parameter network: The client's `ConnectionOrigin.network`.
    package func eventLoop(for network: UInt64) -> any EventLoop { NetworkLoop(turns: self, network: network) }

    /// Runs an action on the poller as soon as no task waits, or at a deadline.
    ///
    /// - Parameter deadline: A value of `Poller.time()`.
    package func whenIdle(orAt deadline: UInt64, _ action: @escaping Task) {
        poller.enqueue { [self] in
            let isDue = state.withLock { $0.tasks.isEmpty } || Poller.time() >= deadline
            if isDue { action() } else { whenIdle(orAt: deadline, action) }
        }
    }

    func append(_ task: @escaping Task, from network: UInt64) {
        let isTurnQueued = state.withLock { state in
            state.tasks.append(task, from: network)
            return exchange(&state.isTurnQueued, with: true)
        }
        if !isTurnQueued { poller.enqueue(task: takeTurn) }
    }

    private func takeTurn() {
        let start = Poller.time()
        state.withLock { $0.tasks.next() }?()
        let hasTasks = state.withLock { state in
            state.tasks.charge(nanoseconds: Poller.time() - start)
            state.isTurnQueued = !state.tasks.isEmpty
            return state.isTurnQueued
        }
        if hasTasks { poller.enqueue(task: takeTurn) }
    }
}
