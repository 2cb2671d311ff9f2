internal import DequeModule

/// Connections in the order in which they yield a limited resource: the oldest connection of the largest network first.
///
/// A flood from a few addresses therefore replaces only its own connections. Networks below a minimum size count as
/// equal, so that a flood from many addresses cannot make an ordinary client the largest. All operations take constant
/// time on average.
package struct EvictionOrder<Element> {
    private let minCrowdCount: Int

    private var all = ArrivalOrder<(element: Element, network: UInt64)>()
    private var networks: [UInt64: ArrivalOrder<Element>] = [:]
    /// The networks with at least 1, 2, 4, ... times `minCrowdCount` connections. The last list is not empty.
    private var crowds: [ArrivalOrder<UInt64>] = []

    /// - Parameter minCrowdCount: The minimum size of a network that is evicted for its size; a power of two.
    package init(minCrowdCount: Int = 16) {
        self.minCrowdCount = minCrowdCount
    }

    package var count: Int { all.count }

    package func count(of network: UInt64) -> Int { networks[network]?.count ?? 0 }

    /// The next connection to evict. Its network has more than half as many connections as any other, unless all have
    /// few.
    package var first: Element? { crowds.last?.oldest.flatMap(oldest(of:)) ?? oldest }

    /// The oldest connection of any network.
    package var oldest: Element? { all.oldest?.element }

    func oldest(of network: UInt64) -> Element? { networks[network]?.oldest }

    /// Adds a connection. It replaces an earlier connection with the same number.
    ///
    /// - Parameter network: The client's `ConnectionOrigin.network`.
    package mutating func append(_ element: Element, number: UInt64, from network: UInt64) {
        remove(number: number)
        all.append((element, network), number: number)
        networks[network, default: ArrivalOrder()].append(element, number: number)
        guard let level = crowdLevel(of: network) else { return }
        if level == crowds.count { crowds.append(ArrivalOrder()) }
        crowds[level].append(network, number: network)
    }

    package mutating func remove(number: UInt64) {
        guard let network = all.remove(number: number)?.network else { return }
        if let level = crowdLevel(of: network) {
            crowds[level].remove(number: network)
            if crowds[level].count == 0 { crowds.removeLast() }
        }
        networks[network]?.remove(number: number)
        if networks[network]?.count == 0 { networks[network] = nil }
    }

    /// Returns the index in `crowds` if a network has exactly the minimum size of that list.
    private func crowdLevel(of network: UInt64) -> Int? {
        guard let count = networks[network]?.count, count >= minCrowdCount, count.nonzeroBitCount == 1 else {
            return nil
        }
        return (count / minCrowdCount).trailingZeroBitCount
    }
}

/// Elements with unique numbers, in the order of their arrival. All operations take constant time on average.
package struct ArrivalOrder<Element> {
    /// Each element with its position in the sequence of all arrivals.
    private var elements: [UInt64: (element: Element, position: UInt64)] = [:]
    /// The arrivals, including those of removed elements. The first one is always current.
    private var order = Deque<(number: UInt64, position: UInt64)>()
    private var nextPosition: UInt64 = 0

    package init() {}

    package var count: Int { elements.count }

    package var oldest: Element? { order.first.flatMap { elements[$0.number]?.element } }

    /// Adds an element. It replaces an earlier element with the same number.
    package mutating func append(_ element: Element, number: UInt64) {
        remove(number: number)
        elements[number] = (element, nextPosition)
        order.append((number, nextPosition))
        nextPosition += 1
    }

    @discardableResult
    package mutating func remove(number: UInt64) -> Element? {
        guard let removed = elements.removeValue(forKey: number) else { return nil }
        if order.count > 2 * elements.count + 64 {
            order.removeAll { [elements] in elements[$0.number]?.position != $0.position }
        }
        while let first = order.first, elements[first.number]?.position != first.position { order.removeFirst() }
        return removed.element
    }
}

extension EvictionOrder: Sendable where Element: Sendable {}
extension ArrivalOrder: Sendable where Element: Sendable {}
