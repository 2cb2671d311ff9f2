package import EtcdMessages
package import Primitives

/// The Raft log: the entries since the last compaction, in memory, and the progress of each step from proposal to
/// application.
///
/// ```
///  compacted          applied     committed    synced      last
///  ----+-----------------+------------+-----------+----------+
///      | kept for slow   | to be      | waiting   | being    |
///      | followers       | applied    | for votes | written  |
/// ```
/// `synced` can be less than `committed`: a quorum may have entries that this member has not synced yet.
package struct RaftLog {
    /// Invariant: the entry at offset i has index `compactedIndex + 1 + i`.
    private var entries: EntryBuffer
    /// Index of the last compacted entry, immediately before the first entry in memory.
    package private(set) var compactedIndex: LogIndex
    package private(set) var compactedTerm: Term
    /// The last entry returned for writing. Invariant: `syncedIndex <= offeredIndex <= lastIndex`.
    private(set) var offeredIndex: LogIndex
    /// The last round for which `offer` was called.
    private var offeredRound: UInt64 = 0
    /// The last synced round. Invariant: never decreases.
    private var syncedRound: UInt64 = 0
    /// Replacements of entries that had already been returned for writing. The sync of such a round, or of an earlier
    /// one, does not cover the current entries after `kept`. Invariant: both fields increase; synced rounds are
    /// removed.
    private var replacements: [(round: UInt64, kept: LogIndex)] = []
    /// Invariant: `compactedIndex` plus the number of entries.
    package private(set) var lastIndex: LogIndex
    /// The last entry that this member has synced. Less than `compactedIndex` only while a snapshot is being written.
    package private(set) var syncedIndex: LogIndex
    /// The last committed entry. Invariant: `applied <= committed <= lastIndex`; never decreases.
    package private(set) var committedIndex: LogIndex
    /// The last committed entry returned for application. Invariant: `applied <= released <= committed`.
    private(set) var releasedIndex: LogIndex
    /// Whether committed entries wait in the log, because the member has no memory or no time for them.
    package internal(set) var isApplyPaused = false
    /// The last applied entry. Less than `compactedIndex` only while a snapshot is being installed. Invariant: never
    /// decreases.
    package private(set) var appliedIndex: LogIndex
    /// Approximate memory of the pending entries in bytes: those after `compactableIndex`.
    package private(set) var pendingByteCount = 0

    /// Approximate memory of an entry in bytes, in addition to its data.
    static let entryOverheadByteCount = 128
    /// Maximum number of committed entries per round. After a pause, the unapplied entries are copied again.
    private static let maxReleaseCount: UInt64 = 16_384

    /// Creates a log from persisted entries, which count as synced.
    ///
    /// - Parameters:
    ///   - compactedIndex: Index of the entry before the first of `entries`.
    ///   - committedIndex: The known commit index, at least `appliedIndex`.
    ///   - appliedIndex: Index of the last entry that the store contains.
    package init(
        entries: [RaftEntry], compactedIndex: LogIndex, compactedTerm: Term, committedIndex: LogIndex,
        appliedIndex: LogIndex
    ) {
        for (offset, entry) in entries.enumerated() {
            assertAlways(
                entry.index == compactedIndex.rawValue + 1 + UInt64(offset), "entries have consecutive indexes")
        }
        self.entries = EntryBuffer(entries)
        self.compactedIndex = compactedIndex
        self.compactedTerm = compactedTerm
        self.committedIndex = committedIndex
        self.appliedIndex = appliedIndex
        releasedIndex = appliedIndex
        lastIndex = LogIndex(compactedIndex.rawValue + UInt64(entries.count))
        syncedIndex = lastIndex
        offeredIndex = syncedIndex
        assertAlways(compactedIndex <= appliedIndex && appliedIndex <= committedIndex, "applied entries are committed")
        assertAlways(committedIndex <= lastIndex, "committed entries are in the log")
        pendingByteCount = memory(after: appliedIndex, through: lastIndex)
    }

    package var lastTerm: Term {
        entries.count > 0 ? Term(entries.term(at: entries.count - 1)) : compactedTerm
    }
    /// Total encoded size of the entries in memory, in bytes.
    package var byteCount: Int { entries.byteCount }
    /// The last entry that is both applied and synced.
    private var compactableIndex: LogIndex { min(appliedIndex, syncedIndex) }
    /// Whether an accepted snapshot is not yet installed in the store.
    @inline(__always) package var isInstalling: Bool { appliedIndex < compactedIndex }

    // MARK: Entries

    /// Returns the term of an entry, or nil if the log does not contain it.
    package func term(at index: LogIndex) -> Term? {
        if index == compactedIndex { return compactedTerm }
        guard index > compactedIndex, index <= lastIndex else { return nil }
        return Term(entries.term(at: offset(of: index)))
    }

    /// Returns the type of an entry, or nil if the log does not contain it.
    func type(at index: LogIndex) -> RaftEntryType? {
        guard index > compactedIndex, index <= lastIndex else { return nil }
        return entries.type(at: offset(of: index))
    }

    /// Returns the entries after `index`, up to and including `last`.
    ///
    /// - Precondition: The log contains these entries.
    package func entries(after index: LogIndex, through last: LogIndex) -> ArraySlice<RaftEntry> {
        assertAlways(
            index >= compactedIndex && last <= lastIndex && index <= last, "the log contains the requested entries")
        return entries.slice(offset(of: index.next)..<offset(of: last.next))
    }

    /// Returns the entries after `index` that fit into one append, but at least one entry if there is any.
    func entries(after index: LogIndex, maxByteCount: Int) -> (entries: ArraySlice<RaftEntry>, byteCount: Int) {
        let all = entries(after: index, through: lastIndex)
        var byteCount = 0
        var end = all.startIndex
        while end < all.endIndex {
            let next = byteCount + all[end].encodedByteCount
            if next > maxByteCount && end > all.startIndex { break }
            byteCount = next
            end += 1
        }
        return (all[..<end], byteCount)
    }

    /// Whether a log that ends with this entry is at least as up to date as this log (thesis, section 3.6.1).
    func isUpToDate(_ index: LogIndex, _ term: Term) -> Bool {
        term > lastTerm || (term == lastTerm && index >= lastIndex)
    }

    /// Returns the index and term of the last entry at or before `index` whose term is not greater than `term`. If two
    /// logs differ, this is the last position where they may agree. The returned term is 0 if the log does not contain
    /// the entry.
    func lastIndex(before index: LogIndex, ofTermAtMost term: Term) -> (index: LogIndex, term: Term) {
        guard index >= compactedIndex else { return (index, .zero) }
        // Terms never decrease within the log, so a binary search finds the entry.
        var low = compactedIndex
        var high = min(index, lastIndex)
        guard compactedTerm <= term else {
            return (LogIndex(compactedIndex.rawValue - min(1, compactedIndex.rawValue)), .zero)
        }
        while low < high {
            let middle = LogIndex(high.rawValue - (high.rawValue - low.rawValue) / 2)
            if Term(entries.term(at: offset(of: middle))) <= term {
                low = middle
            } else {
                high = LogIndex(middle.rawValue - 1)
            }
        }
        return (low, self.term(at: low) ?? .zero)
    }

    // MARK: Changes

    /// Appends an entry and returns its index.
    mutating func append(term: Term, type: RaftEntryType, data: Bytes?) -> LogIndex {
        assertAlways(term >= lastTerm, "terms never decrease in the log")
        var entry = RaftEntry()
        entry.term = term.rawValue
        entry.index = lastIndex.rawValue + 1
        entry.type = type
        entry.data = data
        entries.append(entry)
        pendingByteCount += Self.entryOverheadByteCount + (data?.count ?? 0)
        lastIndex = LogIndex(entry.index)
        return lastIndex
    }

    /// Replaces all entries from the index of the first new entry with a leader's entries, which have consecutive
    /// indexes.
    mutating func replace(with new: ArraySlice<RaftEntry>) {
        guard let first = new.first else { return }
        let kept = LogIndex(first.index - 1)
        assertAlways(
            kept >= committedIndex && kept <= lastIndex, "committed entries are not replaced, and the log has no gaps")
        pendingByteCount -= memory(after: kept, through: lastIndex)
        entries.removeLast(Int(lastIndex.rawValue - kept.rawValue))
        if kept < offeredIndex { noteReplacement(behind: kept) }
        syncedIndex = min(syncedIndex, kept)
        offeredIndex = min(offeredIndex, kept)
        entries.append(contentsOf: new)
        lastIndex = LogIndex(kept.rawValue + UInt64(new.count))
        pendingByteCount += memory(after: kept, through: lastIndex)
    }

    /// Replaces the log with an accepted snapshot. The entry of the snapshot is committed.
    mutating func reset(to index: LogIndex, term: Term) {
        assertAlways(index > committedIndex, "a snapshot is newer than the commit index")
        let kept = LogIndex(index.rawValue - 1)
        noteReplacement(behind: kept)
        entries = EntryBuffer([])
        pendingByteCount = 0
        lastIndex = index
        compactedIndex = index
        compactedTerm = term
        committedIndex = index
        offeredIndex = index
        // The snapshot itself is not synced yet.
        syncedIndex = min(syncedIndex, kept)
    }

    private mutating func noteReplacement(behind kept: LogIndex) {
        replacements.removeAll { $0.kept >= kept }
        replacements.append((offeredRound, kept))
    }

    /// Discards the entries up to and including `index`, which must be applied. Entries that are not yet synced are
    /// kept.
    package mutating func compact(through index: LogIndex) {
        assertAlways(index <= appliedIndex, "only applied entries are compacted")
        let last = min(index, syncedIndex)
        guard last > compactedIndex, let term = term(at: last) else { return }
        entries.removeFirst(Int(last.rawValue - compactedIndex.rawValue))
        compactedIndex = last
        compactedTerm = term
    }

    // MARK: Progress

    var hasNewEntries: Bool { offeredIndex < lastIndex }

    /// Returns the entries that were not yet returned for writing.
    mutating func offer(in round: UInt64) -> [RaftEntry] {
        offeredRound = round
        guard hasNewEntries else { return [] }
        defer { offeredIndex = lastIndex }
        return copyOfEntries(after: offeredIndex, through: lastIndex)
    }

    /// Marks all entries returned up to and including this round as synced, up to `index`. Entries that were replaced
    /// since are excluded.
    mutating func markSynced(through index: LogIndex, in round: UInt64) {
        assertAlways(round <= offeredRound && round >= syncedRound, "rounds are synced in order")
        syncedRound = round
        replacements.removeAll { $0.round < round }
        // `kept` increases, so the first is the smallest.
        let reached = min(index, offeredIndex, replacements.first?.kept ?? index)
        let previous = compactableIndex
        syncedIndex = max(syncedIndex, reached)
        pendingByteCount -= memory(after: previous, through: compactableIndex)
    }

    mutating func commit(through index: LogIndex) {
        assertAlways(index >= committedIndex && index <= lastIndex, "the commit index never decreases")
        committedIndex = index
    }

    var hasEntriesToApply: Bool { releasedIndex < committedIndex && !isInstalling && !isApplyPaused }

    /// Returns the committed entries that were not yet returned for application. Pauses after `maxReleaseCount`.
    mutating func release() -> [RaftEntry] {
        guard hasEntriesToApply else { return [] }
        let previous = releasedIndex
        isApplyPaused = committedIndex.rawValue - previous.rawValue > Self.maxReleaseCount
        releasedIndex = isApplyPaused ? LogIndex(previous.rawValue + Self.maxReleaseCount) : committedIndex
        return copyOfEntries(after: previous, through: releasedIndex)
    }

    /// `Array.init` would share the log's storage if the entries fill it. The next change would then allocate the whole
    /// capacity again.
    private func copyOfEntries(after index: LogIndex, through last: LogIndex) -> [RaftEntry] {
        entries(after: index, through: last).map(\.self)
    }

    /// Takes back the entries that were returned but not applied, and returns no entries for now.
    mutating func pauseApplying() {
        if !Canary.pausedEntriesSkipped.isChosen { releasedIndex = appliedIndex }
        isApplyPaused = true
    }

    /// Marks the entries up to and including `index` as applied.
    ///
    /// - Precondition: `index` is not greater than the last entry returned for application or, at startup, than the
    ///   commit index.
    package mutating func markApplied(through index: LogIndex) {
        assertAlways(index >= appliedIndex && index <= committedIndex, "only committed entries are applied, in order")
        let previous = compactableIndex
        appliedIndex = index
        pendingByteCount -= memory(after: previous, through: compactableIndex)
        assertAlways(compactableIndex < lastIndex || pendingByteCount == 0, "only pending entries are counted")
        releasedIndex = max(releasedIndex, index)
    }

    /// Marks a snapshot of `index` as installed in the store. The store may already contain later entries.
    mutating func markInstalled(through index: LogIndex) {
        assertAlways(index <= committedIndex, "only committed snapshots are installed")
        markApplied(through: max(appliedIndex, index))
    }

    /// Returns the approximate memory in bytes of those entries after `index`, up to `last`, that the log contains.
    private func memory(after index: LogIndex, through last: LogIndex) -> Int {
        stride(from: max(0, offset(of: index.next)), through: offset(of: last), by: 1).reduce(0) {
            $0 + Self.entryOverheadByteCount + entries.dataByteCount(at: $1)
        }
    }

    /// Returns the position of an entry in `entries`; negative for a compacted entry.
    private func offset(of index: LogIndex) -> Int {
        Int(truncatingIfNeeded: index.rawValue &- compactedIndex.rawValue) - 1
    }
}

/// A queue of consecutive entries with cheap insertion and removal at both ends.
///
/// ```
///   0         head                          places.count
///   |  blank   |  entries                        |
/// ```
/// Removing entries at the front only blanks their slots. The blank slots are freed once they are half of the array.
/// Each entry is therefore moved once on average, regardless of how few entries each call removes.
struct EntryBuffer {
    /// Invariant: the slots before `head` are blank.
    private var slots: [RaftEntry]
    /// Invariant: `2 * head < slots.count`, or both are 0.
    private var head = 0
    /// Total encoded size of the entries, in bytes.
    private(set) var byteCount: Int

    init(_ entries: [RaftEntry]) {
        slots = entries
        byteCount = entries.reduce(0) { $0 + $1.encodedByteCount }
    }

    var count: Int { slots.count - head }

    /// Returns the term of an entry without copying the entry.
    func term(at offset: Int) -> UInt64 { slots[head + offset].term }

    func type(at offset: Int) -> RaftEntryType { slots[head + offset].type }

    func dataByteCount(at offset: Int) -> Int { slots[head + offset].data?.count ?? 0 }

    func slice(_ range: Range<Int>) -> ArraySlice<RaftEntry> {
        slots[(head + range.lowerBound)..<(head + range.upperBound)]
    }

    mutating func append(_ entry: RaftEntry) {
        byteCount += entry.encodedByteCount
        slots.append(entry)
    }

    mutating func append(contentsOf entries: ArraySlice<RaftEntry>) {
        byteCount += entries.reduce(0) { $0 + $1.encodedByteCount }
        slots.append(contentsOf: entries)
    }

    mutating func removeLast(_ number: Int) {
        byteCount -= slots.suffix(number).reduce(0) { $0 + $1.encodedByteCount }
        slots.removeLast(number)
        freeBlanks()
    }

    mutating func removeFirst(_ number: Int) {
        if number == count {
            slots.removeAll(keepingCapacity: true)
            (head, byteCount) = (0, 0)
            return
        }
        for slot in head..<(head + number) {
            byteCount -= slots[slot].encodedByteCount
            slots[slot] = RaftEntry()
        }
        head += number
        freeBlanks()
    }

    private mutating func freeBlanks() {
        guard 2 * head >= slots.count else { return }
        slots.removeFirst(head)
        head = 0
    }
}
