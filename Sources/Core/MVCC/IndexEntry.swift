internal import Primitives

/// The revision, kind and size of a change. It takes only 16 bytes, because the index has one for each record.
struct KeyChange: Equatable, Sendable {
    /// Maximum main revision accepted from a file: far above any real revision, and far from an overflow.
    static let greatestMain: Int64 = 3 << 61
    /// Maximum sub revision that fits beside the size and the flags.
    static let greatestSub: Int64 = 1 << 32 - 1
    private static let greatestByteCount = 1 << 30 - 1

    let main: Int64
    /// The sub revision (32 bits), the length of the record (30 bits), the flag for a lease and the flag for a deletion
    /// (lowest bit).
    let subAndMarks: UInt64

    init(main: Int64, subAndMarks: UInt64) {
        self.main = main
        self.subAndMarks = subAndMarks
    }

    /// - Precondition: `revision.sub` is between 0 and `greatestSub`.
    init(_ revision: Revision, isTombstone: Bool, hasLease: Bool, byteCount: Int = 0) {
        main = revision.main
        subAndMarks =
            UInt64(revision.sub) << 32 | UInt64(min(byteCount, Self.greatestByteCount)) << 2 | (hasLease ? 2 : 0)
            | (isTombstone ? 1 : 0)
    }

    var revision: Revision { Revision(main: main, sub: Int64(subAndMarks >> 32)) }
    /// Length of the record in bytes.
    var byteCount: Int { Int(subAndMarks >> 2) & Self.greatestByteCount }
    var isTombstone: Bool { subAndMarks & 1 != 0 }
    /// True if the record has a lease. Without this flag, the record would have to be read to find out.
    var hasLease: Bool { subAndMarks & 2 != 0 }
    var bucketKey: Bytes { revision.bucketKey(isTombstone: isTombstone) }
}

/// The index entry of one key: its changes since the last compaction.
///
/// Most keys have one change; their entry takes 40 bytes and no heap object.
struct IndexEntry: Sendable {
    private(set) var newest: KeyChange
    /// The revision at which the key was created. Valid only if the key is live.
    private(set) var createRevision: Int64
    /// The number of puts since the key was created. Valid only if the key is live.
    private(set) var version: Int64
    /// The earlier changes. Invariant: oldest first.
    private(set) var past: [KeyChange] = []

    /// Creates an entry from a stored record.
    init(restoring change: KeyChange, createRevision: Int64, version: Int64) {
        newest = change
        self.createRevision = createRevision
        self.version = version
    }

    var isLive: Bool { !newest.isTombstone }

    /// Returns the create revision and version of a key after a put at `main`.
    ///
    /// - Parameter previous: The entry of the key before the put, if it has one.
    static func numbers(afterPutAt main: Int64, previous: IndexEntry?) -> (createRevision: Int64, version: Int64) {
        guard let previous, previous.isLive else { return (main, 1) }
        // Wraps instead of trapping: no client can reach this version, but a file from elsewhere may contain it.
        return (previous.createRevision, previous.version &+ 1)
    }

    mutating func append(_ change: KeyChange, createRevision: Int64, version: Int64) {
        past.append(newest)
        newest = change
        self.createRevision = createRevision
        self.version = version
    }

    /// Returns the newest change at or before a main revision, which may be a deletion; nil if there is none.
    func change(at main: Int64) -> KeyChange? {
        if newest.main <= main { return newest }
        let index = pastIndex(at: main)
        return index < 0 ? nil : past[index]
    }

    /// Returns the change that set the value of the key at a main revision; nil if the key did not exist then.
    func live(at main: Int64) -> KeyChange? {
        guard let change = change(at: main), !change.isTombstone else { return nil }
        return change
    }

    func changeCount(after main: Int64) -> Int { newest.main <= main ? 0 : past.count - pastIndex(at: main) }

    /// Returns the index in `past` of the newest change at or before `main`; -1 if there is none.
    private func pastIndex(at main: Int64) -> Int {
        var low = 0
        var high = past.count
        while low < high {
            let middle = (low + high) / 2
            if past[middle].main <= main { low = middle + 1 } else { high = middle }
        }
        return low - 1
    }

    /// Returns the change that a compaction at `main` keeps among those up to `main`: the newest one, unless it is a
    /// deletion before `main`. A deletion **at** `main` is kept, so that a watcher that starts at this revision
    /// receives it (etcd v3.6 `server/storage/mvcc/key_index.go`; etcd issue 18089).
    func kept(compactingAt main: Int64) -> KeyChange? {
        let losesDeletion = Canary.deletionLostAtCompaction.isChosen || Canary.revisionBackAfterCompaction.isChosen
        guard let change = change(at: main), !change.isTombstone || (change.main == main && !losesDeletion) else {
            return nil
        }
        return change
    }

    /// Returns whether `compact` would change the entry.
    func needsCompaction(at main: Int64) -> Bool {
        if newest.main <= main { return !past.isEmpty || (newest.isTombstone && newest.main < main) }
        let index = pastIndex(at: main)
        return index > 0 || (index == 0 && past[0].isTombstone && past[0].main < main)
    }

    /// Removes the changes that a compaction at `main` does not keep.
    ///
    /// - Returns: False if the entry is empty and must be removed.
    mutating func compact(at main: Int64) -> Bool {
        if newest.main <= main {
            past = []
            return kept(compactingAt: main) != nil
        }
        let index = pastIndex(at: main)
        guard index >= 0 else { return true }
        let first = kept(compactingAt: main) == nil ? index + 1 : index
        if first > 0 { past = Array(past[first...]) }
        return true
    }
}
