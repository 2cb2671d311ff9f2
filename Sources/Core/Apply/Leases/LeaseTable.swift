package import Primitives

/// The leases by ID. Each lease has an index, a small number that is reused after the lease is removed.
struct LeaseTable {
    /// The index of each lease. The dictionary is split into shards that grow independently: growing a single
    /// dictionary with a million entries would block the event loop for 0.1 seconds.
    private var shards: [[LeaseID: UInt32]] = Array(repeating: [:], count: shardCount)
    /// The leases by index. An unused index has a lease with ID 0.
    private var leases: [Lease] = []
    private var freeIndices: [UInt32] = []

    private static let shardBitCount = 6
    private static let shardCount = 1 << shardBitCount
    private static let vacant = Lease(id: .none, grantedTTLSeconds: 0, checkpointedTTLSeconds: 0)

    var count: Int { leases.count - freeIndices.count }

    /// Indexes of all leases, ascending.
    var indices: [Int] { leases.indices.filter { leases[$0].id != .none } }

    subscript(index: Int) -> Lease {
        get { leases[index] }
        _modify { yield &leases[index] }
    }

    func index(of id: LeaseID) -> Int? {
        shards[Self.shard(of: id)][id].map { Int($0) }
    }

    /// Adds a lease and returns its index.
    ///
    /// - Precondition: There is no lease with the same ID.
    mutating func insert(_ lease: Lease) -> Int {
        let index: Int
        if let free = freeIndices.popLast() {
            index = Int(free)
            leases[index] = lease
        } else {
            index = leases.count
            leases.append(lease)
        }
        shards[Self.shard(of: lease.id)][lease.id] = UInt32(index)
        return index
    }

    /// Removes a lease.
    ///
    /// - Returns: The index that the lease had; nil if there is no such lease.
    mutating func remove(_ id: LeaseID) -> Int? {
        guard let index = shards[Self.shard(of: id)].removeValue(forKey: id) else { return nil }
        leases[Int(index)] = Self.vacant
        freeIndices.append(index)
        return Int(index)
    }

    /// Returns the shard of an ID. Fibonacci hashing distributes IDs evenly, although clients often choose sequential
    /// ones.
    private static func shard(of id: LeaseID) -> Int {
        Int((UInt64(bitPattern: id.rawValue) &* 0x9e37_79b9_7f4a_7c15) >> UInt64(64 - shardBitCount))
    }
}

/// A lease. Its keys are deleted when it expires or is revoked.
///
/// This is the replicated state, which is equal on all members. Only the leader's `LeaseClock` knows when a lease
/// expires.
package struct Lease: Equatable, Sendable {
    package let id: LeaseID
    /// Granted time to live in seconds.
    package let grantedTTLSeconds: Int64
    /// Remaining time to live at the last checkpoint, in seconds; 0 if there was none since the last renewal.
    package internal(set) var checkpointedTTLSeconds: Int64
    package internal(set) var keys = AttachedKeys()

    init(id: LeaseID, grantedTTLSeconds: Int64, checkpointedTTLSeconds: Int64) {
        self.id = id
        self.grantedTTLSeconds = grantedTTLSeconds
        self.checkpointedTTLSeconds = checkpointedTTLSeconds
    }

    /// Time to live that a new leader gives to the lease, in seconds (etcd v3.6 `server/lease/lessor.go`,
    /// `RemainingTTL`).
    package var remainingTTLSeconds: Int64 { checkpointedTTLSeconds > 0 ? checkpointedTTLSeconds : grantedTTLSeconds }

    /// A copy of the attached keys.
    package var sortedKeys: [Bytes] { Array(keys) }
}
