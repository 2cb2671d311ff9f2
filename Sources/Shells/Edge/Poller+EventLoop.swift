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
