internal import Primitives

/// Limits the number and the memory of the TLS handshakes in progress, and selects the handshakes that must end.
struct HandshakeBudget<Handshake> {
    /// Memory in bytes that an ordinary handshake does not exceed.
    static var ordinaryByteCount: Int { 128 << 10 }

    private let maxCount: Int
    private let maxByteCount: Int
    private var byteCounts: [UInt64: Int] = [:]
    /// All handshakes, and the handshakes above `ordinaryByteCount`, each with their memory in bytes.
    private var all = (order: EvictionOrder<Handshake>(), byteCount: 0)
    private var large = (order: EvictionOrder<Handshake>(), byteCount: 0)

    init(maxCount: Int, maxByteCount: Int) {
        self.maxCount = maxCount
        self.maxByteCount = maxByteCount
    }

    /// The handshake that must end next; nil while the limits hold.
    ///
    /// Large handshakes yield first only above a quarter of the memory. A flood of ordinary ones thus cannot exclude a
    /// long chain.
    var excess: Handshake? {
        if all.byteCount > maxByteCount, large.byteCount > maxByteCount / 4 { return large.order.first }
        return all.byteCount > maxByteCount || all.order.count > maxCount ? all.order.first : nil
    }

    /// Records the memory of a new or continued handshake. A continued handshake keeps its age.
    mutating func update(_ handshake: Handshake, number: UInt64, from network: UInt64, byteCount: Int) {
        let previous = byteCounts.updateValue(byteCount, forKey: number)
        if previous == nil { all.order.append(handshake, number: number, from: network) }
        let (wasLarge, isLarge) = (previous ?? 0 > Self.ordinaryByteCount, byteCount > Self.ordinaryByteCount)
        if isLarge, !wasLarge { large.order.append(handshake, number: number, from: network) }
        if wasLarge, !isLarge { large.order.remove(number: number) }
        count(previous ?? 0, times: -1)
        count(byteCount, times: 1)
    }

    mutating func remove(number: UInt64) {
        guard let byteCount = byteCounts.removeValue(forKey: number) else { return }
        all.order.remove(number: number)
        large.order.remove(number: number)
        count(byteCount, times: -1)
        assertAlways(all.order.count > 0 || all.byteCount == 0, "only handshakes in progress have memory")
    }

    private mutating func count(_ byteCount: Int, times factor: Int) {
        all.byteCount += factor * byteCount
        if byteCount > Self.ordinaryByteCount { large.byteCount += factor * byteCount }
    }
}
