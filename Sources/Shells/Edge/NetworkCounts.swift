/// The used places of a limited resource, by network.
package struct NetworkCounts: Sendable {
    package private(set) var total = 0
    private var counts: [UInt64: Int] = [:]

    package init() {}

    /// The number of networks with a place.
    package var networkCount: Int { counts.count }

    func count(of network: UInt64) -> Int { counts[network] ?? 0 }

    /// Takes a place if the network has fewer places than are free (dynamic threshold; Choudhury and Hahne, 1998).
    /// Returns false otherwise.
    ///
    /// - Parameter spareCount: The number of places that are free only for networks without any.
    package mutating func add(_ network: UInt64, maxTotal: Int, spareCount: Int = 0) -> Bool {
        guard counts[network].map({ $0 + spareCount }) ?? 0 < maxTotal - total else { return false }
        total += 1
        counts[network, default: 0] += 1
        return true
    }

    package mutating func remove(_ network: UInt64) {
        total -= 1
        counts[network, default: 0] -= 1
        if counts[network] == 0 { counts[network] = nil }
    }
}
