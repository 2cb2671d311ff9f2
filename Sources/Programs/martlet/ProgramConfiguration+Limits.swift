internal import ClientAPI
internal import Edge
internal import GRPCCore
internal import HTTP2Filter
internal import Node
internal import Platform
internal import Primitives
internal import Server
internal import Watch

extension ProgramConfiguration {
    /// Reads the timers of Raft, the lease checkpoints and the corruption checks.
    mutating func readTimers(_ flags: FlagSet) throws(ConfigurationError) {
        let heartbeat = flags.unsigned("heartbeat-interval")
        let election = flags.unsigned("election-timeout")
        func milliseconds(_ value: UInt64) -> String { "\(value)ms" }
        guard heartbeat > 0 else {
            throw ConfigurationError("--heartbeat-interval must be >0 (set to \(milliseconds(heartbeat)))")
        }
        guard election > 0 else {
            throw ConfigurationError("--election-timeout must be >0 (set to \(milliseconds(election)))")
        }
        guard heartbeat <= election / 5 else {
            throw ConfigurationError(
                "--election-timeout[\(milliseconds(election))] should be at least as 5 times as "
                    + "--heartbeat-interval[\(milliseconds(heartbeat))]")
        }
        guard election <= 50_000 else {
            throw ConfigurationError(
                "--election-timeout[\(milliseconds(election))] is too long, and should be set less than 50000ms")
        }
        server.node.heartbeatIntervalNanoseconds = heartbeat * 1_000_000
        server.node.electionTimeoutNanoseconds = election * 1_000_000
        server.node.requestTimeoutNanoseconds = 5_000_000_000 + 2 * server.node.electionTimeoutNanoseconds
        server.node.advancesFirstElection = flags.boolean("initial-election-tick-advance")
        server.node.checkpointsLeases = server.features.isEnabled(.leaseCheckpoint)
        server.node.persistsLeaseCheckpoints = server.features.isEnabled(.leaseCheckpointPersist)
        server.node.checksCorruptionAtStart = server.features.isEnabled(.initialCorruptCheck)
        server.node.checksCompactionHashes = server.features.isEnabled(.compactHashCheck)
        server.node.corruptionCheckIntervalNanoseconds = UInt64(max(0, flags.nanoseconds("corrupt-check-time")))
        server.node.compactionHashCheckIntervalNanoseconds = UInt64(
            max(1, flags.nanoseconds("compact-hash-check-time")))
    }

    /// Checks combinations of flags in etcd's order (etcd v3.6 `Config.Validate`).
    func check(_ flags: FlagSet) throws(ConfigurationError) {
        let state = flags.text("initial-cluster-state")
        let hasMembers =
            flags.isSetByFile("initial-cluster")
            ? flags.differsFromDefault("initial-cluster") : flags.isSet("initial-cluster")
        let bootstrap = ((hasMembers ? ["initial-cluster"] : []) + ["discovery", "discovery-srv"]).filter {
            !flags.text($0).isEmpty
        }
        let hasEndpoints = !flags.words("discovery-endpoints").isEmpty
        if bootstrap.count + (hasEndpoints ? 1 : 0) > 1 {
            throw ConfigurationError(
                "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", \"discovery\", "
                    + "\"discovery-endpoints\" or \"discovery-srv\"")
        }
        if flags.text("discovery-token").isEmpty == hasEndpoints {
            throw ConfigurationError("both --discovery-token and --discovery-endpoints must be set")
        }
        if flags.words("discovery-endpoints").contains(where: { $0.trimmingSpaces().isEmpty }) {
            throw ConfigurationError("--discovery-endpoints must not contain empty endpoints")
        }
        // If a file sets the URLs to listen on, etcd keeps the default of the URLs to advertise.
        if flags.isSet("listen-client-urls"), !flags.isSetByFile("listen-client-urls"),
            !flags.isSet("advertise-client-urls")
        {
            throw ConfigurationError(
                "--advertise-client-urls is required when --listen-client-urls is set explicitly")
        }
        switch flags.text("auto-compaction-mode") {
        case "periodic", "revision": break
        // etcd 3.5 accepts this with a number as the retention, and does not compact.
        case "" where UInt64(flags.text("auto-compaction-retention")) != nil: break
        case "": throw ConfigurationError("undefined auto-compaction-mode")
        case let mode: throw ConfigurationError("unknown auto-compaction-mode \(GoText.quoted(mode))")
        }
        if server.features.isEnabled(.leaseCheckpointPersist), !server.features.isEnabled(.leaseCheckpoint) {
            throw ConfigurationError(
                "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint")
        }
        let hashTime = flags.nanoseconds("compact-hash-check-time")
        guard hashTime > 0 else {
            throw ConfigurationError("--compact-hash-check-time must be >0 (set to \(GoText.duration(hashTime)))")
        }
        assertAlways(["new", "existing"].contains(state), "the flag accepts only these values")
    }

    mutating func readLimits(_ flags: FlagSet) throws(ConfigurationError) {
        // In etcd, 0 means the default, except for numbers of files, where it means unlimited.
        func positive(_ flag: String, _ use: (Int) -> Void) {
            let value = Int(clamping: flags.integer(flag))
            if value > 0 { use(value) }
        }
        if case let count = flags.unsigned("snapshot-count"), count > 0 { server.node.snapshotEntryCount = count }
        if case let count = flags.unsigned("snapshot-catchup-entries"), count > 0 {
            server.node.snapshotCatchUpEntryCount = count
        }
        server.node.maxWALCount = Self.fileCount(flags.unsigned("max-wals"))
        server.node.maxSnapshotCount = Self.fileCount(flags.unsigned("max-snapshots"))
        if case let mode = flags.text("auto-compaction-mode"), !mode.isEmpty {
            server.node.autoCompactionMode = mode == "periodic" ? .periodic : .revision
            server.node.autoCompactionRetention = try Self.retention(
                flags.text("auto-compaction-retention"), isPeriodic: mode == "periodic")
        }
        positive("backend-batch-limit") { server.node.commitChangeCount = $0 }
        let threshold = flags.unsigned("bootstrap-defrag-threshold-megabytes").multipliedReportingOverflow(by: 1 << 20)
        server.node.bootstrapDefragmentationByteCount =
            threshold.overflow ? .max : Int(clamping: threshold.partialValue)
        positive("compaction-batch-limit") { server.node.compactionBatchCount = $0 }
        server.node.downgradeCheckNanoseconds = UInt64(max(0, flags.nanoseconds("downgrade-check-time")))
        // Like etcd, use the default instead of an invalid cost.
        if case let cost = flags.unsigned("bcrypt-cost"), (4...31).contains(cost) {
            server.node.passwordCost = Int(cost)
        }
        let tokenLifetime = flags.unsigned("auth-token-ttl").multipliedReportingOverflow(by: 1_000_000_000)
        if flags.unsigned("auth-token-ttl") > 0 {
            server.node.tokenLifetimeNanoseconds = tokenLifetime.overflow ? .max : tokenLifetime.partialValue
        }
        server.node.forcesNewCluster = flags.boolean("force-new-cluster")
        server.node.etcdVersion = ["3.6": .presented, "3.7": .presented37][flags.text("etcd-version")]
        server.node.isReconfigurationStrict = flags.boolean("strict-reconfig-check")
        server.node.maxLearnerCount = Int(clamping: max(0, flags.integer("max-learners")))
        server.services.maxTxnOperationCount = Int(clamping: flags.unsigned("max-txn-ops"))
        readRequestSize(flags)
        server.servesGateway = flags.boolean("enable-grpc-gateway")
        let memoryByteCount = SystemMemory.byteCount()
        server.node.limit(toMemoryByteCount: memoryByteCount)
        server.grpc.maxRequestByteCount = memoryByteCount / 4
        server.grpc.ceiling = MemoryCeiling(memoryByteCount: memoryByteCount)
        server.acceptor.maxHandshakeByteCount = min(server.acceptor.maxHandshakeByteCount, memoryByteCount / 8)
        server.grpc.http2.maxConcurrentStreams = UInt32(clamping: flags.unsigned("max-concurrent-streams"))
        func duration(_ flag: String, _ use: (UInt64) -> Void) {
            if case let time = flags.nanoseconds(flag), time > 0 { use(UInt64(time)) }
        }
        duration("backend-batch-interval") { server.node.commitIntervalNanoseconds = $0 }
        duration("watch-progress-notify-interval") {
            // etcd's minimum (etcd v3.6 `server/etcdserver/api/v3rpc/watch.go`).
            server.node.watches.progressIntervalNanoseconds = max($0, 100_000_000)
        }
        duration("compaction-sleep-interval") { server.node.compactionPauseNanoseconds = $0 }
        server.quotaByteCount = flags.integer("quota-backend-bytes")
        // If the flag is 0, grpc-go's default applies: five minutes.
        server.grpc.http2.keepaliveMinNanoseconds = 300_000_000_000
        duration("grpc-keepalive-min-time") { server.grpc.http2.keepaliveMinNanoseconds = $0 }
        if flags.nanoseconds("grpc-keepalive-interval") > 0, flags.nanoseconds("grpc-keepalive-timeout") > 0 {
            // grpc-go's minimum is one second.
            duration("grpc-keepalive-interval") {
                server.grpc.http2.keepaliveIntervalNanoseconds = max($0, 1_000_000_000)
            }
            duration("grpc-keepalive-timeout") { server.grpc.http2.keepaliveTimeoutNanoseconds = $0 }
        }
        // As in etcd, values that are not positive cause a warning for each entry.
        server.applyWarningNanoseconds = UInt64(clamping: flags.nanoseconds("warning-apply-duration"))
        server.requestWarningNanoseconds = UInt64(clamping: flags.nanoseconds("warning-unary-request-duration"))
        if server.requestWarningNanoseconds == 0 { server.requestWarningNanoseconds = 300_000_000 }
    }

    private mutating func readRequestSize(_ flags: FlagSet) {
        // A gRPC message cannot exceed this size, so higher limits have the same effect.
        let byteCount = Int(min(flags.unsigned("max-request-bytes"), UInt64(Int32.max)))
        server.node.maxRequestByteCount = byteCount
        server.grpc.http2.maxMessageByteCount = byteCount + Limits.gRPCOverheadByteCount
        if byteCount > 10 << 20 {
            notes.append(
                Note(
                    "exceeded recommended request limit",
                    [
                        "max-request-bytes": "\(byteCount)", "recommended-request-bytes": "\(10 << 20)",
                    ]))
        }
    }

    /// Parses the retention of automatic compaction, in nanoseconds or revisions. A bare number means hours or
    /// revisions, depending on the mode. Other values are durations (etcd v3.6 `server/embed/etcd.go`,
    /// `parseCompactionRetention`).
    static func retention(_ text: String, isPeriodic: Bool) throws(ConfigurationError) -> Int64 {
        if text.isEmpty { return 0 }
        if let number = Int64(text), number >= 0 {
            let (hours, overflows) = number.multipliedReportingOverflow(by: 3_600_000_000_000)
            return isPeriodic ? (overflows ? .max : hours) : number
        }
        guard let time = GoText.nanoseconds(text) else {
            throw ConfigurationError("error parsing CompactionRetention: time: invalid duration \(GoText.quoted(text))")
        }
        return time
    }

    private static func fileCount(_ value: UInt64) -> Int { value == 0 ? .max : Int(clamping: value) }
}
