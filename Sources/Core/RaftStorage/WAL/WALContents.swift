package import Environment
package import EtcdMessages
package import Primitives

/// The contents of a log after the snapshot from which it was read.
package struct WALContents: Sendable {
    /// Maximum term and index in a log. No real cluster reaches it. The limit prevents integer overflow.
    package static let greatestNumber = UInt64(Int64.max)

    /// The ids of the member and the cluster.
    package let metadata: WALMetadata
    /// The last recorded hard state; all fields are zero if there is none. Its term is never lower than that of the
    /// last entry: if an interrupted write lost the state, it contains the last entry's term and no vote.
    package let hardState: HardState
    /// The term of the last state record; 0 if there is none.
    package let recordedTerm: UInt64
    /// The entries after the snapshot, without gaps. The last entries may be unsynced and uncommitted.
    package let entries: [RaftEntry]
    /// The snapshot records in the segments that were read, in their order.
    package let snapshots: [WALSnapshot]
    /// The same without the snapshots whose installation was interrupted.
    let completedSnapshots: [WALSnapshot]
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
    package let start: WALSnapshot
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

/// An error while reading or writing the log.
package enum WALError: Error, Equatable, Sendable, CustomStringConvertible {
    case disk(DiskError)
    /// The directory already contains a log.
    case exists(directory: String)
    /// No segment in the directory can contain the entries after this index.
    case notFound(directory: String, index: UInt64)
    /// Segments are missing or exist twice.
    case notContiguous(before: String)
    /// One of the oldest segments is empty or begins with zeros.
    case blank(segment: String)
    /// The segment follows a gap, and would hide another one that does not begin earlier.
    case outOfOrder(segment: String, hidden: String)
    /// The segment is corrupt. An interrupted write cannot be the cause.
    case corrupt(segment: String, offset: Int, problem: String)
    /// The last write was interrupted. The records before `offset` are complete; `WALRepair` removes the rest.
    case torn(segment: String, offset: Int)
    /// The log contains no record of the requested snapshot, or one with a different term.
    case snapshotNotFound(index: UInt64, term: UInt64)
    /// The log continues a snapshot from the leader, which is later than the one from which it was read.
    case snapshotMissing(index: UInt64)
    /// An earlier write failed, so the state on disk is unknown. The text contains the original error.
    case stopped(String)

    package var description: String {
        switch self {
        case .disk(let error): "log: \(error)"
        case .exists(let directory): "log: \(directory) already contains a log"
        case .notFound(let directory, let index): "log: no segment in \(directory) starts at or before entry \(index)"
        case .notContiguous(let name): "log: the segment before \(name) is missing or duplicated"
        case .blank(let segment): "log: \(segment) is empty or begins with zeros"
        case .outOfOrder(let segment, let hidden): "log: \(segment) follows a gap, but does not begin after \(hidden)"
        case .corrupt(let segment, let offset, let problem): "log: \(segment) is corrupt at byte \(offset): \(problem)"
        case .torn(let segment, let offset): "log: the last write to \(segment) is incomplete from byte \(offset) on"
        case .snapshotNotFound(let index, let term): "log: no record of the snapshot at entry \(index), term \(term)"
        case .snapshotMissing(let index):
            "log: the database lacks the leader's snapshot at entry \(index); remove this member and add it again"
        case .stopped(let reason): "log: closed after an error: \(reason)"
        }
    }
}

/// Runs disk operations and converts their errors to `WALError`.
@inline(__always)
func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(WALError) -> Result {
    do throws(DiskError) {
        return try body()
    } catch {
        throw .disk(error)
    }
}

/// The name of a segment: its sequence number and the index of the first entry that it may contain.
///
///     0000000000000002-00000000000186a1.wal
///     sequence         first index
///
/// (etcd v3.6 `server/storage/wal/util.go`.)
package struct SegmentName: Equatable, Sendable, CustomStringConvertible {
    package let sequence: UInt64
    package let firstIndex: LogIndex
    /// The name of the file.
    package let description: String

    package init(sequence: UInt64, firstIndex: LogIndex) {
        self.sequence = sequence
        self.firstIndex = firstIndex
        description = "\(sequence.fixedHexadecimal)-\(firstIndex.rawValue.fixedHexadecimal).wal"
    }

    /// Parses a file name. Returns nil if it is not a segment name, or if its sequence number has no successor.
    ///
    /// etcd also reads a segment whose numbers have fewer digits or capital letters.
    package init?(_ name: String) {
        func number(_ digits: ArraySlice<UInt8>) -> UInt64? {
            guard digits.count <= 16, digits.first != UInt8(ascii: "+") else { return nil }
            return UInt64(String(decoding: digits, as: UTF8.self), radix: 16)
        }
        let parts = Bytes(text: name).dropLast(4).split(separator: UInt8(ascii: "-"), omittingEmptySubsequences: false)
        guard name.utf8.suffix(4).elementsEqual(".wal".utf8), parts.count == 2, let sequence = number(parts[0]),
            sequence < UInt64.max, let firstIndex = number(parts[1])
        else { return nil }
        self.sequence = sequence
        self.firstIndex = LogIndex(firstIndex)
        description = name
    }
}
