internal import Server

extension FlagTable {
    /// Flags of the features that etcd does not have.
    static let additions = additionalFlags.map { $0.from(.martlet) }

    private static let additionalFlags: [Flag] = [
        Flag(
            "etcd-version", .choice(["auto", "3.6", "3.7"]), "auto",
            "The etcd version that the member presents to clients and peers. By default, the version of the data or of the "
                + "cluster to join, otherwise 3.6."),
        Flag(
            "grpc-front-ends", .integer(.uint), "1",
            "Number of threads that serve gRPC connections. More than one need more CPU time per call."),
        Flag("backup-dir", .text, "", "Directory for continuous backups of this member."),
        Flag(
            "backup-command", .text, "",
            "Program that receives the path and the relative name of each new file in --backup-dir."),
        Flag("backup-interval", .duration, "10s", "Time between two backups of the latest writes."),
        Flag("backup-snapshot-interval", .duration, "6h", "Time between two backups of the whole database."),
        Flag("backup-retention", .duration, "48h", "Age of the oldest state that can be restored."),
        Flag("quota-counts-used-space", .boolean, "false", "Do not count free pages towards the quota."),
        Flag(
            "quota-reserve-percent", .integer(.uint), "0",
            "Part of the quota that only leases and writes of up to 1 KiB may use."),
        Flag(
            "quota-compaction-retention", .integer(.uint), "0",
            "Near the quota, compact all but this number of revisions. 0 is never."),
        Flag(
            "auto-defrag-free-percent", .integer(.uint), "0",
            "Defragment when this part of the database is free. 0 is never."),
        Flag(
            "auto-disarm-nospace", .boolean, "false", "Clear this member's NOSPACE alarm when space is available again."
        ),
        Flag(
            "prefix-metrics-depth", .integer(.uint), "0",
            "Export metrics of the 50 largest prefixes with this number of parts."),
        Flag("listen-console-urls", .urls, "", "URLs that serve the read-only web console."),
        Flag(
            "overload-capacity-bytes", .integer(.uint), "268435456",
            "Estimated size of the lists in progress above which further ones wait. 0 is unlimited."),
        Flag(
            "audit-log", .text, "",
            "File for the audit log: who sent which request, and its result."
        ),
        Flag(
            "audit-log-max-size", .integer(.uint), "100", "Size in MB at which the audit log is rotated (0 is never)."),
        Flag(
            "audit-log-max-backups", .integer(.uint), "0",
            "Maximum number of rotated audit logs to keep (0 is unlimited)."
        ),
        Flag(
            "audit-log-failure", .choice(["ignore", "reject"]), "ignore",
            "What to do while the audit log cannot be written: ignore loses records, reject rejects requests."),
    ]
}
