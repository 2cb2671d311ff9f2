package import Primitives
internal import Store

/// One change of a key, as sent to watchers.
package struct KeyEvent: Sendable {
    package let revision: Revision
    package let isDeletion: Bool
    /// True if the key did not exist before.
    package let isCreation: Bool
    package let key: Bytes
    /// The stored record, an encoded `mvccpb.KeyValue`. The record of a deletion contains only the key.
    package let record: Bytes

    /// The event without its record. Watchers are matched with it, so that only records with a watcher are copied.
    package struct Head: Sendable {
        package let revision: Revision
        package let isDeletion: Bool
        package let isCreation: Bool
        package let key: Bytes
    }

    package init(_ head: Head, record: Bytes) {
        revision = head.revision
        isDeletion = head.isDeletion
        isCreation = head.isCreation
        key = head.key
        self.record = record
    }

    /// Creates the event for a change.
    ///
    /// - Throws: `.corrupt` if the record of the change is malformed.
    package init(_ change: RecordChange) throws(MVCCError) {
        let fields = try MVCCStore.parse(change.record)
        revision = change.revision
        isDeletion = change.isTombstone
        isCreation = !change.isTombstone && fields.createRevision == change.revision.main
        key = Bytes(change.record[fields.key])
        record = change.record
    }
}

/// History in revision order, for watchers that start at an old revision (etcd v3.6
/// `server/storage/mvcc/watchable_store.go`, `syncWatchers`).
extension MVCCStore {
    /// Visits the changes from the main revision `first` on, in order, until `visit` returns false.
    ///
    /// The changes are complete from the compacted revision on. Before it, only the records that the compaction kept
    /// are visited.
    ///
    /// - Parameters:
    ///   - sub: The first sub revision to visit in `first`.
    ///   - visit: Receives a change and its record. The record is valid only during the call.
    /// - Throws: `.store` if a record cannot be read or is malformed.
    package func scanHistory(
        from first: Int64, sub: Int64 = 0, _ visit: (KeyEvent.Head, RawSpan) -> Bool
    ) throws(MVCCError) {
        let history = pinHistory()
        defer { release(history) }
        try history.scan(from: first, sub: sub, visit)
    }

    /// Returns the history so far, for any thread. Release it with `release`.
    package func pinHistory() -> PinnedHistory { PinnedHistory(view: store.sharedView(), revision: currentRevision) }

    package func release(_ history: PinnedHistory) { store.release(history.view) }

    /// Returns the record of a key before a change; nil if the key did not exist or a compaction removed the record.
    package func previousRecord(of event: KeyEvent) throws(MVCCError) -> Bytes? {
        let revision = event.revision.main - 1
        guard !event.isCreation, revision >= compactedRevision,
            let change = index.find(event.key)?.live(at: revision)
        else { return nil }
        return try record(change)
    }
}

/// The history up to a revision. Later writes and compactions do not affect it.
package struct PinnedHistory: Sendable {
    let view: StoreView
    package let revision: Int64

    /// Visits changes like `MVCCStore.scanHistory`.
    package func scan(from first: Int64, sub: Int64 = 0, _ visit: (KeyEvent.Head, RawSpan) -> Bool) throws(MVCCError) {
        let lower = Revision(main: first, sub: sub).bucketKey()
        try view.scanRecords(from: lower, to: nil) { (key, value) throws(StoreError) in
            let record = try BucketRecord(key: key, value: value)
            let head = KeyEvent.Head(
                revision: record.revision, isDeletion: record.isTombstone,
                isCreation: !record.isTombstone && record.fields.createRevision == record.revision.main,
                key: record.name(in: value))
            return visit(head, value)
        }
    }
}
