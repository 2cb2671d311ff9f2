package import Backups
internal import EtcdMessages
internal import Store

/// Adds entries or a snapshot to the backups. A failure does not affect the member.
package struct BackupJob: Sendable {
    /// The progress of a job, which can fail after it has saved its state.
    package struct Outcome: Sendable {
        /// Unix time in seconds of the snapshot of the series that contains the job's state; nil if that state was not
        /// saved.
        var snapshotUnixSeconds: Int64?
        /// Nil, although the state was not saved, if a snapshot is needed.
        var problem: String?
    }

    let entries: [ArchivedEntry]
    /// The state after the entries, which is also that of the snapshot.
    let manifest: BackupManifest
    let snapshot: StoreSnapshot?
    let retentionSeconds: Int64

    package func run(_ writer: BackupWriter) -> JobResult {
        var outcome = Outcome()
        do {
            // This comes first, because the disk may be full.
            try writer.removeSeries(before: manifest.unixNanoseconds / 1_000_000_000 - retentionSeconds)
            let isContinued = try writer.append(entries, manifest)
            if let snapshot { try writer.start(snapshot, manifest) }
            if isContinued || snapshot != nil {
                outcome.snapshotUnixSeconds = writer.snapshotUnixSeconds
                try writer.deliver()
            }
        } catch {
            outcome.problem = "\(error)"
        }
        return .backedUp(self, outcome)
    }
}
