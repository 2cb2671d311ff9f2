internal import Primitives

/// The new connections that wait for a server's thread, between the acceptor's budget and the server's. Handshakes can
/// be faster than a busy server, and each TLS session can hold 60 KiB.
///
/// A network can add a connection while it has fewer than are free (dynamic threshold; Choudhury and Hahne, 1998).
/// Otherwise, its connection replaces the oldest one of a larger network (push-out). A network's first connection is
/// therefore rejected only if all waiting ones are from different networks.
///
/// It only decides. The owner closes the connections.
package struct WaitingConnections<Element: Sendable>: Sendable {
    /// The result of `append`.
    package enum Outcome: Sendable {
        case added
        /// The connection is added, and this one must be closed.
        case replaced(Element)
        case rejected
    }

    private struct Entry {
        let element: Element
        let number: UInt64
        let network: UInt64
    }

    private let maxCount: Int
    private var ceiling: MemoryCeiling
    private var entries = EvictionOrder<Entry>(minCrowdCount: 2)
    /// The networks with connections, in the order of their turns.
    private var networks = ArrivalOrder<UInt64>()
    private var nextNumber: UInt64 = 0

    /// - Parameters:
    ///   - maxCount: Maximum number of connections.
    ///   - ceiling: Lowers this number to a quarter for connections with TLS while the process approaches its memory
    ///     limit.
    package init(maxCount: Int, ceiling: MemoryCeiling) {
        self.maxCount = maxCount
        self.ceiling = ceiling
    }

    package var isEmpty: Bool { entries.count == 0 }

    package var networkCount: Int { networks.count }

    /// The limit for a connection with TLS, according to the latest measurement of the heap.
    package var secureLimit: Int { max(maxCount / 4, ceiling.latestLimit(of: maxCount)) }

    /// Adds a connection if there is room for its network.
    ///
    /// A replacement always makes the sizes more equal. While nothing else leaves the queue, a limit of n therefore
    /// permits only O(n log n) of them, which bounds the state that the owner keeps for replaced connections.
    ///
    /// - Parameters:
    ///   - network: The client's `ConnectionOrigin.network`.
    ///   - ownerLimit: A further limit for the number of connections at this moment.
    ///   - now: Nanoseconds on the monotonic clock.
    package mutating func append(
        _ element: Element, from network: UInt64, isSecure: Bool, ownerLimit: Int = .max, now: UInt64
    ) -> Outcome {
        if isSecure { ceiling.measure(now: now) }
        let ownCount = entries.count(of: network)
        var outcome = Outcome.added
        if ownCount >= min(isSecure ? secureLimit : maxCount, ownerLimit) - entries.count {
            guard let first = entries.first, entries.count(of: first.network) > ownCount + 1 else { return .rejected }
            outcome = .replaced(remove(first))
        }
        entries.append(Entry(element: element, number: nextNumber, network: network), number: nextNumber, from: network)
        nextNumber += 1
        if ownCount == 0 { networks.append(network, number: network) }
        assertAlways(entries.count <= maxCount, "a full queue only replaces connections")
        return outcome
    }

    /// Removes the oldest connection of the next network in turn; nil if there is none.
    package mutating func next() -> Element? {
        guard let network = networks.oldest else { return nil }
        networks.append(network, number: network)
        guard let element = next(of: network) else { unreachable("only networks with connections have turns") }
        return element
    }

    /// Removes the oldest connection of a network; nil if it has none.
    package mutating func next(of network: UInt64) -> Element? { entries.oldest(of: network).map { remove($0) } }

    private mutating func remove(_ entry: Entry) -> Element {
        entries.remove(number: entry.number)
        if entries.count(of: entry.network) == 0 { networks.remove(number: entry.network) }
        return entry.element
    }
}
