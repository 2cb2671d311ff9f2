package import Dispatch
package import NIOCore
internal import Primitives

/// Lets the protocols of SwiftNIO run on a poller.
extension Poller: EventLoop {
    package var inEventLoop: Bool { isCurrent }

    package var now: NIODeadline { .now() }

    package func execute(_ task: @escaping @Sendable () -> Void) { enqueue(task: task) }

    @discardableResult
    package func scheduleTask<Value>(
        deadline: NIODeadline, _ task: @escaping @Sendable () throws -> Value
    ) -> Scheduled<Value> {
        let promise = makePromise(of: Value.self)
        let timer = schedule(at: deadline.uptimeNanoseconds) { [self] isDue in
            guard isDue, isCurrent else { return promise.fail(EventLoopError.shutdown) }
            promise.assumeIsolated().completeWith(Result(catching: task))
        }
        return Scheduled(promise: promise) { [self] in cancel(timer) }
    }

    @discardableResult
    package func scheduleTask<Value>(
        in delay: TimeAmount, _ task: @escaping @Sendable () throws -> Value
    ) -> Scheduled<Value> {
        scheduleTask(deadline: now + delay, task)
    }

    package func shutdownGracefully(queue: DispatchQueue, _ callback: @escaping @Sendable ((any Error)?) -> Void) {
        queue.async { callback(EventLoopError.unsupportedOperation) }
    }
}

/// A poller as the event loop of one network (`NetworkTurns`).
final class NetworkLoop: EventLoop {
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
