internal import Apply
internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform
internal import Store

/// Compares hashes of the complete applied state between members after the same log entry: keys, leases, auth, members
/// and alarms.
///
/// The result of applying must depend only on the log: not on the member that received the request, a cache, a clock or
/// a version. The model covers only keys and leases; differences in the rest are found only by these hashes. A hash is
/// computed at every 16th entry, if a member stops exactly there, and at the end of the run.
struct StateChecker {
    private struct Known {
        var hash: UInt64
        var member: MemberID
    }

    /// Number of entries between two hashes.
    private static let interval: UInt64 = 16

    private var known: [UInt64: Known] = [:]
    /// Number of hashes that matched the hash of another member.
    private(set) var comparisonCount = 0

    /// Compares a member that has just applied entries, if its applied index is a multiple of `interval`.
    mutating func applied(_ node: Node) throws(SimulationFailure) {
        let index = node.state.raft.log.appliedIndex.rawValue
        if index % Self.interval == 0 { try compare(node) }
    }

    /// Compares a member's state with that of another member after the same entry.
    mutating func compare(_ node: Node) throws(SimulationFailure) {
        let index = node.state.raft.log.appliedIndex.rawValue
        let hash = try Self.hash(of: node)
        guard let other = known[index] else {
            known[index] = Known(hash: hash, member: node.memberID)
            return
        }
        guard other.hash == hash else {
            throw SimulationFailure(
                "after entry \(index) \(node.memberID) has another state than \(other.member)")
        }
        if other.member != node.memberID { comparisonCount += 1 }
    }

    /// The buckets of the store other than `key`, including changes that are not committed yet. `meta` is excluded,
    /// because the committed index and the progress of a compaction differ between members.
    private static let buckets: [Bucket] = [
        .alarm, .auth, .authRoles, .authUsers, .cluster, .lease, .members, .membersRemoved,
    ]

    private static func hash(of node: Node) throws(SimulationFailure) -> UInt64 {
        var hash = TraceHash()
        do throws(StoreError) {
            for bucket in buckets {
                hash.mix(Int(bucket.rawValue))
                try node.store.scan(bucket, from: [], to: nil) { key, value in
                    hash.mix(key)
                    hash.mix(value)
                    return true
                }
            }
        } catch {
            throw SimulationFailure("the state of \(node.memberID) cannot be read: \(error)")
        }
        let state = try RecoveredState(node)
        state.mix(into: &hash)
        let applier = node.applier
        for alarm in applier.alarms.alarms {
            hash.mix(alarm.memberID ^ UInt64(UInt32(bitPattern: alarm.alarm.rawValue)))
        }
        hash.mix(applier.auth.revision)
        hash.mix(applier.auth.isEnabled ? 1 : 0)
        for member in applier.cluster.members { hash.mix(member.id.rawValue ^ (member.isLearner ? 1 << 63 : 0)) }
        for id in applier.leases.leaseIDs {
            hash.mix(UInt64(bitPattern: id.rawValue))
            for key in applier.leases.lease(id)?.sortedKeys ?? [] { unsafe hash.mix(key.span.bytes) }
        }
        return hash.value
    }
}

extension RecoveredState {
    /// Adds every key with its value, and every lease, to a hash.
    func mix(into hash: inout TraceHash) {
        hash.mix(UInt64(bitPattern: revision))
        hash.mix(UInt64(bitPattern: max(0, compactedRevision)))
        for record in records {
            unsafe hash.mix(record.key.span.bytes)
            unsafe hash.mix(record.value.span.bytes)
            for number in [record.createRevision, record.modRevision, record.version, record.lease] {
                hash.mix(UInt64(bitPattern: number))
            }
        }
        for id in leases.keys.sorted() {
            hash.mix(UInt64(bitPattern: id.rawValue))
            hash.mix(UInt64(bitPattern: leases[id] ?? 0))
        }
    }
}

/// Compares the sums that the key index maintains with the current records.
enum StatisticsAudit {
    static func check(_ node: Node, _ records: [KeyValue], _ model: KeyValueModel) throws(SimulationFailure) {
        try checkRecentWrites(node, model)
        // Without recent writes, the empty prefix uses the sums of the whole index. A key as a prefix uses single
        // entries.
        let statistics = node.mvcc.statistics(since: node.mvcc.currentRevision, milliseconds: 1)
        for prefix in [[]] + records.map(\.key) {
            var request = PrefixesRequest()
            request.prefix = prefix
            let usage = statistics.prefixes(request).total ?? PrefixUsage()
            let expected = records.filter { $0.key.starts(with: prefix) }
            let byteCount = expected.reduce(0) { $0 + $1.encodedByteCount }
            guard usage.keys == expected.count, usage.liveBytes == byteCount, usage.totalBytes >= byteCount else {
                throw SimulationFailure(
                    "the prefix \(prefix) has \(expected.count) keys and \(byteCount) bytes, but \(node.memberID) reports \(usage)"
                )
            }
        }
    }

    private static func checkRecentWrites(_ node: Node, _ model: KeyValueModel) throws(SimulationFailure) {
        let since = max(1, model.compactedRevision)
        let expected = (since..<model.revision).reduce(0) { $0 + model.changes(at: $1 + 1).count }
        let usage = node.mvcc.statistics(since: since, milliseconds: 1).prefixes(PrefixesRequest()).total
        guard usage?.recentWrites == Int64(expected) else {
            throw SimulationFailure("\(node.memberID) does not report \(expected) writes after revision \(since)")
        }
    }
}
