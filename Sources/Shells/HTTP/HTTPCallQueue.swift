internal import DequeModule
package import HTTPMessages
internal import Synchronization

/// Passes calls to a handler one at a time, so that a flood of expensive requests cannot delay the other work of the handler and
/// of the server.
package final class HTTPCallQueue: Sendable {
    private let maxCount: Int
    private let handle: @Sendable (HTTPCall) -> Void
    /// The call in progress, and the waiting ones.
    private let calls = Mutex(Deque<HTTPCall>())

    /// - Parameter maxCount: Maximum number of calls in the queue. Further ones receive the status 503.
    package init(maxCount: Int, handle: @escaping @Sendable (HTTPCall) -> Void) {
        self.maxCount = maxCount
        self.handle = handle
    }

    package func append(_ call: HTTPCall) {
        let position = calls.withLock { calls -> Int? in
            guard calls.count < maxCount else { return nil }
            calls.append(call)
            return calls.count - 1
        }
        guard let position else { return call.respond(.tooManyRequests) }
        if position == 0 { start(call) }
    }

    /// Starts a call. The next one follows when the server has created the response.
    private func start(_ call: HTTPCall) {
        handle(
            HTTPCall(call.request, hasVerifiedClient: call.hasVerifiedClient) { [self] make in
                call.respond { [self] in
                    defer { startNext() }
                    return make()
                }
            })
    }

    private func startNext() {
        let next = calls.withLock { calls in
            calls.removeFirst()
            return calls.first
        }
        if let next { start(next) }
    }
}

extension HTTPResponse {
    /// The response to a request for which the server has no capacity.
    static var tooManyRequests: HTTPResponse { .error(503, "Limit of concurrent requests reached, try again later.") }
}
