internal import Environment
internal import MVCC
internal import Node
internal import RaftStorage
package import Watch

/// The parameters of one simulation. Each seed draws its own, so that many configurations are tested (swarm testing).
package struct SimulationSettings: Equatable, Sendable {
    /// Number of client requests.
    package var requestCount = 300
    /// Number of different keys.
    package var keyCount = 12
    /// True if clients send no ranges whose end is not after their start. Whether a user may access such a range
    /// depends on the shape of a tree in etcd (`IntervalTree`).
    var avoidsEmptyRanges = false
    package var greatestValueByteCount = 9000
    package var mix = WorkloadMix()
    /// Maximum number of pending requests.
    package var clientCount = 8
    /// Number of crashes, at random times.
    package var crashCount = 5
    /// Mean number of events between two crashes.
    package var eventsBetweenCrashes = 300
    package var snapshotEntryCount: UInt64 = 40
    package var commitChangeCount = 30
    package var commitIntervalNanoseconds: UInt64 = 100_000_000
    package var compactionBatchCount = 5
    /// Number of entries that a member applies in one time slice.
    package var sliceEntryCount: UInt64 = 1000
    /// Number of keys from which on data counts as large; 0 for the server's thresholds, which a simulation does not
    /// reach. Large data is read in jobs, is lent to responses, waits for their budget, and has an index file.
    package var largeKeyCount = 0
    package var segmentByteCount = 64_000
    /// Number of log segments that are kept although they are no longer needed.
    package var keptSegmentCount = 5
    /// Maximum number of concurrent watch streams.
    package var watchClientCount = 3
    /// Watch settings. Their limits are low, so that runs reach them.
    package var watches = SimulationSettings.tightWatches

    private static var tightWatches: WatchSettings {
        var settings = WatchSettings()
        settings.progressIntervalNanoseconds = 50_000_000
        settings.logByteCount = 20_000
        settings.maxLogByteCount = 25_000
        settings.logEventCount = 20
        settings.notedEventCount = 3
        settings.grouping.matchCount = 2
        settings.grouping.watcherCount = 2
        settings.roundCost = 4000
        settings.messageByteCount = 2000
        settings.messageRevisionCount = 5
        settings.sliceRecordCount = 10
        settings.sliceMatchCount = 10
        settings.jobSliceCount = 0
        settings.heldByteCount = 2000
        settings.heldEventCount = 5
        settings.sharedHeldByteCount = 6000
        settings.deferredRunCount = 1
        return settings
    }
    /// Percentage of requests that are defragmentations or snapshots.
    package var maintenancePercent = 0
    /// Percentage of calls that use the JSON gateway.
    package var gatewayPercent = 0

    package init() {}

    init(entropy: inout SeededEntropy) {
        requestCount = 100 + entropy.below(400)
        keyCount = 1 + entropy.below(30)
        greatestValueByteCount = 1 + entropy.below(20_000)
        mix = WorkloadMix(
            put: 10 + entropy.below(40), deleteRange: entropy.below(20), compareAndPut: entropy.below(30),
            compact: entropy.below(12), range: 5 + entropy.below(40),
            leases: entropy.below(3) == 0 ? 0 : entropy.below(40))
        clientCount = 1 + entropy.below(20)
        crashCount = entropy.below(10)
        eventsBetweenCrashes = 20 + entropy.below(600)
        snapshotEntryCount = 5 + UInt64(entropy.below(200))
        commitChangeCount = 1 + entropy.below(100)
        commitIntervalNanoseconds = UInt64(1 + entropy.below(200)) * 1_000_000
        compactionBatchCount = 1 + entropy.below(20)
        segmentByteCount = 4_000 + entropy.below(entropy.below(2) == 0 ? 20_000 : 200_000)
        keptSegmentCount = 1 + entropy.below(5)
        watchClientCount = entropy.below(6)
        watches.logEventCount = 1 + entropy.below(60)
        watches.notedEventCount = 1 + entropy.below(6)
        watches.messageRevisionCount = 1 + entropy.below(8)
        watches.sliceRecordCount = 1 + entropy.below(40)
        watches.heldEventCount = 1 + entropy.below(10)
        maintenancePercent = entropy.below(8)
        mix.transaction = entropy.below(3) == 0 ? 0 : 1 + entropy.below(25)
        if entropy.below(4) == 0 { largeKeyCount = 1 + entropy.below(5) }
        if entropy.below(4) == 0 { gatewayPercent = 1 + entropy.below(50) }
        if entropy.below(2) == 0 { sliceEntryCount = UInt64(1 + entropy.below(4)) }
    }

    func nodeSettings() -> NodeSettings {
        var settings = NodeSettings(dataDirectory: "/data")
        settings.snapshotEntryCount = snapshotEntryCount
        settings.commitChangeCount = commitChangeCount
        settings.commitIntervalNanoseconds = commitIntervalNanoseconds
        settings.compactionBatchCount = compactionBatchCount
        settings.logSettings.segmentByteCount = segmentByteCount
        settings.maxWALCount = keptSegmentCount
        settings.watches = watches
        settings.applySliceNanoseconds = sliceEntryCount * SimulatedMember.entryNanoseconds
        guard largeKeyCount > 0 else { return settings }
        settings.rangeSlice.keyCount = largeKeyCount
        settings.rangeSlice.byteCount = 200 * largeKeyCount
        settings.jobSliceCount = largeKeyCount
        settings.compactionSliceCount = largeKeyCount
        settings.indexFileRecordCount = largeKeyCount
        settings.indexFileIntervalNanoseconds = 3 * commitIntervalNanoseconds
        settings.responses.lendingByteCount = 30
        settings.responses.minByteCount = 200
        settings.responses.pacedByteCount = 1000
        settings.watches.jobSliceCount = 3
        settings.snapshotByteCount = 4 * segmentByteCount
        return settings
    }
}
