internal import EtcdMessages
internal import Primitives
internal import Store

extension MVCCStore {
    /// Builds the index from the records, and schedules an unfinished compaction again (etcd v3.6
    /// `server/storage/mvcc/kvstore.go`).
    ///
    /// - Parameter report: Called regularly with the progress.
    func restore(_ report: (RestoreProgress) -> Void) throws(MVCCError) {
        let finished = try compactRevision(MetaKey.finishedCompactRevision)
        let scheduled = try compactRevision(MetaKey.scheduledCompactRevision)
        try restoreIndex(report)
        compactedRevision = finished ?? -1
        // A compaction by etcd before 3.5.16 may have removed the newest records, because it did not keep a deletion at
        // the compacted revision.
        if !Canary.revisionBackAfterCompaction.isChosen {
            currentRevision = max(currentRevision, finished ?? 0, scheduled ?? 0)
        }
        if Canary.compactionForgotten.isChosen { return }
        if let scheduled, scheduled > 0, scheduled > compactedRevision {
            reached(.mvccCompactionContinued)
            compactions.append(
                CompactionJob(
                    revision: scheduled, previousRevision: compactedRevision, hashes: false))
            compactedRevision = scheduled
        }
    }

    /// Returns a compaction revision from the `meta` bucket; nil if it was never set.
    func compactRevision(_ key: Bytes) throws(MVCCError) -> Int64? {
        do throws(StoreError) {
            guard let value = try store.value(.meta, key: key) else { return nil }
            guard let revision = Revision.parse(bucketKey: value)?.revision.main,
                (0...KeyChange.greatestMain).contains(revision)
            else { throw .corrupt("\(key.text) is not a revision") }
            return revision
        } catch {
            throw .store(error)
        }
    }

    private func restoreIndex(_ report: (RestoreProgress) -> Void) throws(MVCCError) {
        var builder = KeyIndexBuilder()
        var progress = RestoreProgress(totalByteCount: store.sizeInUseByteCount)
        try store.scanRecords(from: [], to: nil) { (key, value) throws(StoreError) in
            let record = try BucketRecord(key: key, value: value)
            let revision = record.revision
            // etcd also ignores records before revision 1.
            guard revision.main >= 1 else { return true }
            guard revision.main <= KeyChange.greatestMain, (0...KeyChange.greatestSub).contains(revision.sub) else {
                throw .corrupt("revision \(revision) is out of bounds")
            }
            builder.add(
                KeyChange(revision, isTombstone: record.isTombstone, hasLease: record.fields.lease != 0),
                key: value.extracting(record.fields.key), createRevision: record.fields.createRevision,
                version: record.fields.version)
            currentRevision = max(currentRevision, revision.main)
            progress.recordCount += 1
            progress.byteCount += key.byteCount + value.byteCount
            if progress.recordCount % RestoreProgress.reportInterval == 0 { report(progress) }
            return true
        }
        index = builder.build()
    }

    /// Attaches all keys to their leases, in key order. Called at startup, because the lease records do not contain the
    /// keys.
    package func attachLeases(to leases: some LeaseAttachments) throws(MVCCError) {
        try index.visit(from: [], to: nil) { (leaf, position) throws(MVCCError) in
            let newest = leaf.entries[position].newest
            if newest.hasLease, !newest.isTombstone {
                leases.attach(key: leaf.keys[position], to: LeaseID(try fields(newest).lease))
            }
            return true
        }
    }
}

/// The progress of building the index at startup.
package struct RestoreProgress: Equatable, Sendable {
    /// Number of records read.
    package var recordCount = 0
    /// Total length in bytes of the keys and values read.
    package var byteCount = 0
    /// Used size of the backend file in bytes. It is slightly larger than the number of bytes to read.
    package var totalByteCount: Int

    /// Number of records between two progress reports.
    static let reportInterval = 10_000
}

/// Builds an index from entries in key order.
struct KeyIndexLoader {
    /// Initial number of entries in a node: three quarters of its capacity, to leave space for new keys.
    private static let leafCount = IndexNode.leafCapacity * 3 / 4
    private static let branchCount = IndexNode.branchCapacity * 3 / 4

    private var leaves: [IndexNode] = []
    /// The separators between each two adjacent leaves.
    private var separators: [Bytes] = []
    private var leaf = IndexNode()

    /// Adds an entry. Its key must sort after all keys added before.
    mutating func append(_ key: Bytes, _ entry: IndexEntry) {
        let byteCount = leaf.keys.byteCount + key.count
        if leaf.count == Self.leafCount || (leaf.count > 0 && byteCount > IndexNode.capacityByteCount) {
            separators.append(IndexNode.separator(leaf.keys[leaf.count - 1], key))
            leaves.append(leaf)
            leaf = IndexNode()
            leaf.keys.reserve(IndexNode.leafCapacity)
            leaf.entries.reserveCapacity(IndexNode.leafCapacity)
        }
        leaf.keys.insert(key, at: leaf.keys.count)
        leaf.entries.append(entry)
        leaf.stableSince = max(leaf.stableSince, entry.newest.main)
    }

    /// Returns the index of all added entries.
    consuming func finish() -> KeyIndex {
        var nodes = leaves + [leaf]
        while nodes.count > 1 { (nodes, separators) = Self.branches(of: nodes, separators) }
        return KeyIndex(root: nodes[0])
    }

    /// Creates the branches above `nodes`.
    ///
    /// - Returns: The branches, and the separators between them.
    private static func branches(of nodes: [IndexNode], _ separators: [Bytes]) -> ([IndexNode], [Bytes]) {
        var above: [IndexNode] = []
        var separatorsAbove: [Bytes] = []
        var branch = IndexNode()
        for (index, node) in nodes.enumerated() {
            if index > 0 {
                let separator = separators[index - 1]
                let byteCount = branch.keys.byteCount + separator.count
                let isFull = branch.count == branchCount || byteCount > IndexNode.capacityByteCount
                if isFull, branch.count >= 2 {
                    above.append(branch)
                    separatorsAbove.append(separator)
                    branch = IndexNode()
                } else {
                    branch.keys.insert(separator, at: branch.keys.count)
                }
            }
            branch.children.append(node)
            branch.liveCounts.append(node.liveCount)
        }
        if branch.count == 1, let last = above.last, let separator = separatorsAbove.popLast() {
            // A branch has at least two children. If the last branch has only one, it takes a child from its left
            // sibling, or is merged into it.
            if last.count > 2 {
                separatorsAbove.append(last.keys[last.keys.count - 1])
                last.keys.remove(at: last.keys.count - 1)
                branch.keys.insert(separator, at: 0)
                branch.children.insert(last.children.removeLast(), at: 0)
                branch.liveCounts.insert(last.liveCounts.removeLast(), at: 0)
                above.append(branch)
            } else {
                last.keys.insert(separator, at: last.keys.count)
                last.children += branch.children
                last.liveCounts += branch.liveCounts
            }
        } else {
            above.append(branch)
        }
        for branch in above { branch.stableSince = branch.children.reduce(0) { max($0, $1.stableSince) } }
        return (above, separatorsAbove)
    }
}
