/// A histogram. Only one thread may use it.
package struct Histogram: Sendable {
    let buckets: HistogramBuckets
    /// Number of values in each bucket, not cumulative. The last element counts the values above all bounds.
    private(set) var counts: [UInt64]
    package private(set) var sum = 0.0

    package init(_ buckets: HistogramBuckets) {
        self.buckets = buckets
        counts = Array(repeating: 0, count: buckets.upperBounds.count + 1)
    }

    /// Creates a histogram from existing counters.
    ///
    /// - Parameters:
    ///   - counts: Number of values in each bucket, not cumulative. The last element counts the values above all
    ///     bounds. Missing elements are 0.
    package init(_ buckets: HistogramBuckets, counts: [UInt64], sum: Double) {
        self.init(buckets)
        for bucket in self.counts.indices where bucket < counts.count { self.counts[bucket] = counts[bucket] }
        self.sum = sum
    }

    package var count: UInt64 { counts.reduce(0, &+) }

    /// Adds a value in the unit of the bounds. A value equal to a bound belongs to the bucket below it.
    package mutating func observe(_ value: Double) {
        var bucket = 0
        // Searches linearly from the lowest bucket, because nearly all durations are in the first ones.
        while bucket < buckets.upperBounds.count, value > buckets.upperBounds[bucket] { bucket += 1 }
        counts[bucket] &+= 1
        sum += value
    }

    /// Adds the values of a histogram with the same buckets.
    package mutating func merge(_ other: Histogram) {
        counts = zip(counts, other.counts).map(&+)
        sum += other.sum
    }

    /// Adds a duration to a histogram in seconds.
    package mutating func observe(nanoseconds: UInt64) {
        observe(Double(nanoseconds) / 1e9)
    }

    /// Adds a duration to a histogram in milliseconds. The duration is rounded down to whole milliseconds, as in etcd.
    package mutating func observe(wholeMillisecondsOf nanoseconds: UInt64) {
        observe(Double(nanoseconds / 1_000_000))
    }
}

/// The upper bounds of a histogram's buckets, in ascending order. Values above all bounds have an additional bucket.
package struct HistogramBuckets: Sendable {
    let upperBounds: [Double]
    /// The bounds as written in the exposition format.
    let names: [String]

    package init(_ upperBounds: [Double]) {
        self.upperBounds = upperBounds
        names = upperBounds.map(GoNumber.text)
    }

    /// Creates `count` buckets. The first one has the upper bound `start`, and each bound is `factor` times the
    /// previous one (client_golang's `ExponentialBuckets`).
    package static func exponential(start: Double, factor: Double, count: Int) -> HistogramBuckets {
        var bounds: [Double] = []
        var bound = start
        for _ in 0..<count {
            bounds.append(bound)
            bound *= factor
        }
        return HistogramBuckets(bounds)
    }

    /// The default buckets of client_golang (`DefBuckets`).
    package static let standard = HistogramBuckets([0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10])
}
