internal import EtcdMessages
internal import Primitives

/// Collects the records of a log and builds its contents.
///
/// The checksums cover the data of a record but not its type, and some types differ by a single bit. The collector
/// therefore rejects records that cannot occur in a Raft log.
struct RecordCollector {
    /// The record of a snapshot from the leader that no state has committed yet. Its installation may end here.
    /// Otherwise it replaces the uncommitted entries, whose records stay in the log.
    private var pendingSnapshot: WALSnapshot?
    private let start: WALSnapshot
    private let retention: EntryRetention
    private let decoder = MessageDecoder()
    private var metadata: WALMetadata?
    private var encodedMetadata: Bytes = []
    private var hardState = HardState()
    /// The commit index before its last change.
    private var previousCommit: UInt64 = 0
    private var entries: [RaftEntry] = []
    private var snapshots: [WALSnapshot] = []
    private var completedSnapshots: [WALSnapshot] = []

    /// - Parameter start: entries up to this snapshot are skipped.
    init(start: WALSnapshot, retention: EntryRetention) {
        self.start = start
        self.retention = retention
    }

    /// Returns the contents of the log, which ends at `end`.
    func contents(end: WALEnd) -> WALContents {
        var state = hardState
        var entries = entries
        // Terms never decrease in a log. These entries are therefore older than the snapshot that the leader sent to
        // replace them, and no entry has been written since. (etcd v3.6 would keep them.)
        if let first = entries.first, first.term < start.term {
            reached(.walEntriesBeforeSnapshotDropped)
            entries = []
        }
        if let last = entries.last, last.term > state.term {
            // A batch consists of entries followed by a state. The write of this batch was interrupted before the
            // state, so the member has not acknowledged it. It has not voted in this term either; otherwise a state
            // with this term would have been synced before.
            reached(.walBatchInterrupted)
            state.term = last.term
            state.vote = 0
        }
        return WALContents(
            metadata: metadata ?? WALMetadata(), hardState: state, recordedTerm: hardState.term, entries: entries,
            snapshots: snapshots, completedSnapshots: completedSnapshots, end: end, start: start,
            encodedMetadata: encodedMetadata)
    }

    /// Index of the last entry that is not collected.
    private var lastUnneededIndex: UInt64 { retention == .none ? .max : start.index }

    /// Index of the last entry that need not be decoded. During an installation, each index matters.
    var lastSkippableIndex: UInt64 { pendingSnapshot == nil ? lastUnneededIndex : 0 }

    /// Notes an entry that is not collected. It replaced all entries after it, so they are discarded. (etcd v3.6 would
    /// keep them.)
    mutating func addUnneededEntry() { entries.removeAll() }

    /// Adds a record.
    mutating func add(_ record: WALRecord) throws(RecordError) {
        let data = record.data ?? []
        switch RecordType(rawValue: record.type) {
        case .metadata: try addMetadata(data)
        case .entry: try addEntry(decode(data))
        case .state: try addState(decode(data), data)
        // The segment reader verifies this checksum.
        case .crc: return
        case .snapshot: try addSnapshot(decode(data))
        case nil: throw .invalid("a record of unknown type \(record.type)")
        }
    }

    private func decode<Message: EtcdMessage>(_ data: Bytes) throws(RecordError) -> Message {
        do throws(MessageError) {
            return try unsafe decoder.decode(Message.self, data.span.bytes)
        } catch {
            throw .invalid("not a \(Message.self): \(error)")
        }
    }

    private mutating func addMetadata(_ data: Bytes) throws(RecordError) {
        if metadata != nil {
            guard data == encodedMetadata else {
                throw .invalid("the metadata differs from that of earlier segments")
            }
            return
        }
        metadata = try decode(data)
        encodedMetadata = data
    }

    private mutating func addState(_ state: HardState, _ data: Bytes) throws(RecordError) {
        // A state is only written after the first term has begun. An entry that is misread as a state has its type in
        // the field of the term, or contains data, which a state does not.
        guard state.term > 0, state.term <= WALContents.greatestNumber, !hasLengthDelimitedField(data) else {
            throw .invalid("an invalid hard state")
        }
        if state.commit != hardState.commit { previousCommit = hardState.commit }
        hardState = state
        if let record = pendingSnapshot, state.commit >= record.index {
            pendingSnapshot = nil
            try complete(record)
        }
    }

    private mutating func addSnapshot(_ record: WALSnapshot) throws(RecordError) {
        guard max(record.index, record.term) <= WALContents.greatestNumber else {
            throw .invalid("an invalid snapshot")
        }
        snapshots.append(record)
        // The state precedes a member's own snapshots, and in a log of etcd it can also precede the leader's.
        if record.index <= hardState.commit { try complete(record) } else { pendingSnapshot = record }
    }

    /// Adds a snapshot that a state has committed.
    private mutating func complete(_ record: WALSnapshot) throws(RecordError) {
        guard replacesEntries(record) else { return completedSnapshots.append(record) }
        reached(.walSnapshotMissing)
        // A repair keeps these contents. A leader would commit the replaced entries if a matching one followed them.
        hardState.commit = previousCommit
        entries.removeAll { [previousCommit] in $0.index > previousCommit }
        throw .replacesEntries(index: record.index)
    }

    /// Returns true if the last entry of a snapshot should be among the collected ones, but is not.
    private func replacesEntries(_ record: WALSnapshot) -> Bool {
        guard record.index > lastUnneededIndex, !Canary.replacedEntriesApplied.isChosen else { return false }
        let position = record.index - start.index - 1
        return position >= entries.count || entries[Int(position)].term != record.term
    }

    private mutating func addEntry(_ entry: RaftEntry) throws(RecordError) {
        guard entry.index > 0, entry.term > 0, max(entry.index, entry.term) <= WALContents.greatestNumber,
            (0...2).contains(entry.type.rawValue)
        else {
            throw .invalid("an invalid entry: \(describe(entry)), type \(entry.type.rawValue)")
        }
        // A state that is misread as an entry has no data. Raft writes only one configuration change without data: the
        // one that leaves a joint configuration. A state with the leader's term always precedes it.
        if entry.isChangeWithoutData, entry.type == .confChange || entry.term > hardState.term {
            throw .invalid("a configuration change without data")
        }
        if let record = pendingSnapshot {
            if entry.index <= record.index {
                // The installation was interrupted, and the member continued its earlier log.
                pendingSnapshot = nil
            } else if entry.term >= record.term, replacesEntries(record) {
                // The entry continues the snapshot, or a log that contradicts it and cannot be committed.
                return
            }
        }
        guard entry.index > lastUnneededIndex else { return addUnneededEntry() }
        let entry = retention == .withoutData ? entry.withDigest : entry
        let position = entry.index - start.index - 1
        guard position <= UInt64(entries.count) else {
            throw .invalid("\(describe(entry)) instead of entry \(start.index + UInt64(entries.count) + 1)")
        }
        try insert(entry, at: Int(position))
    }

    /// Stores an entry at its position. It replaces the previous entry at this position and all entries after it.
    private mutating func insert(_ entry: RaftEntry, at position: Int) throws(RecordError) {
        if position > 0, entry.term < entries[position - 1].term {
            throw .invalid("\(describe(entry)) after an entry of term \(entries[position - 1].term)")
        }
        if position < entries.count {
            let replaced = entries[position]
            // Raft's log matching property: two entries with the same index and term are identical.
            // Only etcd's forced changes have the same term as the entries that they replace.
            guard replaced.term != entry.term || replaced == entry || entry.isForcedChange else {
                throw .invalid("two different versions of \(describe(entry))")
            }
            reached(.walEntriesReplaced)
            entries.removeLast(entries.count - position)
        }
        entries.append(entry)
    }

    private func describe(_ entry: RaftEntry) -> String {
        "entry \(entry.index) of term \(entry.term)"
    }
}

/// The entries to collect.
package enum EntryRetention: Sendable {
    /// Only snapshot records.
    case none
    /// All entries. The data of client requests is replaced with a digest, so that a long log needs little memory.
    case withoutData
    case complete
}

extension RaftEntry {
    var isChangeWithoutData: Bool { type != .normal && data?.isEmpty ?? true }

    /// The entry with a digest instead of its data, unless it is a configuration change.
    fileprivate var withDigest: RaftEntry {
        guard type == .normal, let data, data.count > 12 else { return self }
        var entry = self
        entry.data = Bytes(bigEndian: UInt64(data.count) << 32 | UInt64(CRC32C.checksum(data)))
        return entry
    }
}

/// The reason why a record ends the readable part of a log. The caller adds its position.
enum RecordError: Error {
    case invalid(String)
    /// The record completes a snapshot that has replaced the collected entries. Later records do not continue them.
    case replacesEntries(index: UInt64)
}

/// Returns true if an encoded message contains a length-delimited top-level field: a string, bytes or a message.
///
/// - Precondition: the message has been decoded before, so it is valid.
private func hasLengthDelimitedField(_ data: Bytes) -> Bool {
    var isTag = true
    for byte in data {
        // All fields before the first length-delimited field are varints. Their tags have one byte, and the last byte
        // of a varint is below 128.
        if isTag && byte & 7 == 2 { return true }
        if byte < 0x80 { isTag.toggle() }
    }
    return false
}
