internal import DequeModule
internal import Edge
package import HTTPMessages
internal import NIOCore
internal import Synchronization

/// Passes a limited number of calls to a handler at a time, so that a flood of expensive or slow requests cannot delay
/// or exclude the other work of the handler and of the server.
///
/// It creates the responses in its own turns, because the turn of a busy network can be seconds away. A call keeps its
/// place until its connection has the response. A network may add a call while it has fewer calls than there are free
/// places (dynamic threshold; Choudhury and Hahne, 1998).
package final class HTTPCallQueue: Sendable {
    private struct State {
        var waiting = Deque<(call: HTTPCall, network: UInt64)>()
        var activeCount = 0
        /// The used places of each network that has some, and their total.
        var counts: [UInt64: Int] = [:]
        var count = 0
    }

    /// The network for the turns of the queues. No client has this address.
    private static let ownNetwork = UInt64.max

    private let eventLoop: any EventLoop
    private let maxCount: Int
    private let maxActiveCount: Int
    private let handle: @Sendable (HTTPCall) -> Void
    private let state = Mutex(State())

    /// - Parameters:
    ///   - maxCount: Number of places. A call without a place receives the status 503.
    ///   - maxActiveCount: Maximum number of calls in progress.
    package init(
        for server: HTTPServer, maxCount: Int, maxActiveCount: Int = 1, handle: @escaping @Sendable (HTTPCall) -> Void
    ) {
        eventLoop = server.turns.eventLoop(for: Self.ownNetwork)
        self.maxCount = maxCount
        self.maxActiveCount = maxActiveCount
        self.handle = handle
    }

    package func append(_ call: HTTPCall, from network: UInt64) {
        let isQueued = state.withLock { state in
            guard state.counts[network, default: 0] < maxCount - state.count else { return false }
            state.counts[network, default: 0] += 1
            state.count += 1
            state.waiting.append((call, network))
            return true
        }
        if isQueued { startNext() } else { call.respond(.tooManyRequests) }
    }

    private func startNext() {
        let next = state.withLock { state -> (HTTPCall, UInt64)? in
            guard state.activeCount < maxActiveCount, let next = state.waiting.popFirst() else { return nil }
            state.activeCount += 1
            return next
        }
        guard let (call, network) = next else { return }
        handle(
            HTTPCall(call.request, hasVerifiedClient: call.hasVerifiedClient) { [self] make in
                eventLoop.execute { [self] in finish(call, from: network, with: make()) }
            })
    }

    private func finish(_ call: HTTPCall, from network: UInt64, with response: HTTPResponse) {
        call.respond { [self] in
            state.withLock { state in
                state.count -= 1
                state.counts[network, default: 0] -= 1
                if state.counts[network] == 0 { state.counts[network] = nil }
            }
            return response
        }
        state.withLock { $0.activeCount -= 1 }
        startNext()
    }
}
