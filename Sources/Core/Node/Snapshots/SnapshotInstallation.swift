internal import Primitives
internal import RaftStorage

/// Writes an accepted snapshot from the leader to disk. The log thread executes these steps before and after the batch
/// with the state that commits the snapshot.
///
/// ```
///   received file    X.snap.db           .snap    record of X    batch: commit >= X       db
///     synced ──────── renamed ────────── saved ──── synced ──────── synced ──────── renamed ──> segments released
///                                                 '- valid only -'
///                                                   with this
/// ```
/// `InterruptedInstallation` handles an interruption between these steps at the next start.
struct SnapshotInstallation: Sendable {
    let record: SnapshotRecord
    /// Path of the received file.
    let path: String

    /// Index of the last entry in the file.
    var index: LogIndex { record.contents.index }

    /// Executes the steps before the batch.
    func writeRecord(to writer: WALWriter) throws(NodeError) {
        try record.renameDatabase(path)
        try record.saveFile(record.contents.raftSnapshot)
        try record.write(to: writer)
    }

    /// Executes the steps after the batch.
    func replaceStoreFile(_ writer: WALWriter) throws(NodeError) {
        try record.replaceDatabase(receivedAs: path)
        try record.removeOlderDatabases()
        try record.release(writer)
    }
}
