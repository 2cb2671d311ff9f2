/// A histogram of latencies with constant memory usage. Each power of two has 64 buckets, so percentiles are at most
/// 1.6 % too high and never too low.
package struct LatencyHistogram: Sendable {
    private static let stepBits = 6
    private static let stepCount = 1 << stepBits

    private var counts = [UInt64](repeating: 0, count: (64 - stepBits) * stepCount + stepCount)
    package private(set) var count: UInt64 = 0
    package private(set) var maximumNanoseconds: UInt64 = 0
    private var sum: Double = 0

    package init() {}

    package mutating func record(nanoseconds: UInt64) {
        counts[Self.bucket(of: nanoseconds)] += 1
        count += 1
        maximumNanoseconds = max(maximumNanoseconds, nanoseconds)
        sum += Double(nanoseconds)
    }

    /// Adds the values of another histogram.
    package mutating func merge(_ other: LatencyHistogram) {
        for bucket in counts.indices { counts[bucket] += other.counts[bucket] }
        count += other.count
        maximumNanoseconds = max(maximumNanoseconds, other.maximumNanoseconds)
        sum += other.sum
    }

    /// Mean latency in nanoseconds; 0 if nothing was recorded.
    package var meanNanoseconds: Double { count == 0 ? 0 : sum / Double(count) }

    /// Returns the latency in nanoseconds that this share of the calls did not exceed; 0 if there were no calls.
    ///
    /// - Parameter share: A number from 0 to 1. For example, 0.99 returns the 99th percentile.
    package func nanoseconds(share: Double) -> UInt64 {
        guard count > 0 else { return 0 }
        let wanted = max(1, UInt64((Double(count) * share).rounded(.up)))
        var seen: UInt64 = 0
        for (bucket, count) in counts.enumerated() {
            seen += count
            if seen >= wanted { return min(Self.upperBound(of: bucket), maximumNanoseconds) }
        }
        return maximumNanoseconds
    }

    /// Returns the bucket of a latency. Small values have their own bucket. For larger ones, the highest bits determine
    /// the power of two and the bucket within it.
    private static func bucket(of nanoseconds: UInt64) -> Int {
        guard nanoseconds >= stepCount else { return Int(nanoseconds) }
        let doubling = 63 - nanoseconds.leadingZeroBitCount - stepBits
        let step = Int(truncatingIfNeeded: nanoseconds >> UInt64(doubling)) & (stepCount - 1)
        return (doubling + 1) << stepBits | step
    }

    private static func upperBound(of bucket: Int) -> UInt64 {
        guard bucket >= stepCount else { return UInt64(bucket) }
        let doubling = UInt64(bucket >> stepBits - 1)
        let step = UInt64(bucket & (stepCount - 1) | stepCount)
        return (step << doubling) | ((1 << doubling) - 1)
    }
}
