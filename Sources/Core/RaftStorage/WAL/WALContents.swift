internal import Environment
package import EtcdMessages
package import Primitives

/// The contents of a log after the snapshot from which it was read.
package struct WALContents: Sendable {
    /// The ids of the member and the cluster.
    package let metadata: WALMetadata
    /// The last recorded hard state; all fields are zero if there is none. Its term is never lower than that of the
    /// last entry: if an interrupted write lost the state, it contains the last entry's term and no vote.
    package let hardState: HardState
    /// The entries after the snapshot, without gaps. The last entries may be unsynced and uncommitted.
    package let entries: [RaftEntry]
    /// The snapshot records in the segments that were read, in their order.
    package let snapshots: [WALSnapshot]
    /// The end of the log.
    package let end: WALEnd
    /// The incomplete data removed before the log was read; nil if the last write was complete.
    package internal(set) var truncation: WALTruncation?

    /// Index of the last entry, or of the snapshot if there are no entries after it.
    package var lastIndex: LogIndex { LogIndex(entries.last?.index ?? start.index) }

    /// True if the log begins with a restored snapshot (`etcdutl snapshot restore`): a snapshot that covers nothing but
    /// the first members. Its data is only in the database, so the log alone cannot replace a lost database.
    package var beginsWithRestoredSnapshot: Bool {
        guard start.index == 0, let first = snapshots.first(where: { $0.index > 0 }),
            first.index <= hardState.commit, first.index <= UInt64(entries.count)
        else { return false }
        return entries.prefix(Int(first.index)).allSatisfy { $0.type != .normal }
    }

    /// The snapshot from which the log was read.
    let start: WALSnapshot
    /// The metadata as encoded in the log. All segments must contain identical bytes.
    let encodedMetadata: Bytes
}

/// The end of a log, and the open files for further writes.
package struct WALEnd: Sendable {
    /// The last segment.
    package let segment: SegmentName
    /// End of its last record in bytes.
    package let offset: Int
    /// True if the last write was interrupted and its data has not been removed. Always false for a log that was read
    /// with `WALAccess.append`.
    package let isTorn: Bool
    /// The checksum of all data in the log.
    let crc: UInt32
    let directory: String
    /// The segments that were read, oldest first. With `WALAccess.append` they are locked and open for writing.
    let segments: [OpenSegment]
    let access: WALAccess
}

/// The incomplete data of an interrupted write that was removed from the end of a log. It was never synced.
package struct WALTruncation: Equatable, Sendable {
    /// Name of the last segment.
    package let segment: String
    /// The end of the last complete record, in bytes from the start of the segment.
    package let offset: Int
    /// Number of bytes after `offset` up to the last one that was not zero.
    package let byteCount: Int

    package init(segment: String, offset: Int, byteCount: Int) {
        self.segment = segment
        self.offset = offset
        self.byteCount = byteCount
    }
}

/// The purpose of reading a log.
package enum WALAccess: Sendable {
    /// Inspect the log. Another process may be writing to it, and its last write may be incomplete.
    case readOnly
    /// Append to the log afterwards. The segments are locked, and the last write must be complete.
    case append
}

/// An open segment.
struct OpenSegment: Sendable {
    let name: SegmentName
    let file: any DiskFile
}
