internal import Synchronization

/// Limits the connections with TLS that wait for a server's thread, between the acceptor's budget and the server's.
///
/// Handshakes can be faster than a busy server, and each session can hold 60 KiB. Any thread may use this type.
package final class WaitingSessions: Sendable {
    /// Number of places that a network can take regardless of the ceiling. When the limit falls, a flood can already
    /// exceed it, and would exclude all others until it has left the queue.
    private static let exemptCount = 8

    private let maxCount: Int
    private let state: Mutex<(counts: NetworkCounts, ceiling: MemoryCeiling)>

    /// - Parameters:
    ///   - maxCount: Maximum number of waiting connections, half of them for one network.
    ///   - ceiling: Lowers this number to a quarter while the process approaches its memory limit.
    package init(maxCount: Int, ceiling: MemoryCeiling) {
        self.maxCount = maxCount
        state = Mutex((NetworkCounts(), ceiling))
    }

    /// Counts a connection until `remove` if it has TLS. Returns false if it must be closed instead.
    package func add(_ origin: ConnectionOrigin) -> Bool {
        guard origin.isSecure else { return true }
        return state.withLock { state in
            state.ceiling.measure(now: Poller.time())
            let isExempt = state.counts.count(of: origin.network) < Self.exemptCount
            let limit = isExempt ? maxCount : max(maxCount / 4, state.ceiling.latestLimit(of: maxCount))
            return state.counts.add(origin.network, maxTotal: limit)
        }
    }

    package func remove(_ origin: ConnectionOrigin) {
        if origin.isSecure { state.withLock { $0.counts.remove(origin.network) } }
    }
}
