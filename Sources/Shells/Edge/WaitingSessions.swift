internal import Synchronization

/// Limits the connections with TLS that wait for a server's thread, between the acceptor's budget and the server's.
///
/// Handshakes can be faster than a busy server, and each session can hold 60 KiB. Any thread may use this type.
package final class WaitingSessions: Sendable {
    private struct State {
        var counts = NetworkCounts()
        var ceiling: MemoryCeiling
        /// The current number of places.
        var limit: Int
    }

    /// Number of places that stay free when the limit falls. Otherwise, no network would find a place until a flood has
    /// left the queue.
    private static let spareCount = 16

    private let maxCount: Int
    private let state: Mutex<State>

    /// - Parameters:
    ///   - maxCount: Maximum number of waiting connections, half of them for one network.
    ///   - ceiling: Lowers this number to a quarter while the process approaches its memory limit.
    package init(maxCount: Int, ceiling: MemoryCeiling) {
        self.maxCount = maxCount
        state = Mutex(State(ceiling: ceiling, limit: maxCount))
    }

    /// Counts a connection until `remove` if it has TLS. Returns false if it must be closed instead.
    package func add(_ origin: ConnectionOrigin) -> Bool {
        guard origin.isSecure else { return true }
        return state.withLock { state in
            state.ceiling.measure(now: Poller.time())
            let target = max(maxCount / 4, state.ceiling.latestLimit(of: maxCount))
            state.limit = max(target, min(state.limit, state.counts.total + Self.spareCount))
            return state.counts.add(origin.network, maxTotal: state.limit)
        }
    }

    package func remove(_ origin: ConnectionOrigin) {
        if origin.isSecure { state.withLock { $0.counts.remove(origin.network) } }
    }
}
