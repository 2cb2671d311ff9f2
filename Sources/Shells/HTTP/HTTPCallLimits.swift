internal import Edge
package import HTTPMessages
internal import NIOCore
internal import Primitives
internal import Synchronization

/// Limits the number of calls of one kind, so that a flood of slow requests leaves slots for other requests.
///
/// A network can add a call while it has fewer than are free (dynamic threshold; Choudhury and Hahne, 1998). A call
/// keeps its place until its connection has the response.
package final class HTTPCallLimit: Sendable {
    private let maxCount: Int
    /// The number of all calls, and of the calls of each network with any.
    private let counts = Mutex((all: 0, networks: [UInt64: Int]()))

    package init(maxCount: Int) { self.maxCount = maxCount }

    /// Returns the call to handle. If there is no place, it responds with the status 503 and returns nil.
    package func admit(_ call: HTTPCall, from network: UInt64) -> HTTPCall? {
        let isAdmitted = counts.withLock { counts in
            guard counts.networks[network, default: 0] < maxCount - counts.all else { return false }
            counts.all += 1
            counts.networks.add(1, to: network)
            return true
        }
        guard isAdmitted else {
            call.respond(.tooManyRequests)
            return nil
        }
        return HTTPCall(call.request, hasVerifiedClient: call.hasVerifiedClient) { [self] make in
            call.respond { [self] in
                counts.withLock { counts in
                    counts.all -= 1
                    counts.networks.add(-1, to: network)
                }
                return make()
            }
        }
    }
}

/// Creates one expensive response at a time, for all calls that wait. A call therefore waits for at most two, however
/// many others there are. The response must not depend on the request or its client.
///
/// No call receives a response that was begun before its arrival. The owner limits the number of calls.
package final class HTTPCallBatcher: Sendable {
    private typealias Waiter = (call: HTTPCall, acceptsGzip: Bool)

    /// The network for the batcher's turns. The turn of a client's network can be seconds away.
    private static let ownNetwork = UInt64.max

    private let eventLoop: any EventLoop
    private let handle: @Sendable (HTTPCall) -> Void
    private let state = Mutex((waiting: [Waiter](), isBusy: false))

    /// - Parameter handle: Receives one call for each batch.
    package init(for server: HTTPServer, handle: @escaping @Sendable (HTTPCall) -> Void) {
        eventLoop = server.turns.eventLoop(for: Self.ownNetwork)
        self.handle = handle
    }

    package func append(_ call: HTTPCall) {
        // Work that depends on a request belongs to the turn of its client.
        let waiter = (call, call.request.acceptsGzip)
        let isBusy = state.withLock { state in
            state.waiting.append(waiter)
            return exchange(&state.isBusy, with: true)
        }
        if !isBusy { startBatch() }
    }

    private func startBatch() {
        let batch = state.withLock { state in
            state.isBusy = !state.waiting.isEmpty
            return exchange(&state.waiting, with: [])
        }
        guard let first = batch.first?.call else { return }
        handle(HTTPCall(first.request) { [self] make in eventLoop.execute { [self] in finish(batch, with: make()) } })
    }

    private func finish(_ batch: [Waiter], with response: HTTPResponse) {
        lazy var compressed = response.compressed ?? response
        for (call, acceptsGzip) in batch { call.respond(acceptsGzip ? compressed : response) }
        startBatch()
    }
}
