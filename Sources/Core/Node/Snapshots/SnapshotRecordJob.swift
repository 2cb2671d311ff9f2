internal import Environment
internal import EtcdMessages
package import Primitives
internal import RaftStorage
internal import Store

/// Writes a snapshot record to the log, and releases older segments.
///
/// The record is created from a view of the store's file. A start from this record therefore finds all of its contents
/// in the file (ordering rules 6 and 11).
package struct SnapshotRecordJob: Sendable {
    private let contents: SnapshotContents
    /// State with a commit index that includes the snapshot. Without it, a reader of the log considers the record
    /// invalid.
    private let hardState: HardState
    private let settings: NodeSettings

    /// Index of the last entry in the file.
    package var index: LogIndex { contents.index }

    init(view: StoreView, hardState: HardState, settings: NodeSettings) throws(NodeError) {
        do throws(StoreError) {
            contents = try SnapshotContents(view)
        } catch {
            throw .store(error)
        }
        self.hardState = hardState
        self.settings = settings
        assertAlways(hardState.commit >= contents.index.rawValue, "the file contains only committed entries")
    }

    /// Writes the record.
    ///
    /// - Parameter stopwatch: Returns nanoseconds since an arbitrary start.
    func run(
        disk: any Disk, writer: WALWriter, stopwatch: () -> UInt64
    ) throws(NodeError) -> SnapshotTiming {
        let record = SnapshotRecord(contents, disk: disk, settings: settings)
        let start = stopwatch()
        let snapshot = contents.raftSnapshot
        let encoded = stopwatch()
        try record.saveFile(snapshot)
        let saved = stopwatch()
        do throws(WALError) {
            if !Canary.snapshotWithoutState.isChosen { try writer.append(state: hardState, entries: []) }
        } catch {
            throw .log(error)
        }
        try record.write(to: writer)
        let recorded = stopwatch()
        try record.release(writer)
        return SnapshotTiming(
            encodingNanoseconds: encoded &- start, fileNanoseconds: saved &- encoded,
            recordNanoseconds: recorded &- saved, writtenByteCount: writer.writtenByteCount)
    }
}
