/// Connections in the order in which they yield a limited resource: the oldest connection of the largest network first.
///
/// A flood from a few addresses therefore replaces only its own connections. Networks with fewer than 16 connections
/// count as equal, so that a flood from many addresses cannot make an ordinary client the largest. All operations take
/// constant time on average.
package struct EvictionOrder<Element> {
    private static var minCrowdCount: Int { 16 }

    private var all = ArrivalOrder<(element: Element, network: UInt64)>()
    private var networks: [UInt64: ArrivalOrder<Element>] = [:]
    /// The networks with at least 16, 32, 64, ... connections. The last list is not empty.
    private var crowds: [ArrivalOrder<UInt64>] = []

    package init() {}

    package var count: Int { all.count }

    /// The next connection to evict. Its network has more than half as many connections as any other, unless all have
    /// few.
    package var first: Element? { crowds.last?.oldest.flatMap { networks[$0]?.oldest } ?? all.oldest?.element }

    /// Whether `first` is chosen for the size of its network, and not only for its age.
    package var hasCrowd: Bool { !crowds.isEmpty }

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
        guard let count = networks[network]?.count, count >= Self.minCrowdCount, count.nonzeroBitCount == 1 else {
            return nil
        }
        return (count / Self.minCrowdCount).trailingZeroBitCount
    }
}
