internal import Auth
internal import EtcdMessages
internal import MVCC
package import Primitives
package import Store

/// The leases and their attached keys (etcd v3.6 `server/lease/lessor.go`): the `lease` bucket with a copy in memory.
/// The attached keys are only in memory; at startup they are read from the records of the keys.
///
/// This is the replicated state, which is equal on all members. It does not depend on time; `LeaseClock` decides when
/// leases expire.
package final class Lessor {
    private let store: Store
    /// Minimum time to live of a lease, in seconds.
    package let minTTLSeconds: Int64
    private var table = LeaseTable()

    /// - Parameter minTTLSeconds: Minimum time to live. Shorter leases are extended to it. etcd derives it from the
    ///   election timeout.
    package init(store: Store, minTTLSeconds: Int64 = 2) throws(StoreError) {
        self.store = store
        self.minTTLSeconds = minTTLSeconds
        let decoder = MessageDecoder()
        var problem: String?
        try store.scan(.lease, from: [], to: nil) { _, value in
            problem = restore(try? decoder.decode(LeaseRecord.self, value))
            return problem == nil
        }
        if let problem { throw .corrupt(problem) }
    }

    /// Adds a stored lease. Returns the reason if it is invalid.
    private func restore(_ record: LeaseRecord?) -> String? {
        guard let record, record.id != 0 else { return "a record in bucket lease is malformed" }
        let id = LeaseID(record.id)
        guard table.index(of: id) == nil else { return "bucket lease has two records of lease \(id)" }
        _ = table.insert(
            Lease(
                id: id, grantedTTLSeconds: max(record.ttl, minTTLSeconds), checkpointedTTLSeconds: record.remainingTTL))
        return nil
    }

    // MARK: Reading

    package func lease(_ id: LeaseID) -> Lease? {
        table.index(of: id).map { table[$0] }
    }

    package var leaseCount: Int { table.count }

    /// The IDs of all leases, ascending.
    package var leaseIDs: [LeaseID] { table.indices.map { table[$0].id }.sorted() }

    /// Returns the index of a lease: a small number that is unique among the existing leases.
    package func index(of id: LeaseID) -> Int? { table.index(of: id) }

    /// Returns the lease at an index.
    ///
    /// - Precondition: There is a lease at this index.
    package func lease(at index: Int) -> Lease { table[index] }

    /// The indexes of all leases, ascending.
    package var indices: [Int] { table.indices }

    // MARK: Changes

    /// Grants a lease.
    ///
    /// - Throws: `LeaseNotFound` if the ID is 0, `LeaseTTLTooLarge` or `LeaseExist`.
    package func grant(_ id: LeaseID, ttlSeconds: Int64) throws(EtcdError) -> Lease {
        guard id != .none else { throw .leaseNotFound }
        guard ttlSeconds <= Limits.maxLeaseTTLSeconds else { throw .leaseTTLTooLarge }
        guard table.index(of: id) == nil else { throw .leaseExist }
        let lease = Lease(
            id: id, grantedTTLSeconds: max(ttlSeconds, minTTLSeconds), checkpointedTTLSeconds: 0)
        _ = table.insert(lease)
        persist(lease)
        return lease
    }

    /// Removes a lease after its keys were deleted. The backend commits both changes in one transaction.
    ///
    /// - Returns: The index that the lease had; nil if there is no such lease.
    @discardableResult
    package func remove(_ id: LeaseID) -> Int? {
        guard let index = table.remove(id) else { return nil }
        store.delete(.lease, key: Self.key(id))
        return index
    }

    /// Stores the remaining time to live of a lease. Ignores a lease that no longer exists.
    ///
    /// - Parameter isPersistent: True if the value must survive a restart. This is the case from cluster version 3.6
    ///   on.
    package func checkpoint(_ id: LeaseID, remainingTTLSeconds: Int64, isPersistent: Bool) {
        guard let index = table.index(of: id) else { return }
        table[index].checkpointedTTLSeconds = remainingTTLSeconds
        if isPersistent, !Canary.leaseCheckpointLost.isChosen { persist(table[index]) }
    }

    private func persist(_ lease: Lease) {
        var record = LeaseRecord()
        record.id = lease.id.rawValue
        record.ttl = lease.grantedTTLSeconds
        record.remainingTTL = lease.checkpointedTTLSeconds
        store.put(.lease, key: Self.key(lease.id), value: record.encoded())
    }

    private static func key(_ id: LeaseID) -> Bytes { Bytes(bigEndian: UInt64(bitPattern: id.rawValue)) }

    // MARK: Attached keys

    package func exists(_ id: LeaseID) -> Bool { table.index(of: id) != nil }

    package func isAttached(key: Bytes, to lease: LeaseID) -> Bool {
        firstKey(attachedTo: lease, from: key) == key
    }

    /// Attaches `key` to `lease`: the key is deleted when the lease expires or is revoked. Ignores a lease that does
    /// not exist, because a restored file may refer to one.
    package func attach(key: Bytes, to lease: LeaseID) {
        guard let index = table.index(of: lease) else { return }
        table[index].keys.insert(key)
    }

    /// Detaches `key` from `lease`. The lease may no longer exist.
    package func detach(key: Bytes, from lease: LeaseID) {
        guard let index = table.index(of: lease) else { return }
        table[index].keys.remove(key)
    }
}

/// Metrics of the leases: changes applied by this member since startup.
package struct LeaseCounters: Equatable, Sendable {
    /// `etcd_debugging_lease_granted_total`.
    package private(set) var grantedCount: UInt64 = 0
    /// `etcd_debugging_lease_revoked_total`. Includes expired leases.
    package private(set) var revokedCount: UInt64 = 0
    /// `etcd_debugging_lease_renewed_total`.
    package private(set) var renewedCount: UInt64 = 0
    /// `etcd_server_lease_expired_total`: expired leases revoked by this member as the leader.
    package private(set) var expiredCount: UInt64 = 0
    /// `etcd_debugging_lease_ttl_total`: number of granted leases by time to live. The upper bounds of the buckets are
    /// 1, 2, 4, ... 2^23 seconds; the last bucket has no bound. The buckets are not cumulative.
    package private(set) var ttlBuckets = [UInt64](repeating: 0, count: 25)
    /// Sum of the granted times to live, in seconds.
    package private(set) var ttlSecondsSum = 0.0

    package init() {}

    package mutating func granted(ttlSeconds: Int64) {
        grantedCount += 1
        ttlSecondsSum += Double(ttlSeconds)
        let power = ttlSeconds <= 1 ? 0 : Int64.bitWidth - (ttlSeconds - 1).leadingZeroBitCount
        ttlBuckets[min(power, ttlBuckets.count - 1)] += 1
    }

    package mutating func revoked() { revokedCount += 1 }
    package mutating func renewed() { renewedCount += 1 }
    package mutating func expired() { expiredCount += 1 }
}

extension Lessor: LeaseAttachments {}

extension Lessor: LeaseKeys {
    package func firstKey(attachedTo lease: LeaseID, from start: Bytes) -> Bytes? {
        table.index(of: lease).flatMap { table[$0].keys.first(from: start) }
    }
}
