internal import DequeModule

/// A queue from which the networks of clients take turns. A flood of connections therefore delays only its network.
package struct RoundRobinQueue<Element> {
    private var queues: [UInt64: Deque<Element>] = [:]
    /// The networks with elements, in the order of their turns.
    private var networks = Deque<UInt64>()
    package private(set) var count = 0

    package init() {}

    package var isEmpty: Bool { count == 0 }

    /// Returns whether a network has an element.
    package func contains(_ network: UInt64) -> Bool { queues[network] != nil }

    /// - Parameter network: The client's `ConnectionOrigin.network`.
    package mutating func append(_ element: Element, from network: UInt64) {
        if queues[network] == nil { networks.append(network) }
        queues[network, default: []].append(element)
        count += 1
    }

    package mutating func removeAll(where isRemoved: (Element) -> Bool) {
        queues = queues.mapValues { $0.filter { !isRemoved($0) } }.filter { !$0.value.isEmpty }
        networks.removeAll { queues[$0] == nil }
        count = queues.values.reduce(0) { $0 + $1.count }
    }

    /// Removes the next element; nil if there is none.
    package mutating func next() -> Element? {
        guard let network = networks.popFirst(), let next = queues[network]?.popFirst() else { return nil }
        count -= 1
        if queues[network]?.isEmpty == true { queues[network] = nil } else { networks.append(network) }
        return next
    }
}
