internal import Environment
internal import SimulatedPlatform

/// The simulation of a complete cluster, for `martlet-sim`.
package enum ClusterRun: SeededRun {
    package static func run(
        seed: UInt64, settings: ClusterSettings, traceOutput: TraceOutput
    ) throws(SimulationFailure) -> RunOutcome {
        let isTraced = if case .nothing = traceOutput { false } else { true }
        let simulation = ClusterSimulation(seed: seed, settings: settings, isTraced: isTraced)
        simulation.setTraceOutput(traceOutput)
        let outcome: ClusterSimulation.Outcome
        do throws(SimulationFailure) {
            outcome = try simulation.run()
        } catch {
            var failure = error
            if isTraced { failure.recordedHistory = simulation.recordedHistory.recorded }
            throw failure
        }
        // Time is counted minute by minute, without the final phase in which all faults are repaired.
        return RunOutcome(
            traceHash: outcome.traceHash, virtualNanoseconds: outcome.virtualNanoseconds,
            busyNanoseconds: outcome.countedNanoseconds, leastNanoseconds: 0, operationCount: outcome.requestCount,
            faultCounts: outcome.faultCounts,
            counts: [
                "acknowledged writes": outcome.acknowledgedWriteCount, "reads": outcome.readCount,
                "requests without an answer": outcome.unknownCount, "events watched": outcome.watchEventCount,
                "leases expired": outcome.expiryCount, "locks acquired": outcome.acquisitionCount,
                "users and roles changed": outcome.userChangeCount, "tokens created": outcome.tokenCount,
                "requests denied": outcome.denialCount, "requests limited": outcome.limitedCount,
                "elections": outcome.electionCount,
                "snapshots sent": outcome.installationCount, "packets": outcome.deliveredPacketCount,
                "alarms taken back": outcome.alarmCount, "states compared": outcome.comparisonCount,
                "cores at rest": outcome.coreCount, "shutdowns completed": outcome.shutdownCount,
                "bootstraps completed": outcome.bootstrapCount,
            ])
    }
}

extension ClusterSettings: DrawnSettings {
    package init(seed: UInt64) {
        var entropy = SeededEntropy(seed: seed)
        // Draws the settings in the same way as `ClusterSimulation.init(seed:)`.
        var settingsEntropy = entropy.split()
        self.init(entropy: &settingsEntropy)
    }

    package static var fields: [SettingField<Self>] { sizeFields + faultFields + workloadFields + numberFields }

    private static var sizeFields: [SettingField<Self>] {
        [
            .init("requests", \.requestCount, smallest: 1),
            .init("duration-nanoseconds", \.durationNanoseconds, smallest: 3_000_000_000),
            .init("members", \.memberCount, smallest: 1),
            .init("clients", \.clientCount, smallest: 1),
            .init("watches", \.member.watchClientCount, smallest: 0),
            .init("locks", \.lockCallCount, smallest: 0),
            .init("user-requests", \.userRequestCount, smallest: 0),
            .init("signed-tokens", \.signsTokens, smallest: 0),
            .init("maintenance", \.maintenancePerTenThousand, smallest: 0),
            .init("flood", \.floodCount, smallest: 0),
            .init("hashes", \.hashPerTenThousand, smallest: 0),
            .init("core-first", \.repairsCoreFirst, smallest: 0),
        ]
    }

    private static var faultFields: [SettingField<Self>] {
        [
            .init("faults.crash", \.faults.crash, smallest: 0),
            .init("faults.crash-all", \.faults.crashAll, smallest: 0),
            .init("faults.partition", \.faults.partition, smallest: 0),
            .init("faults.isolate-leader", \.faults.isolateLeader, smallest: 0),
            .init("faults.cut-one-way", \.faults.cutOneWay, smallest: 0),
            .init("faults.clog", \.faults.clog, smallest: 0),
            .init("faults.pause", \.faults.pause, smallest: 0),
            .init("faults.slow-disk", \.faults.slowDisk, smallest: 0),
            .init("faults.sync-error", \.faults.syncError, smallest: 0),
            .init("faults.move-leader", \.faults.moveLeader, smallest: 0),
            .init("faults.change-members", \.faults.changeMembers, smallest: 0),
            .init("faults.jump-clock", \.faults.jumpClock, smallest: 0),
            .init("faults.ring", \.faults.ring, smallest: 0),
            .init("faults.swizzle", \.faults.swizzle, smallest: 0),
            .init("faults.break-streams", \.faults.breakStreams, smallest: 0),
            .init("faults.change-clock-rate", \.faults.changeClockRate, smallest: 0),
            .init("faults.shutdown", \.faults.shutdown, smallest: 0),
            .init("faults.hung-disk", \.faults.hungDisk, smallest: 0),
            .init("faults.lost-data", \.faults.lostData, smallest: 0),
            .init("registry", \.usesRegistry, smallest: 0),
            .init("disks.error", \.disks.error, smallest: 0),
            .init("disks.full", \.disks.full, smallest: 0),
            .init("disks.lost-write", \.disks.lostWrite, smallest: 0),
            .init("disks.damage", \.disks.damage, smallest: 0),
            .init("disks.only-lost-stores", \.disks.losesOnlyStores, smallest: 0),
            .init("disks.stalls", \.disks.stallsPerTenThousand, smallest: 0),
            .init("disks.spoiled-value", \.disks.endsWithSpoiledValue, smallest: 0),
            .init("disks.damaged-snapshots", \.disks.damagedSnapshotPercent, smallest: 0),
            .init("disks.ruin", \.disks.endsWithCorruption, smallest: 0),
            .init("installation-trouble", \.installationFaultPercent, smallest: 0),
            .init("term-trouble", \.termFaultPercent, smallest: 0),
            .init("late-seconds", \.lateSeconds, smallest: 0),
            .init("loss", \.network.lossPerTenThousand, smallest: 0),
            .init("duplication", \.network.duplicationPerTenThousand, smallest: 0),
            .init("drift", \.clockDriftThousandths, smallest: 0),
        ]
    }

    private static var workloadFields: [SettingField<Self>] {
        [
            .init("leases", \.member.mix.leases, smallest: 0),
            .init("compactions", \.member.mix.compact, smallest: 0),
            .init("deletes", \.member.mix.deleteRange, smallest: 0),
            .init("transactions", \.member.mix.transaction, smallest: 0),
            .init("retries", \.retryPercent, smallest: 0),
            .init("cancellations", \.cancelPercent, smallest: 0),
            .init("compares", \.member.mix.compareAndPut, smallest: 0),
            .init("ranges", \.member.mix.range, smallest: 0),
            .init("puts", \.member.mix.put, smallest: 1),
            .init("keys", \.member.keyCount, smallest: 1),
            .init("value-bytes", \.member.greatestValueByteCount, smallest: 1),
        ]
    }

    /// Settings that do not determine the size of a run.
    private static var numberFields: [SettingField<Self>] {
        [
            .init("think-nanoseconds", \.thinkNanoseconds),
            .init("watch-nanoseconds", \.watchNanoseconds),
            .init("patience-nanoseconds", \.patienceNanoseconds),
            .init("fault-interval-nanoseconds", \.faultIntervalNanoseconds),
            .init("fault-nanoseconds", \.faultNanoseconds),
            .init("rest-nanoseconds", \.stabilityNanoseconds),
            .init("delay-nanoseconds", \.network.greatestDelayNanoseconds),
            .init("byte-nanoseconds", \.network.nanosecondsPerByte),
            .init("sync-nanoseconds", \.syncNanoseconds),
            .init("stall-nanoseconds", \.disks.stallNanoseconds),
            .init("hash-check-nanoseconds", \.disks.hashCheckNanoseconds),
            .init("heartbeat-nanoseconds", \.heartbeatNanoseconds),
            .init("election-nanoseconds", \.electionNanoseconds),
            .init("catch-up-entries", \.catchUpEntryCount),
            .init("catch-up-bytes", \.catchUpByteCount),
            .init("snapshot-entries", \.member.snapshotEntryCount),
            .init("commit-changes", \.member.commitChangeCount),
            .init("commit-nanoseconds", \.member.commitIntervalNanoseconds),
            .init("large-keys", \.member.largeKeyCount),
            .init("gateway-percent", \.member.gatewayPercent, smallest: 0),
            .init("capacity-bytes", \.capacityByteCount),
            .init("front-ends", \.frontEndCount),
            .init("slice-entries", \.member.sliceEntryCount),
            .init("compaction-batch", \.member.compactionBatchCount),
            .init("segment-bytes", \.member.segmentByteCount),
            .init("clock-offset-seconds", \.clockOffsetSeconds, smallest: 0),
            .init("learners", \.maxLearnerCount),
            .init("change-bias", \.changeBias),
            .init("commit-bytes", \.commitByteCount),
            .init("pending-log-bytes", \.pendingLogByteCount),
            .init("quota-bytes", \.quotaByteCount),
            .init("space-retention", \.spaceRetention),
            .init("lease-checkpoint-nanoseconds", \.leaseCheckpointNanoseconds),
            .init("installer-nanoseconds", \.installerNanoseconds),
            .init("auto-compaction-revisions", \.autoCompactionRevisions),
            .init("kept-segments", \.member.keptSegmentCount),
        ]
    }
}
