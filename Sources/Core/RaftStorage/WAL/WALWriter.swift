internal import Environment
package import EtcdMessages
package import Primitives

/// Writes a log. Only one thread may use it.
///
/// A batch is written with one call and is durable after `sync`. After an error the state on disk is unknown, so every
/// later call fails (ordering rule 5). A new process must then read the log again.
///
/// A segment is preallocated as `0.tmp` or `1.tmp`. Its head is written and synced, and it gets its final name. It is
/// written until it is full, stays locked until a snapshot covers it, and is then purged. See docs/internals/wal.md.
package final class WALWriter {
    package let directory: String
    /// Index of the last entry written.
    package private(set) var lastIndex: LogIndex
    let disk: any Disk
    /// The metadata written at the head of each segment.
    let encodedMetadata: Bytes
    let settings: WALSettings
    /// The segments that may still be needed, oldest first. The last one is being written.
    var segments: [OpenSegment]
    /// The preallocated file for the next segment, if there is one.
    var prepared: PreparedSegment?
    /// Number of preallocated segments so far. It selects the next of the alternating names.
    var preparedCount = 0
    /// Position of the next frame in the last segment, in bytes.
    var offset: Int
    /// The last hard state written. It is repeated at the head of each segment.
    private(set) var state: HardState
    var encoder: FrameEncoder
    /// Total size of the frames written since the log was opened, in bytes.
    package private(set) var writtenByteCount: UInt64 = 0
    /// Index of the newest snapshot whose record this writer has synced. Entries after it may still be needed.
    private(set) var recordedSnapshotIndex = LogIndex.zero
    /// True if data, or entries in particular, have been written since the last sync.
    private var isUnsynced = false
    private var hasUnsyncedEntries = false
    private var failure: WALError?

    init(
        disk: any Disk, directory: String, encodedMetadata: Bytes, settings: WALSettings, segments: [OpenSegment],
        offset: Int, crc: CRC32C, state: HardState, lastIndex: LogIndex
    ) {
        assertAlways(!segments.isEmpty, "a log has at least one segment")
        self.disk = disk
        self.directory = directory
        self.encodedMetadata = encodedMetadata
        self.settings = settings
        self.segments = segments
        self.offset = offset
        self.state = state
        self.lastIndex = lastIndex
        encoder = FrameEncoder(continuing: crc)
    }

    /// Name of the segment that is being written.
    package var lastSegment: SegmentName { tail.name }

    /// Number of segments that have not been released.
    package var heldSegmentCount: Int { segments.count }

    var tail: OpenSegment {
        guard let tail = segments.last else { unreachable("a log has at least one segment") }
        return tail
    }

    /// Writes a batch: the entries, followed by the state. It is durable after `sync`. An empty batch writes nothing.
    ///
    /// If the last segment is full, the next one is started first. Unsynced entries are synced before further entries
    /// are written. A reader that finds two such batches therefore knows that the first one was synced
    /// (`SegmentReader.hasSyncedRecords`).
    package func append(state: HardState?, entries: [RaftEntry]) throws(WALError) {
        let newState = state == HardState() ? nil : state
        if newState == nil && entries.isEmpty { return }
        try orStop { () throws(WALError) in
            if hasUnsyncedEntries && !entries.isEmpty { try syncTail() }
            if offset >= settings.segmentByteCount { try cut() }
            if entries.contains(where: \.isChangeWithoutData) { announceTerm(of: newState ?? self.state) }
            for entry in entries {
                // The reader would reject such an entry.
                assertAlways(
                    entry.index > 0 && entry.index < UInt64.max && entry.term > 0,
                    "the entry has a valid index and term")
                encoder.append(entry)
                lastIndex = LogIndex(entry.index)
            }
            if let newState {
                assertAlways(newState.term > 0, "the state has a term")
                encoder.append(.state, newState)
                self.state = newState
            }
            try writeFrames()
            hasUnsyncedEntries = hasUnsyncedEntries || !entries.isEmpty
        }
    }

    /// Writes the term before a configuration change without data, which the reader could not otherwise distinguish
    /// from a damaged state. Even an old term may have no record, if a crash has interrupted its first batch.
    private func announceTerm(of newState: HardState) {
        assertAlways(newState.term > 0, "the state has a term")
        var announced = newState
        // The new commit index must follow its entries.
        announced.commit = state.commit
        encoder.append(.state, announced)
    }

    /// Makes all written data durable.
    package func sync() throws(WALError) {
        try orStop { () throws(WALError) in try syncTail() }
    }

    /// Records that a snapshot has been persisted, and syncs the record.
    package func saveSnapshot(_ record: WALSnapshot) throws(WALError) {
        try orStop { () throws(WALError) in
            encoder.append(.snapshot, record)
            try writeFrames()
            try syncTail()
            // If the leader sent the snapshot, this log has never contained the entries that it covers.
            lastIndex = max(lastIndex, LogIndex(record.index))
            recordedSnapshotIndex = max(recordedSnapshotIndex, LogIndex(record.index))
        }
    }

    /// Closes the files and releases their locks. Unsynced data may be lost.
    package func close() {
        for segment in segments { segment.file.close() }
        prepared?.file.close()
        prepared = nil
        failure = failure ?? .stopped("it was closed")
    }

    /// Runs an operation that modifies the log. Throws an error if an earlier operation failed.
    func orStop(_ body: () throws(WALError) -> Void) throws(WALError) {
        switch failure {
        case .stopped(let reason): throw .stopped(reason)
        case .some(let first): throw .stopped("\(first)")
        case nil: break
        }
        do throws(WALError) {
            try body()
        } catch {
            failure = error
            throw error
        }
    }

    /// Writes the encoded frames with one call at the end of the last segment.
    func writeFrames() throws(WALError) {
        let file = tail.file
        do throws(DiskError) {
            let byteCount = try encoder.flush(to: file, at: offset)
            offset += byteCount
            writtenByteCount &+= UInt64(byteCount)
        } catch {
            // A partial frame that ends within a sector could not be distinguished from corruption. The data of the
            // failed write is therefore removed. If that fails too, nothing more can be done.
            try? file.truncate(byteCount: offset)
            try? file.sync()
            throw .disk(error)
        }
        isUnsynced = true
    }

    func syncTail() throws(WALError) {
        guard isUnsynced else { return }
        let file = tail.file
        try onDisk { () throws(DiskError) in try file.sync() }
        isUnsynced = false
        hasUnsyncedEntries = false
    }
}

/// Settings of the log.
package struct WALSettings: Sendable {
    /// Size of a segment in bytes, allocated when the segment is created. When it is full, the next segment begins.
    /// etcd uses 64 MB.
    package var segmentByteCount = 64_000_000

    package init() {}
}
