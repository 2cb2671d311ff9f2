import Apply
import Auth
import EtcdMessages
import MVCC
import Primitives
import SimulatedPlatform
import Store
import Testing

/// The state of a member, to which tests apply entries.
final class ApplyFixture {
    private let disk = SimulatedDisk()
    private(set) var store: Store
    private(set) var applier: Applier
    let settings: ApplySettings
    private(set) var index: UInt64 = 0
    private var nextID: UInt64 = 0
    var term: UInt64 = 1
    /// False for a member that did not propose the entries.
    var awaitsResponses = true

    /// Creates the state of a member.
    ///
    /// - Parameter file: Initial contents of the backend; nil for none.
    init(_ settings: ApplySettings = ApplySettings(), file: Bytes? = nil) throws {
        self.settings = settings
        if let file { disk.place(file, at: "/db") }
        store = try Store.open(disk: disk, path: "/db")
        applier = try Self.open(store, settings)
    }

    private static func open(_ store: Store, _ settings: ApplySettings) throws -> Applier {
        try Applier.open(store: store, mvcc: MVCCStore(store: store, settings: MVCCSettings()), settings: settings)
    }

    /// Commits all changes to the backend, and opens it again.
    func restart() throws {
        try commit()
        store.close()
        store = try Store.open(disk: disk, path: "/db")
        applier = try Self.open(store, settings)
    }

    func commit() throws {
        store.freeze()
        guard var committer = store.beginCommit(syncedIndex: store.appliedIndex) else { return }
        store.finishCommit(try committer.run())
    }

    /// Reads the state again from the current memory table and backend.
    func rebuild() throws {
        applier = try Self.open(store, settings)
    }

    // MARK: Entries

    /// Applies an entry, and finishes a compaction that it started.
    func apply(_ entry: RaftEntry) throws -> ApplyOutcome {
        let outcome = try applier.apply(entry) { _ in awaitsResponses ? .bytes(.max) : .unwanted }
        while applier.mvcc.hasPendingCompaction { try applier.mvcc.compactionStep(budget: 1000) }
        return outcome
    }

    @discardableResult
    func apply(_ data: Bytes?, type: RaftEntryType = .normal) throws -> ApplyOutcome {
        index += 1
        var entry = RaftEntry()
        entry.index = index
        entry.term = term
        entry.type = type
        entry.data = data
        let outcome = try applier.apply(entry) { _ in awaitsResponses ? .bytes(.max) : .unwanted }
        #expect(store.appliedIndex == LogIndex(index) && store.appliedTerm == Term(term))
        return outcome
    }

    @discardableResult
    func apply(
        _ credentials: Credentials = .none, _ change: (inout InternalRaftRequest) -> Void
    ) throws -> ApplyOutcome {
        var request = InternalRaftRequest()
        change(&request)
        nextID += 1
        var header = RequestHeader()
        header.id = nextID
        header.username = credentials.username
        header.authRevision = credentials.authRevision
        request.header = header
        let outcome = try apply(request.encoded())
        #expect(outcome.requestID == nextID)
        return outcome
    }

    @discardableResult
    func put(_ key: String, _ value: String = "", lease: Int64 = 0) throws -> ApplyOutcome {
        try apply {
            var put = PutRequest()
            put.key = Bytes(text: key)
            put.value = Bytes(text: value)
            put.lease = lease
            $0.put = put
        }
    }

    @discardableResult
    func grantLease(_ id: Int64, ttl: Int64 = 60) throws -> ApplyOutcome {
        try apply {
            var grant = LeaseGrantRequest()
            grant.id = id
            grant.ttl = ttl
            $0.leaseGrant = grant
        }
    }

    @discardableResult
    func revokeLease(_ id: Int64) throws -> ApplyOutcome {
        try apply {
            var revoke = LeaseRevokeRequest()
            revoke.id = id
            $0.leaseRevoke = revoke
        }
    }

    @discardableResult
    func alarm(_ action: AlarmAction, _ type: AlarmType = .none, member: UInt64 = 7) throws -> ApplyOutcome {
        try apply {
            var alarm = AlarmRequest()
            alarm.action = action
            alarm.alarm = type
            alarm.memberID = member
            $0.alarm = alarm
        }
    }

    @discardableResult
    func addMember(_ member: ClusterMember, id: UInt64 = 0) throws -> ApplyOutcome {
        var change = ConfChange()
        change.id = id
        change.type = member.isLearner ? .addLearnerNode : .addNode
        change.nodeID = member.id.rawValue
        change.context = ConfChangeContext(member: member).encoded()
        return try apply(change.encoded(), type: .confChange)
    }

    // MARK: Reading

    func range(_ key: String, _ rangeEnd: Bytes = []) throws -> RangeResponse {
        var request = RangeRequest()
        request.key = Bytes(text: key)
        request.rangeEnd = rangeEnd
        var cursor = try applier.mvcc.openRange(request)
        while try !applier.mvcc.step(&cursor, budget: .unbounded) {}
        return try RangeResponse(decoding: cursor.response.body)
    }

    func value(_ key: String) throws -> String? {
        try range(key).kvs.first?.value.text
    }

    var revision: Int64 { applier.mvcc.currentRevision }

    /// Returns all records in the store, for comparisons.
    func state() throws -> [String] {
        var state: [String] = []
        // Freezing the changes adds the applied index to them.
        store.freeze()
        for bucket in Bucket.allCases {
            try store.scan(bucket, from: [], to: nil) { key, value in
                state.append("\(bucket) \(Bytes(copying: key)) \(Bytes(copying: value))")
                return true
            }
        }
        return state
    }

    /// Returns the state in memory, for comparisons.
    ///
    /// - Parameter withCheckpoints: True to include the remaining TTL of leases, which is lost at a restart before
    ///   version 3.6.
    func view(withCheckpoints: Bool = true) -> [String] {
        let leases = applier.leases.leaseIDs.compactMap { applier.leases.lease($0) }.map { lease in
            let left = withCheckpoints ? lease.remainingTTLSeconds : 0
            return "\(lease.id) \(lease.grantedTTLSeconds) \(left) \(lease.sortedKeys)"
        }
        let auth = applier.auth
        return leases + [
            "\(applier.mvcc.currentRevision) \(applier.mvcc.compactedRevision)", "\(applier.alarms.alarms)",
            "\(auth.isEnabled) \(auth.revision)", "\(auth.userNames.map { auth.user($0) })",
            "\(auth.roleNames.map { auth.role($0) })",
            "\(applier.cluster.members) \(applier.cluster.removedMembers) \(applier.cluster.confState)",
            "\(String(describing: applier.cluster.version)) \(applier.cluster.downgrade)",
        ]
    }
}

extension ApplyOutcome {
    /// The reason for a rejection; nil for success.
    var rejection: EtcdError? {
        switch result {
        case .success: nil
        case .failure(let error): error
        }
    }

    var response: EncodedResponse? { try? result.get() }
}
