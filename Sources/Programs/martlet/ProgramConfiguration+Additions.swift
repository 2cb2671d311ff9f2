internal import ClientAPI
internal import Node
internal import Platform
internal import Server

/// The flags in `FlagTable.additions`.
extension ProgramConfiguration {
    mutating func readAdditions(_ flags: FlagSet) throws(ConfigurationError) {
        func number(_ flag: String, max limit: Int = .max) throws(ConfigurationError) -> Int {
            guard flags.unsigned(flag) <= limit else { throw ConfigurationError("--\(flag) must not exceed \(limit)") }
            return Int(flags.unsigned(flag))
        }
        let frontEndCount = try number("grpc-front-ends", max: 64)
        server.frontEndCount = max(1, frontEndCount)
        let capacity = try number("overload-capacity-bytes")
        server.services.capacityByteCount = capacity > 0 ? capacity : .max
        server.prefixMetricsDepth = UInt32(try number("prefix-metrics-depth", max: 16))
        server.node.space.countsUsedSpace = flags.boolean("quota-counts-used-space")
        server.node.space.reservePercent = try number("quota-reserve-percent", max: 50)
        server.node.space.retainedRevisionCount = Int64(try number("quota-compaction-retention"))
        server.node.space.defragmentationPercent = try number("auto-defrag-free-percent", max: 99)
        server.node.space.disarmsAlarm = flags.boolean("auto-disarm-nospace")
        server.node.backups = try Self.backups(flags)
    }

    private static func backups(_ flags: FlagSet) throws(ConfigurationError) -> BackupSettings? {
        func nanoseconds(_ flag: String, min limit: Int64) throws(ConfigurationError) -> Int64 {
            guard flags.nanoseconds(flag) >= limit else {
                throw ConfigurationError("--\(flag) must be at least \(GoText.duration(limit))")
            }
            return flags.nanoseconds(flag)
        }
        guard !flags.text("backup-dir").isEmpty else {
            guard flags.text("backup-command").isEmpty else {
                throw ConfigurationError("--backup-command requires --backup-dir")
            }
            return nil
        }
        let second: Int64 = 1_000_000_000
        var settings = BackupSettings(directory: flags.text("backup-dir").absolutePath)
        settings.command = flags.text("backup-command")
        settings.intervalNanoseconds = UInt64(try nanoseconds("backup-interval", min: second / 10))
        settings.snapshotIntervalSeconds = try nanoseconds("backup-snapshot-interval", min: second) / second
        settings.retentionSeconds = try nanoseconds("backup-retention", min: second) / second
        return settings
    }
}
