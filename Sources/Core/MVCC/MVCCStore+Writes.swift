package import EtcdMessages
package import Primitives
internal import Store

/// Puts and deletions (etcd v3.6 `server/etcdserver/txn/put.go`, `delete.go`, `server/storage/mvcc/kvstore_txn.go`).
extension MVCCStore {
    /// Puts a key.
    ///
    /// - Throws: `LeaseNotFound`, or `KeyNotFound` if the request keeps the value or lease of a key that does not
    ///   exist. Nothing is written in these cases.
    package func put(_ request: PutRequest, leases: some LeaseAttachments) throws(MVCCError) -> EncodedResponse {
        let start = counts.beginTransaction()
        defer { counts.endTransaction(begunAt: start) }
        try checkLease(of: request, leases)
        try checkPresence(of: request)
        var transaction = beginWrite()
        // `checkPresence` already counted the lookup of the previous value as a range.
        let isLookupCounted = request.ignoreValue || request.ignoreLease
        let body = try put(request, in: &transaction, leases: leases, isLookupCounted: isLookupCounted)
        return try end(transaction, body: body)
    }

    /// Deletes the keys of a range. If the range has no live key, the revision does not change.
    ///
    /// - Parameter records: The limit for the previous records in the response.
    /// - Throws: `responseOmitted`, after the keys were deleted.
    package func deleteRange(
        _ request: DeleteRangeRequest, leases: some LeaseAttachments, records: RecordAllowance = .bytes(.max)
    ) throws(MVCCError) -> EncodedResponse {
        let start = counts.beginTransaction()
        defer { counts.endTransaction(begunAt: start) }
        var transaction = beginWrite(records: records)
        let body = try deleteRange(request, in: &transaction, leases: leases)
        return try end(transaction, body: body)
    }

    /// Deletes the keys of an expired or revoked lease, all at one revision. If no key is live, the revision does not
    /// change.
    ///
    /// - Parameter keys: The keys in deletion order.
    /// - Returns: The number of deleted keys.
    package func deleteKeys(_ keys: [Bytes], leases: some LeaseAttachments) throws(MVCCError) -> Int64 {
        let start = counts.beginTransaction()
        defer { counts.endTransaction(begunAt: start) }
        counts.deleteCount &+= UInt64(keys.count)
        var transaction = beginWrite()
        for key in keys {
            guard let entry = index.find(key), entry.isLive else { continue }
            try delete(key, entry.newest, record: nil, in: &transaction, leases: leases)
        }
        let count = Int64(transaction.changes.count)
        _ = try end(transaction, body: [])
        return count
    }

    /// Starts a transaction. It frees the changes of the previous one, which can be as large as its own.
    func beginWrite(records: RecordAllowance = .bytes(.max)) -> WriteTransaction {
        // Most transactions have one change, and can reuse the array.
        lastChanges.removeAll(keepingCapacity: lastChanges.count == 1)
        return WriteTransaction(
            beginRevision: currentRevision, records: records, changes: exchange(&lastChanges, with: []))
    }

    /// Completes a transaction. If it changed anything, its revision becomes the current one.
    func end(_ transaction: WriteTransaction, body: @autoclosure () -> Bytes) throws(MVCCError) -> EncodedResponse {
        currentRevision = transaction.currentRevision
        lastChanges = transaction.changes
        if case .exceeded = transaction.records {
            reached(.responseOmitted)
            throw .etcd(.responseOmitted)
        }
        return EncodedResponse(revision: currentRevision, body: body())
    }

    // MARK: Within a transaction

    // A standalone put checks the lease first, a put in a transaction checks the key first (etcd v3.6
    // `server/etcdserver/txn/txn.go`). etcd 3.7 always checks the lease first.

    /// Checks that the lease of a put exists.
    ///
    /// - Throws: `LeaseNotFound`.
    func checkLease(of request: PutRequest, _ leases: some LeaseAttachments) throws(MVCCError) {
        if request.lease != 0, !leases.exists(LeaseID(request.lease)) { throw .etcd(.leaseNotFound) }
    }

    /// Checks that the key existed before the transaction, if the put keeps the value or lease.
    ///
    /// - Throws: `KeyNotFound`.
    func checkPresence(of request: PutRequest) throws(MVCCError) {
        guard request.ignoreValue || request.ignoreLease else { return }
        counts.rangeCount &+= 1
        guard let entry = index.find(request.key), entry.isLive else { throw .etcd(.keyNotFound) }
    }

    /// Puts a key as part of a transaction.
    ///
    /// - Parameter hasLooked: True if the lookup of the previous value is already counted as a range.
    /// - Returns: The encoded `PutResponse` without its header.
    func put(
        _ request: PutRequest, in transaction: inout WriteTransaction, leases: some LeaseAttachments,
        isLookupCounted: Bool = false
    ) throws(MVCCError) -> Bytes {
        let entry = index.find(request.key)
        let previous = entry.flatMap { $0.isLive ? $0.newest : nil }
        let needsPrevious = request.ignoreValue || request.ignoreLease
        if (needsPrevious || request.prevKv) && !isLookupCounted { counts.rangeCount &+= 1 }
        var previousRecord: Bytes = []
        var previousFields: StoredKeyValue?
        if let previous, needsPrevious || request.prevKv || previous.hasLease {
            if needsPrevious { try reverify(previous) }
            previousRecord = try record(previous)
            let fields = try Self.parse(previousRecord)
            try verify(lease: fields.lease, of: request.key, previous, leases)
            previousFields = fields
        }
        if needsPrevious, previous == nil { throw .etcd(.keyNotFound) }

        var stored = KeyValue()
        stored.key = request.key
        stored.modRevision = transaction.revision
        (stored.createRevision, stored.version) = IndexEntry.numbers(
            afterPutAt: transaction.revision, previous: entry)
        stored.value = request.value
        stored.lease = request.lease
        if let previousFields {
            if request.ignoreValue { stored.value = Bytes(previousRecord[previousFields.value]) }
            if request.ignoreLease { stored.lease = previousFields.lease }
        }
        counts.putCount &+= 1
        counts.putByteCount &+= UInt64(request.key.count + stored.value.count)
        write(
            stored.encoded(), of: request.key, createRevision: stored.createRevision, version: stored.version,
            hasLease: stored.lease != 0, in: &transaction)

        let previousLease = previousFields?.lease ?? 0
        if previousLease != stored.lease {
            if previousLease != 0 { leases.detach(key: request.key, from: LeaseID(previousLease)) }
            if stored.lease != 0 { leases.attach(key: request.key, to: LeaseID(stored.lease)) }
        }
        var body: Bytes = []
        if request.prevKv, previous != nil, transaction.records.spend(previousRecord.count) {
            body.appendField(2, content: previousRecord)
        }
        return body
    }

    /// Deletes the keys of a range as part of a transaction.
    ///
    /// - Returns: The encoded `DeleteRangeResponse` without its header.
    func deleteRange(
        _ request: DeleteRangeRequest, in transaction: inout WriteTransaction, leases: some LeaseAttachments
    ) throws(MVCCError) -> Bytes {
        counts.deleteCount &+= 1
        if request.prevKv { counts.rangeCount &+= 1 }
        let range = KeyRange(key: request.key, rangeEnd: request.rangeEnd)
        var deletedKeys: [(key: Bytes, change: KeyChange)] = []
        index.visit(from: range.lower, to: range.upper) { (leaf, position) throws(Never) in
            if leaf.entries[position].isLive {
                deletedKeys.append((leaf.keys[position], leaf.entries[position].newest))
            }
            return true
        }
        var body: Bytes = []
        if !deletedKeys.isEmpty { body.appendField(2, varint: UInt64(deletedKeys.count)) }
        for (key, change) in deletedKeys {
            var previous: Bytes?
            if request.prevKv, case .bytes = transaction.records {
                let stored = try record(change)
                if transaction.records.spend(stored.count) { body.appendField(3, content: stored) }
                previous = stored
            }
            try delete(key, change, record: previous, in: &transaction, leases: leases)
        }
        return body
    }

    /// Deletes a live key.
    ///
    /// - Parameters:
    ///   - newest: The newest change of the key.
    ///   - record: The record of that change, if it was already read.
    private func delete(
        _ key: Bytes, _ newest: KeyChange, record previous: Bytes?, in transaction: inout WriteTransaction,
        leases: some LeaseAttachments
    ) throws(MVCCError) {
        var lease: Int64 = 0
        if let previous {
            lease = try Self.parse(previous).lease
        } else if newest.hasLease {
            lease = try fields(newest).lease
        }
        try verify(lease: lease, of: key, newest, leases)
        var tombstone = KeyValue()
        tombstone.key = key
        write(
            tombstone.encoded(), of: key, createRevision: 0, version: 0, isTombstone: true, hasLease: false,
            in: &transaction)
        if lease != 0 { leases.detach(key: key, from: LeaseID(lease)) }
    }

    /// Verifies the lease that was read from a key's record. With a damaged lease, the key would remain attached to its
    /// real lease, and be deleted with it. Only an unexpected lease costs the checksums.
    private func verify(
        lease: Int64, of key: Bytes, _ newest: KeyChange, _ leases: some LeaseAttachments
    ) throws(MVCCError) {
        let isExpected = newest.hasLease ? leases.isAttached(key: key, to: LeaseID(lease)) : lease == 0
        if !isExpected { try reverify(newest) }
    }

    private func write(
        _ record: Bytes, of key: Bytes, createRevision: Int64, version: Int64, isTombstone: Bool = false,
        hasLease: Bool, in transaction: inout WriteTransaction
    ) {
        let revision = transaction.nextRevision
        index.append(
            KeyChange(revision, isTombstone: isTombstone, hasLease: hasLease, byteCount: record.count), to: key,
            createRevision: createRevision, version: version)
        store.put(.key, key: revision.bucketKey(isTombstone: isTombstone), value: record)
        transaction.changes.append(RecordChange(revision: revision, isTombstone: isTombstone, record: record))
    }
}

/// The room in the response to a write for the records of ranges and the previous records of changed keys. It does not
/// affect the changes.
package enum RecordAllowance: Sendable {
    /// No client waits for the response at this member.
    case unwanted
    /// The remaining number of bytes.
    case bytes(Int)
    /// The response is incomplete, and an error replaces it.
    case exceeded

    /// Returns the allowance that the candidates of a sort need until their range is complete. The allowance leaves
    /// room to copy the response, and candidates are not copied.
    static func cost(ofCandidates byteCount: Int) -> Int { byteCount / 2 }

    /// Returns whether records with this number of bytes belong in the response, and counts them.
    mutating func spend(_ byteCount: Int) -> Bool {
        guard case .bytes(let remaining) = self else { return false }
        self = byteCount <= remaining ? .bytes(remaining - byteCount) : .exceeded
        return byteCount <= remaining
    }
}

/// A write transaction in progress. All its changes have the next main revision; their sub revisions start at 0.
struct WriteTransaction {
    /// The store's revision when the transaction started.
    let beginRevision: Int64
    var records: RecordAllowance
    var changes: [RecordChange] = []

    /// The main revision of the changes.
    var revision: Int64 { beginRevision + 1 }
    /// The current revision as seen by reads and response headers within the transaction.
    var currentRevision: Int64 { changes.isEmpty ? beginRevision : revision }
    /// The revision of the next change.
    var nextRevision: Revision { Revision(main: revision, sub: Int64(changes.count)) }
}
