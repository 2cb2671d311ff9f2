internal import Environment

/// Disk faults of a cluster simulation. By default there are none; a seed can enable them.
package struct DiskFaultSettings: Equatable, Sendable {
    /// Frequency of calls that fail with EIO, relative to the sum of all fault frequencies (`FaultMix`).
    package var error = 0
    /// Relative frequency of periods without free disk space.
    package var full = 0
    /// Relative frequency of writes to the backend file that report success but are lost.
    package var lostWrite = 0
    /// Relative frequency of power failures after which the machine starts with a damaged disk (`DiskDamage`).
    package var damage = 0
    /// 1 if the only kind of damage is the loss of the backend file; otherwise 0. Seeds never set it.
    package var losesOnlyStores = 0
    /// Number of stalls per 10,000 disk calls. If it is 0, disk calls take no time.
    package var stallsPerTenThousand = 0
    /// Maximum duration of a stall, in nanoseconds.
    package var stallNanoseconds: UInt64 = 0
    /// Interval between two comparisons of the members' hashes by the leader, in nanoseconds; 0 to disable them.
    package var hashCheckNanoseconds: UInt64 = 0
    /// 1 if a value of one member is changed at the end of the run, which the comparison of hashes must detect;
    /// otherwise 0.
    package var endsWithSpoiledValue = 0
    /// Probability, in percent, that a snapshot file sent by the leader is damaged (`SnapshotDamage`).
    package var damagedSnapshotPercent = 0
    /// 1 if, at the end of the run, the disk of a voter without which there is no quorum is damaged
    /// (`ClusterSimulation.corruptIndispensableDisk`); otherwise 0.
    package var endsWithCorruption = 0

    package init() {}

    init(entropy: inout SeededEntropy) {
        error = entropy.below(2) * 3
        full = entropy.below(2) * 2
        lostWrite = entropy.below(2) * 2
        damage = entropy.below(2) * 5
        if entropy.below(3) == 0 {
            stallsPerTenThousand = 1 + entropy.below(20)
            stallNanoseconds = UInt64(1 + entropy.below(2000)) * 1_000_000
        }
        if entropy.below(3) == 0 { hashCheckNanoseconds = UInt64(2 + entropy.below(20)) * 1_000_000_000 }
        endsWithSpoiledValue = entropy.below(8) == 0 ? 1 : 0
    }

    /// Draws the settings that were added later. They are drawn last so that existing seeds change little.
    mutating func drawMore(_ entropy: inout SeededEntropy) {
        damagedSnapshotPercent = [0, 5, 30][entropy.below(3)]
        endsWithCorruption = entropy.below(2)
    }

    var sum: Int { error + full + lostWrite + damage }
}
