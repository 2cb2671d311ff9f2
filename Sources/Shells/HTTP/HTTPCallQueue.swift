internal import DequeModule
package import HTTPMessages
internal import Synchronization

/// Passes a limited number of calls to a handler at a time, so that a flood of expensive or slow requests cannot delay
/// or exclude the other work of the handler and of the server.
package final class HTTPCallQueue: Sendable {
    private let maxCount: Int
    private let maxActiveCount: Int
    private let handle: @Sendable (HTTPCall) -> Void
    private let state = Mutex((activeCount: 0, waiting: Deque<HTTPCall>()))

    /// - Parameters:
    ///   - maxCount: Maximum number of calls that wait or are in progress. Further ones receive the status 503.
    ///   - maxActiveCount: Maximum number of calls in progress.
    package init(maxCount: Int, maxActiveCount: Int = 1, handle: @escaping @Sendable (HTTPCall) -> Void) {
        self.maxCount = maxCount
        self.maxActiveCount = maxActiveCount
        self.handle = handle
    }

    package func append(_ call: HTTPCall) {
        let isQueued = state.withLock { state in
            guard state.activeCount + state.waiting.count < maxCount else { return false }
            state.waiting.append(call)
            return true
        }
        if isQueued { startNext() } else { call.respond(.tooManyRequests) }
    }

    /// Starts a call. The next one follows when the server has created the response.
    private func start(_ call: HTTPCall) {
        handle(
            HTTPCall(call.request, hasVerifiedClient: call.hasVerifiedClient) { [self] make in
                call.respond { [self] in
                    defer {
                        state.withLock { $0.activeCount -= 1 }
                        startNext()
                    }
                    return make()
                }
            })
    }

    private func startNext() {
        let next = state.withLock { state -> HTTPCall? in
            guard state.activeCount < maxActiveCount, let call = state.waiting.popFirst() else { return nil }
            state.activeCount += 1
            return call
        }
        if let next { start(next) }
    }
}

extension HTTPResponse {
    /// The response to a request for which the server has no capacity.
    static var tooManyRequests: HTTPResponse { .error(503, "Limit of concurrent requests reached, try again later.") }
}
