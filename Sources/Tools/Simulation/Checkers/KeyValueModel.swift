package import EtcdMessages
package import Primitives

/// A reference model of the store, kept as simple as possible: a list of versions for each key. It implements the
/// specification independently of the store's code, so that the two can be compared.
struct KeyValueModel {
    /// A version of a key; a nil record is a deletion.
    private struct Version: Equatable {
        var revision: Int64
        /// Sequence number of the write. Several writes can have the same revision.
        var number: Int
        var record: KeyValue?
    }

    private var versions: [Bytes: [Version]] = [:]
    private var writeCount = 0
    /// All keys that ever existed, sorted.
    private var keys: [Bytes] = []
    /// The keys changed at the latest revision with changes.
    private var newest: (revision: Int64, keys: [Bytes]) = (1, [])
    private(set) var revision: Int64 = 1
    private(set) var compactedRevision: Int64 = -1
    /// Granted time to live of each lease, in seconds.
    private(set) var leases: [LeaseID: Int64] = [:]

    /// The error of a rejected request.
    typealias Rejection = EtcdError

    // MARK: Reading

    /// Returns the records of the keys in a range that exist at a revision, ordered by key.
    func records(_ key: Bytes, _ end: Bytes, at revision: Int64) -> [KeyValue] {
        keys(key, end).compactMap { record($0, at: revision) }
    }

    private func keys(_ key: Bytes, _ end: Bytes) -> [Bytes] {
        if end.isEmpty { return versions[key] == nil ? [] : [key] }
        let isOpen = end == [0]
        return keys.filter { !$0.precedes(key) && (isOpen || $0.precedes(end)) }
    }

    private func record(_ key: Bytes, at revision: Int64) -> KeyValue? {
        versions[key]?.last { $0.revision <= revision }?.record
    }

    func range(_ request: RangeRequest) -> Result<RangeResponse, Rejection> {
        let at = request.revision <= 0 ? revision : request.revision
        if at > revision { return .failure(.futureRev) }
        if at < compactedRevision { return .failure(.compacted) }
        let all = records(request.key, request.rangeEnd, at: at)
        var response = RangeResponse()
        response.count = Int64(all.count)
        let (records, more) = request.selection(of: all)
        response.more = more
        response.kvs = request.keysOnly ? records.map(Self.withoutValue) : records
        return .success(response)
    }

    private static func withoutValue(_ record: KeyValue) -> KeyValue {
        var record = record
        record.value = []
        return record
    }

    /// Returns the new record of each key that changed at a revision, in the order of the changes.
    func changes(at revision: Int64) -> [(key: Bytes, record: KeyValue?)] {
        if newest.revision == revision, newest.keys.count == 1 {
            return newest.keys.map { ($0, record($0, at: revision)) }
        }
        let changed = keys.compactMap { key in
            versions[key]?.last { $0.revision <= revision }.flatMap { version in
                version.revision == revision ? (key: key, version: version) : nil
            }
        }
        return changed.sorted { $0.version.number < $1.version.number }.map { ($0.key, $0.version.record) }
    }

    // MARK: Writing

    func put(_ request: PutRequest) -> (next: KeyValueModel, result: Result<PutResponse, Rejection>) {
        changed { $0.carryOut(request) }
    }

    func deleteRange(_ request: DeleteRangeRequest) -> (
        next: KeyValueModel, result: Result<DeleteRangeResponse, Rejection>
    ) {
        changed { $0.carryOut(request) }
    }

    func grant(_ request: LeaseGrantRequest) -> (next: KeyValueModel, result: Result<LeaseGrantResponse, Rejection>) {
        changed { $0.carryOut(request) }
    }

    /// Revokes a lease. All its keys are deleted at one revision.
    func revoke(_ id: LeaseID) -> (next: KeyValueModel, result: Result<LeaseRevokeResponse, Rejection>) {
        changed { $0.carryOutRevocation(of: id) }
    }

    func compact(_ request: CompactionRequest) -> (next: KeyValueModel, result: Result<CompactionResponse, Rejection>) {
        changed { $0.carryOut(request) }
    }

    private func changed<Answer>(_ change: (inout KeyValueModel) -> Answer) -> (next: KeyValueModel, result: Answer) {
        var next = self
        let answer = change(&next)
        return (next, answer)
    }

    // MARK: Writing in place

    /// Applies the operation of a log entry if it concerns keys or leases. A rejected operation changes nothing.
    mutating func apply(_ operation: RaftOperation) {
        switch operation {
        case .put(let request): _ = carryOut(request)
        case .deleteRange(let request): _ = carryOut(request)
        case .txn(let request): _ = carryOut(request)
        case .compaction(let request): _ = carryOut(request)
        case .leaseGrant(let request): _ = carryOut(request)
        case .leaseRevoke(let request): _ = carryOutRevocation(of: LeaseID(request.id))
        default: break
        }
    }

    private mutating func carryOut(_ request: PutRequest) -> Result<PutResponse, Rejection> {
        let previous = record(request.key, at: revision)
        if request.lease != 0 && leases[LeaseID(request.lease)] == nil { return .failure(.leaseNotFound) }
        if (request.ignoreValue || request.ignoreLease) && previous == nil { return .failure(.keyNotFound) }
        revision += 1
        var record = KeyValue()
        record.key = request.key
        record.value = request.ignoreValue ? previous?.value ?? [] : request.value
        record.lease = request.ignoreLease ? previous?.lease ?? 0 : request.lease
        record.createRevision = previous?.createRevision ?? revision
        record.modRevision = revision
        record.version = (previous?.version ?? 0) + 1
        write(request.key, record)
        var response = PutResponse()
        if request.prevKv { response.prevKv = previous }
        return .success(response)
    }

    private mutating func carryOut(_ request: DeleteRangeRequest) -> Result<DeleteRangeResponse, Rejection> {
        let gone = records(request.key, request.rangeEnd, at: revision)
        var response = DeleteRangeResponse()
        response.deleted = Int64(gone.count)
        if request.prevKv { response.prevKvs = gone }
        guard !gone.isEmpty else { return .success(response) }
        revision += 1
        for record in gone { write(record.key, nil) }
        return .success(response)
    }

    // MARK: Leases

    private mutating func carryOut(_ request: LeaseGrantRequest) -> Result<LeaseGrantResponse, Rejection> {
        let id = LeaseID(request.id)
        if leases[id] != nil { return .failure(.leaseExist) }
        let ttl = max(request.ttl, 2)
        leases[id] = ttl
        var response = LeaseGrantResponse()
        response.id = request.id
        response.ttl = ttl
        return .success(response)
    }

    private mutating func carryOutRevocation(of id: LeaseID) -> Result<LeaseRevokeResponse, Rejection> {
        if leases[id] == nil { return .failure(.leaseNotFound) }
        leases[id] = nil
        let gone = records([0], [0], at: revision).filter { $0.lease == id.rawValue }
        if !gone.isEmpty { revision += 1 }
        for record in gone { write(record.key, nil) }
        return .success(LeaseRevokeResponse())
    }

    // MARK: Compaction

    private mutating func carryOut(_ request: CompactionRequest) -> Result<CompactionResponse, Rejection> {
        if request.revision <= compactedRevision { return .failure(.compacted) }
        if request.revision > revision { return .failure(.futureRev) }
        compactedRevision = request.revision
        return .success(CompactionResponse())
    }

    /// Returns the same state with another compacted revision.
    func compacted(to revision: Int64) -> KeyValueModel {
        var next = self
        next.compactedRevision = revision
        return next
    }

    // MARK: Several changes at one revision

    mutating func beginRevision() {
        revision += 1
    }

    /// Cancels the revision that was begun, because nothing changed.
    mutating func takeBackRevision() {
        revision -= 1
    }

    mutating func writeNow(_ request: PutRequest) {
        let previous = record(request.key, at: revision)
        var record = KeyValue()
        record.key = request.key
        record.value = request.value
        record.lease = request.lease
        record.createRevision = previous?.createRevision ?? revision
        record.modRevision = revision
        record.version = (previous?.version ?? 0) + 1
        write(request.key, record)
    }

    mutating func deleteNow(_ request: DeleteRangeRequest) {
        for record in records(request.key, request.rangeEnd, at: revision) { write(record.key, nil) }
    }

    private mutating func write(_ key: Bytes, _ record: KeyValue?) {
        if versions[key] == nil {
            keys.insert(key, at: keys.firstIndex { key.precedes($0) } ?? keys.endIndex)
        }
        writeCount += 1
        versions[key, default: []].append(Version(revision: revision, number: writeCount, record: record))
        if newest.revision != revision { newest = (revision, []) }
        newest.keys.append(key)
    }
}

/// All changes of the keys of a store, in order. Watch responses are compared with them.
package struct KeyHistory: Sendable {
    /// A change of one key.
    package struct Change: Equatable, Sendable {
        package var revision: Int64
        package var key: Bytes
        /// The record written by a put; nil for a deletion.
        package var record: KeyValue?
        /// The previous record; nil if the key did not exist.
        package var previous: KeyValue?
    }

    /// All changes, ordered by revision, then by operation.
    package private(set) var changes: [Change] = []
    /// The revision up to which the history is known.
    package private(set) var revision: Int64 = 1
    /// The highest compacted revision.
    package var compactedRevision: Int64 = -1
    private var current: [Bytes: KeyValue] = [:]

    package init() {}

    /// Creates a history that starts with an existing state.
    package init(revision: Int64, records: [KeyValue]) {
        self.revision = revision
        for record in records { current[record.key] = record }
    }

    /// Adds the changes of the next revision.
    ///
    /// - Parameter records: The new record of each changed key, in order; nil for a deletion.
    package mutating func append(revision next: Int64, _ records: [(key: Bytes, record: KeyValue?)]) {
        assertAlways(next == revision + 1, "revisions follow each other")
        // The previous records are looked up before any is replaced, because a key can occur twice.
        let first = changes.count
        for (key, record) in records {
            changes.append(Change(revision: next, key: key, record: record, previous: current[key]))
        }
        for change in changes[first...] { current[change.key] = change.record }
        revision = next
    }

    /// Returns the current record of a key.
    package func record(_ key: Bytes) -> KeyValue? { current[key] }

    /// Returns the changes of the revisions from `first` through `last`.
    package func changes(from first: Int64, through last: Int64) -> ArraySlice<Change> {
        let lower = place(of: first)
        return changes[lower..<max(lower, place(of: last + 1))]
    }

    private func place(of revision: Int64) -> Int {
        var low = 0
        var high = changes.count
        while low < high {
            let middle = (low + high) / 2
            if changes[middle].revision < revision { low = middle + 1 } else { high = middle }
        }
        return low
    }
}
