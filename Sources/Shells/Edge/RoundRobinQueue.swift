public import DequeModule

/// A queue from which the networks of clients take turns. A flood of connections therefore delays only its network.
///
/// It is inlinable, because each turn of a connection uses it. Without specialization, a request would cost 7 % more.
@usableFromInline
package struct RoundRobinQueue<Element> {
    @usableFromInline var queues: [UInt64: Deque<Element>] = [:]
    /// The networks with elements, in the order of their turns.
    @usableFromInline var networks = Deque<UInt64>()
    /// The last queue that became empty. Reusing it saves an allocation for each turn of a client.
    @usableFromInline var spare = Deque<Element>()
    @usableFromInline package internal(set) var count = 0

    package init() {}

    @inlinable package var isEmpty: Bool { count == 0 }

    /// - Parameter network: The client's `ConnectionOrigin.network`.
    @inlinable package mutating func append(_ element: Element, from network: UInt64) {
        var queue = queues.removeValue(forKey: network) ?? exchange(&spare, with: Deque())
        if queue.isEmpty { networks.append(network) }
        queue.append(element)
        queues[network] = queue
        count += 1
    }

    package mutating func removeAll(where isRemoved: (Element) -> Bool) {
        queues = queues.mapValues { $0.filter { !isRemoved($0) } }.filter { !$0.value.isEmpty }
        networks.removeAll { queues[$0] == nil }
        count = queues.values.reduce(0) { $0 + $1.count }
    }

    /// Removes the next element; nil if there is none.
    @inlinable package mutating func next() -> Element? {
        // Changing the queue inside the dictionary would allocate memory.
        guard let network = networks.popFirst(), var queue = queues.removeValue(forKey: network) else { return nil }
        let next = queue.popFirst()
        count -= 1
        if queue.isEmpty {
            spare = queue
        } else {
            queues[network] = queue
            networks.append(network)
        }
        return next
    }
}

extension RoundRobinQueue: Sendable where Element: Sendable {}
