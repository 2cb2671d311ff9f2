public import DequeModule

/// A queue from which the networks of clients take turns. A flood of connections therefore delays only its network.
@usableFromInline
package struct RoundRobinQueue<Element> {
    @usableFromInline var queues: [UInt64: Deque<Element>] = [:]
    /// The networks with elements, in the order of their turns.
    @usableFromInline var networks = Deque<UInt64>()
    @usableFromInline package internal(set) var count = 0

    package init() {}

    @inlinable package var isEmpty: Bool { count == 0 }

    /// - Parameter network: The client's `ConnectionOrigin.network`.
    @inlinable package mutating func append(_ element: Element, from network: UInt64) {
        if queues[network] == nil { networks.append(network) }
        queues[network, default: []].append(element)
        count += 1
    }

    /// Removes the next element; nil if there is none.
    @inlinable package mutating func next() -> Element? {
        guard let network = networks.popFirst(), let next = queues[network]?.popFirst() else { return nil }
        count -= 1
        if queues[network]?.isEmpty == true { queues[network] = nil } else { networks.append(network) }
        return next
    }
}
