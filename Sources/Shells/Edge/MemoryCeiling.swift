internal import Platform

/// Lowers a budget for the input of clients while the heap grows towards the memory limit of the process.
///
/// A budget counts only allocated memory. A client can leave gaps that are too small for its next allocations and for
/// the system, so that the heap grows to a multiple of the budget. No allocator prevents this (Robson, 1974).
///
/// ```
///   budget ─────────────────╮
///                            ╲
///   a 16th                    ╰─────────
///          0               3/4  7/8     1    resident size / memory limit
/// ```
package struct MemoryCeiling: Sendable {
    /// Least time in nanoseconds between two measurements, in which clients can add a few megabytes. Changes of the
    /// budget's use cannot replace it, because a client can free as much as it allocates.
    private static let leastIntervalNanoseconds = 5_000_000
    /// The fastest growth of the heap, in bytes per nanosecond. Far below the ceiling, it permits longer intervals.
    private static let maxGrowthRate = 4
    /// The budget divided by its lowest limit.
    private static let maxDivisor = 16

    private let memoryByteCount: Int
    private let residentByteCount: @Sendable () -> Int
    /// The earliest time of the next measurement, in nanoseconds.
    private var nextMeasurement: UInt64 = 0
    /// The share of a budget that the latest measurement permits, from 0 to 1.
    private var share = 1.0

    /// - Parameters:
    ///   - memoryByteCount: The memory limit of the process in bytes.
    ///   - residentByteCount: Measures the resident memory without files.
    package init(memoryByteCount: Int, residentByteCount: @escaping @Sendable () -> Int = { ownResidentByteCount }) {
        self.memoryByteCount = memoryByteCount
        self.residentByteCount = residentByteCount
    }

    /// A ceiling that never lowers its budget.
    package static let unlimited = MemoryCeiling(memoryByteCount: .max)

    package static var ownResidentByteCount: Int { ProcessStatistics.heapByteCounts.used }

    /// Returns the time in nanoseconds at which `limit` must be called even without an allocation, because the heap
    /// also grows through other budgets; nil if the use is below the lowest limit.
    package func deadline(budgetByteCount: Int, usedByteCount: Int) -> UInt64? {
        usedByteCount > budgetByteCount / Self.maxDivisor ? nextMeasurement : nil
    }

    /// Returns the number of bytes that the clients may keep at this moment. Call it after each of their allocations.
    ///
    /// - Parameter now: Nanoseconds on the monotonic clock.
    package mutating func limit(budgetByteCount: Int, usedByteCount: Int, now: UInt64) -> Int {
        guard let deadline = deadline(budgetByteCount: budgetByteCount, usedByteCount: usedByteCount), now >= deadline
        else { return budgetByteCount }
        measure(now: now)
        return latestLimit(of: budgetByteCount)
    }

    /// Measures the heap, unless the latest measurement is recent.
    mutating func measure(now: UInt64) {
        guard now >= nextMeasurement else { return }
        let (resident, eighth) = (residentByteCount(), memoryByteCount / 8)
        nextMeasurement = now + UInt64(max(Self.leastIntervalNanoseconds, (6 * eighth - resident) / Self.maxGrowthRate))
        share = min(1, max(0, Double(7 * eighth - resident) / Double(max(1, eighth))))
    }

    /// Returns the part of a budget, in any unit, that the latest measurement permits.
    package func latestLimit(of budget: Int) -> Int {
        share == 1 ? budget : max(budget / Self.maxDivisor, Int(share * Double(budget)))
    }
}
