internal import Edge
internal import HTTP2Filter
package import Primitives

/// All connections share a budget. The streams of users are *trusted*: the `MemoryCeiling` does not count them, and
/// strangers can take at most half of the budget from them.
///
/// The charge of a connection does not show which gaps it has left in the heap. Without this distinction, a stranger
/// could fill the heap with a small charge, and the server would close the connections of its largest user.
///
/// A connection counts until its memory is free:
///
/// ```
///          evict, or any other close                    release, or its own turns
///   open ─────────────────────────────> closed ──────────────────────────────────────> finished
///   `requestByteCount`                  `closedByteCount`
/// ```
///
/// Only open connections cause evictions, because an eviction frees nothing that a closed connection keeps.
extension GRPCServer {
    /// Counts a stream as a user's until its end. Its unread messages, and the other calls of its connection, are not
    /// trusted, because a proxy can share a connection between users and strangers.
    package func trust(_ call: CallID) {
        guard let slot = openSlot(call), let connection = connection(ofSlot: slot) else { return }
        var byteCount = HTTP2Filter.openStreamByteCount
        withMetadata(call, "token") { byteCount += $0?.byteCount ?? 0 }
        withMetadata(call, "authorization") { byteCount += $0?.byteCount ?? 0 }
        connection.trustedStreamByteCount += byteCount - exchange(&slots[slot].trustedByteCount, with: byteCount)
        count(connection)
    }

    func endTrust(slot: Int) {
        guard slots[slot].trustedByteCount > 0, let connection = slots[slot].connection else { return }
        connection.trustedStreamByteCount -= exchange(&slots[slot].trustedByteCount, with: 0)
        count(connection)
    }

    /// Updates the totals after a change of a connection.
    func count(_ connection: ClientConnection) {
        let byteCount = connection.usedByteCount
        requestByteCount += byteCount - exchange(&connection.countedByteCount, with: byteCount)
        let untrusted = max(0, byteCount - connection.trustedByteCount)
        untrustedByteCount += untrusted - exchange(&connection.countedUntrustedByteCount, with: untrusted)
        let closed = connection.closedByteCount
        guard closed != connection.countedClosedByteCount else { return }
        if connection.countedClosedByteCount == 0 { closedConnections.append(connection, number: connection.number) }
        closedByteCount += closed - exchange(&connection.countedClosedByteCount, with: closed)
        if closed == 0 { closedConnections.remove(number: connection.number) }
    }

    /// The memory in bytes to which the ceiling applies.
    var ceilingByteCount: Int { untrustedByteCount + closedByteCount }

    /// Runs work that can take memory. Above a limit, closed connections then release more than the work has taken.
    ///
    /// Their own turns do not suffice, because busy connections with the same address can delay these. Releasing all
    /// excess at once would stall the loop, because the core needs 50 us for each stream.
    func releasingClosedConnections(_ work: () -> Void) {
        var total: Int { requestByteCount + closedByteCount }
        let (budget, previousTotal) = (settings.maxRequestByteCount, total)
        work()
        while total > budget || ceilingByteCount > ceiling.latestLimit(of: budget),
            let closed = closedConnections.oldest
        {
            closed.release()
            if total < previousTotal { return }
        }
    }

    /// Closes the largest connections until the untrusted memory, and then all memory, is within its limit. If idle
    /// connections use half of the budget, the oldest of those are closed first, so that leaked ones interrupt no call.
    func limitMemory() {
        let budget = settings.maxRequestByteCount
        let limit = min(
            ceiling.limit(budgetByteCount: budget, usedByteCount: ceilingByteCount, now: now),
            max(budget / 2, budget - (requestByteCount - untrustedByteCount)))
        if untrustedByteCount > limit {
            countAll()
            let idle = connections.values.filter(\.isIdle)
            if idle.reduce(0, { $0 + $1.countedByteCount }) > budget / 2 {
                evict(idle, until: untrustedByteCount, isBelow: limit, size: \.countedUntrustedByteCount) {
                    $0.number < $1.number
                }
            }
            // The close of a mostly trusted connection frees little, and interrupts much.
            let untrusted = connections.values.filter { $0.countedUntrustedByteCount > $0.trustedByteCount }
            evict(untrusted, until: untrustedByteCount, isBelow: limit, size: \.countedUntrustedByteCount)
        }
        if untrustedByteCount > limit {
            evict(connections.values, until: untrustedByteCount, isBelow: limit, size: \.countedUntrustedByteCount)
        }
        if requestByteCount > budget {
            countAll()
            evict(connections.values, until: requestByteCount, isBelow: budget, size: \.countedByteCount)
        }
    }

    /// The core may have released input since the last count.
    private func countAll() {
        for connection in connections.values { count(connection) }
    }

    /// Closes candidates, beginning with the network whose candidates have the largest size.
    ///
    /// It frees a sixteenth more than necessary, so that the search is rare.
    ///
    /// - Parameter precedes: The order within a network; by default, the largest connection is the first.
    private func evict(
        _ candidates: some Sequence<ClientConnection>, until total: @autoclosure () -> Int, isBelow limit: Int,
        size: (ClientConnection) -> Int, by precedes: ((ClientConnection, ClientConnection) -> Bool)? = nil
    ) {
        var networks: [UInt64: (byteCount: Int, connections: [ClientConnection])] = [:]
        for connection in candidates where size(connection) > 0 {
            networks[connection.socket.origin.network, default: (0, [])].byteCount += size(connection)
            networks[connection.socket.origin.network]?.connections.append(connection)
        }
        let target = limit - limit / 16
        for network in networks.values.sorted(by: { $0.byteCount > $1.byteCount }) {
            for connection in network.connections.sorted(by: { precedes?($0, $1) ?? (size($0) > size($1)) }) {
                guard total() > target else { return }
                settings.reportEviction(connection.socket.origin.address, connection.countedByteCount)
                connection.evict()
            }
        }
    }
}
