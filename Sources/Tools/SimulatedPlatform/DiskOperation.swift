package import Environment

/// The calls of a simulated disk. Each call is numbered and traced, and a fault can be injected into it.
package enum DiskOperation: UInt8, CaseIterable, Sendable {
    case open
    case makeDirectory
    case list
    case status
    case rename
    case remove
    case removeDirectory
    case syncDirectory
    case byteCount
    case read
    case write
    case allocate
    case truncate
    case sync
    case lock
    case map

    /// The kind of damage that a fault in a call can cause. Every call has exactly one category.
    package enum Category: CaseIterable, Sendable {
        /// Changes nothing, neither on disk nor in memory.
        case read
        /// Changes the contents or the length of a file.
        case write
        /// Changes directory entries.
        case entry
        /// Makes changes durable.
        case sync
        /// Changes only the state of the process: locks and mappings.
        case process
    }

    package var category: Category {
        switch self {
        case .list, .status, .byteCount, .read: .read
        case .write, .allocate, .truncate: .write
        case .open, .makeDirectory, .rename, .remove, .removeDirectory: .entry
        case .sync, .syncDirectory: .sync
        case .lock, .map: .process
        }
    }
}

/// A fault injected into one call of a simulated disk.
package enum DiskFault: Equatable, Sendable {
    /// The call fails once with this error; later calls succeed. A failed write may have written a part. After a
    /// failed sync, each unsynced change is either durable or permanently lost, even if sync is called again. Reads
    /// still return the changed data in both cases.
    case fail(DiskError.Kind)
    /// Power failure: this call and all later calls fail with `DiskError.Kind.crashed` and have no effect.
    case crash
    /// The write reports success but its bytes are lost. The file is extended as if they had been written.
    case dropWrite
    /// The write reports success but its bytes are written to another offset of the file.
    case misdirectWrite(toOffset: Int)
}

/// The latency distribution of disk calls: usually short, occasionally very long, as with shared, worn or full disks.
package struct DiskLatency: Sendable {
    /// Maximum duration of a call that does not stall, in nanoseconds.
    package var callNanoseconds: UInt64
    /// Maximum duration of a sync that does not stall, in nanoseconds.
    package var syncNanoseconds: UInt64
    /// Number of stalls per 10,000 calls.
    package var stallsPerTenThousand: UInt64
    /// Maximum duration of a stall, in nanoseconds.
    package var stallNanoseconds: UInt64
    private var entropy: SeededEntropy

    package init(
        callNanoseconds: UInt64, syncNanoseconds: UInt64, stallsPerTenThousand: UInt64, stallNanoseconds: UInt64,
        entropy: SeededEntropy
    ) {
        self.callNanoseconds = callNanoseconds
        self.syncNanoseconds = syncNanoseconds
        self.stallsPerTenThousand = stallsPerTenThousand
        self.stallNanoseconds = stallNanoseconds
        self.entropy = entropy
    }

    /// Draws the duration of a call and adds it to `sum`, in nanoseconds.
    mutating func spend(on operation: DiskOperation, _ sum: inout UInt64) {
        let draw = entropy.next()
        let most =
            if draw % 10_000 < stallsPerTenThousand {
                stallNanoseconds
            } else {
                operation.category == .sync ? syncNanoseconds : callNanoseconds
            }
        sum += (draw >> 16) % (most + 1)
    }
}
