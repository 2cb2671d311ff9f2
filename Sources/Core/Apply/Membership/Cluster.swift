package import EtcdMessages
package import Primitives
package import Store

/// The members of the cluster, its version and Raft's configuration. They are stored in the buckets `members`,
/// `members_removed` and `cluster` and in two records of `meta`, and cached in memory (etcd v3.6
/// `server/etcdserver/api/membership/cluster.go`).
///
/// The cached values always equal those that a restart would load. On a running member, the members and the cluster
/// version change only when log entries are applied.
package final class Cluster {
    private let store: Store
    /// Maximum number of learners (`--max-learners`).
    let maxLearnerCount: Int
    /// The members and removed members that the store had when it was opened.
    let storedIDs: Set<MemberID>
    /// The latest additions of learners that this member has rejected, but others may have accepted; oldest first.
    var disputedAdditions: [ConfChange] = []
    /// The learners whose disputed additions were accepted later.
    var lateLearners: [MemberID] = []

    /// Sorted by ID.
    package private(set) var members: [ClusterMember] = [] { didSet { changeCount &+= 1 } }
    private var removed: Set<MemberID> = []
    /// The cluster version, on which all members have agreed; nil until they have.
    package private(set) var version: EtcdVersion? { didSet { changeCount &+= 1 } }
    package private(set) var downgrade = DowngradeState.none
    /// Raft's configuration after the last applied entry.
    package private(set) var confState: ConfState
    /// The version of the storage schema; nil for a schema of etcd 3.5.
    package private(set) var storageVersion: EtcdVersion? { didSet { changeCount &+= 1 } }
    /// Number of changes of the members, the cluster version and the schema version. It allows observers to detect
    /// changes.
    package private(set) var changeCount: UInt64 = 0

    /// The version of the storage schema, even if it is not recorded: etcd 3.5 does not record it (etcd v3.6
    /// `server/storage/schema/schema.go`, `DetectSchemaVersion`).
    package var schemaVersion: EtcdVersion { storageVersion ?? .etcd35 }

    /// Key of the cluster version in the `cluster` bucket.
    package static let versionKey = Bytes(text: "clusterVersion")
    /// Key of the downgrade state in the `cluster` bucket.
    package static let downgradeKey = Bytes(text: "downgrade")
    private static let removedMark = Bytes(text: "removed")

    package init(store: Store, maxLearnerCount: Int = 1) throws(StoreError) {
        self.store = store
        self.maxLearnerCount = maxLearnerCount
        let view = store.view()
        defer { store.release(view) }
        let records = try ClusterRecords(view)
        storedIDs = Set(records.members.map(\.id) + records.removed)
        members = records.members
        removed = Set(records.removed)
        version = records.version
        downgrade = records.downgrade
        storageVersion = records.storageVersion
        confState = records.confState
        updateStorageVersion()
    }

    // MARK: Reading

    package func member(_ id: MemberID) -> ClusterMember? {
        members.first { $0.id == id }
    }

    /// Whether the member was removed. Its ID is never reused.
    package func isRemoved(_ id: MemberID) -> Bool { removed.contains(id) }

    /// Removed members, sorted by ID.
    package var removedMembers: [MemberID] { removed.sorted() }

    /// Returns the encoded MemberList response without its header.
    package func memberListBody() -> Bytes {
        var response = MemberListResponse()
        response.members = members.map(\.message)
        return response.encoded()
    }

    // MARK: Changes

    /// Sets the cluster version, on which all members have agreed.
    ///
    /// - Returns: Whether the new version is lower than the previous one. etcd then takes a snapshot immediately.
    package func setVersion(_ text: Bytes) throws(EtcdError) -> Bool {
        guard let new = EtcdVersion(text.text) else { throw .malformedEntry("an invalid cluster version") }
        let isLower = version.map { new < $0 } ?? false
        version = new
        store.put(.cluster, key: Self.versionKey, value: Bytes(text: new.description))
        updateStorageVersion()
        return isLower
    }

    /// Sets the name and client URLs that a member published.
    package func setAttributes(_ id: MemberID, name: Bytes, clientURLs: [Bytes]) throws(EtcdError) {
        acceptDisputedAddition(of: id)
        guard var member = member(id) else {
            // The member was removed before its attributes were applied.
            if isRemoved(id) { return }
            throw .attributesOfUnknownMember
        }
        member.name = name
        member.clientURLs = clientURLs
        put(member)
    }

    package func setDowngrade(_ state: DowngradeState) {
        let record = state.json.encoded()
        guard let stored = DowngradeState(json: Self.readBack(record)) else {
            unreachable("the written record is a downgrade")
        }
        downgrade = stored
        store.put(.cluster, key: Self.downgradeKey, value: record)
    }

    /// Writes a member's record and updates the cached member from it.
    func put(_ member: ClusterMember) {
        let record = member.json.encoded()
        guard let stored = ClusterMember(json: Self.readBack(record)) else {
            unreachable("the written record is a member")
        }
        assertAlways(stored.id == member.id && stored.isLearner == member.isLearner, "a restart finds the same member")
        store.put(.members, key: Self.key(member.id), value: record)
        members.removeAll { $0.id == member.id }
        members.insert(stored, at: members.firstIndex { $0.id > member.id } ?? members.count)
    }

    /// Parses a record as a restart would. The result can differ from the original, because writing JSON replaces
    /// invalid UTF-8.
    private static func readBack(_ record: Bytes) -> JSONValue {
        guard let json = try? JSONValue.parse(record) else { unreachable("the written record is valid JSON") }
        return json
    }

    func remove(_ id: MemberID) {
        store.delete(.members, key: Self.key(id))
        store.put(.membersRemoved, key: Self.key(id), value: Self.removedMark)
        members.removeAll { $0.id == id }
        removed.insert(id)
    }

    /// Deletes a member without marking it as removed.
    func forget(_ id: MemberID) {
        store.delete(.members, key: Self.key(id))
        members.removeAll { $0.id == id }
    }

    func forgetRemoval(of id: MemberID) {
        store.delete(.membersRemoved, key: Self.key(id))
        removed.remove(id)
    }

    /// Sets or deletes the cluster version without updating the schema version.
    func replaceVersion(by new: EtcdVersion?) {
        version = new
        if let new {
            store.put(.cluster, key: Self.versionKey, value: Bytes(text: new.description))
        } else {
            store.delete(.cluster, key: Self.versionKey)
        }
    }

    func setConfState(_ state: ConfState) {
        confState = state
        if Canary.configurationNotStored.isChosen, (try? store.value(.meta, key: MetaKey.confState)) != nil { return }
        store.put(.meta, key: MetaKey.confState, value: state.json.encoded())
    }

    /// Records the schema version. It is raised immediately when the cluster version increases (etcd v3.6
    /// `server/etcdserver/version/monitor.go`).
    private func updateStorageVersion() {
        guard let wanted = version?.release, wanted >= .etcd36 else { return }
        if let storageVersion, storageVersion.release >= wanted { return }
        storageVersion = wanted
        store.put(.meta, key: MetaKey.storageVersion, value: Bytes(text: wanted.description))
    }

    /// Whether the schema is newer than the cluster version, after a downgrade. A schema without a recorded version
    /// cannot be downgraded.
    package var isSchemaAhead: Bool {
        guard let version, let storageVersion else { return false }
        return version.release < storageVersion.release
    }

    /// Downgrades the schema to the cluster version, so that an etcd of that version can open the store.
    ///
    /// - Precondition: `isSchemaAhead` is true, and the log since the last snapshot contains no entries that only newer
    ///   versions support.
    package func lowerStorageVersion() {
        guard isSchemaAhead, let wanted = version?.release else { return }
        if wanted >= .etcd36 {
            storageVersion = wanted
            store.put(.meta, key: MetaKey.storageVersion, value: Bytes(text: wanted.description))
        } else {
            storageVersion = nil
            store.delete(.meta, key: MetaKey.storageVersion)
        }
    }

    private static func key(_ id: MemberID) -> Bytes { Bytes(text: id.description) }
}

/// The cluster records of a store. They are read when a member starts and for each snapshot.
package struct ClusterRecords {
    /// Sorted by ID.
    package let members: [ClusterMember]
    /// Sorted by key in the store.
    package let removed: [MemberID]
    /// The cluster version, on which all members have agreed; nil until they have.
    package let version: EtcdVersion?
    package let downgrade: DowngradeState
    /// The version of the storage schema; nil for a schema of etcd 3.5.
    package let storageVersion: EtcdVersion?
    /// Raft's configuration. Stores from before etcd 3.5 do not contain it; it is then derived from the members.
    package let confState: ConfState

    package init(_ view: StoreView) throws(StoreError) {
        members = try Self.members(view)
        removed = try Self.removed(view)
        version = try Self.version(view, .cluster, Cluster.versionKey)
        storageVersion = try Self.version(view, .meta, MetaKey.storageVersion)
        downgrade = try Self.downgrade(view)
        confState = try Self.confState(view, members: members)
    }

    private static func members(_ view: StoreView) throws(StoreError) -> [ClusterMember] {
        var members: [ClusterMember] = []
        for (key, record) in try records(of: .members, in: view) {
            guard let id = MemberID(hexadecimal: key), let json = try? JSONValue.parse(record),
                let member = ClusterMember(json: json), member.id == id
            else { throw .corrupt("the record of member \(key.text) is malformed") }
            members.append(member)
        }
        return members.sorted { $0.id < $1.id }
    }

    private static func removed(_ view: StoreView) throws(StoreError) -> [MemberID] {
        var removed: [MemberID] = []
        for (key, _) in try records(of: .membersRemoved, in: view) {
            guard let id = MemberID(hexadecimal: key) else {
                throw .corrupt("bucket members_removed has a key that is not a member id: \(key.text)")
            }
            removed.append(id)
        }
        return removed
    }

    private static func version(_ view: StoreView, _ bucket: Bucket, _ key: Bytes) throws(StoreError) -> EtcdVersion? {
        guard let record = try view.value(bucket, key: key) else { return nil }
        guard let version = EtcdVersion(record.text) else {
            throw .corrupt("\(key.text) in bucket \(bucket) is not a version: \(record.text)")
        }
        return version
    }

    private static func downgrade(_ view: StoreView) throws(StoreError) -> DowngradeState {
        guard let record = try view.value(.cluster, key: Cluster.downgradeKey) else { return .none }
        guard let json = try? JSONValue.parse(record), let state = DowngradeState(json: json) else {
            throw .corrupt("the record of the downgrade is malformed")
        }
        return state
    }

    private static func confState(_ view: StoreView, members: [ClusterMember]) throws(StoreError) -> ConfState {
        guard let record = try view.value(.meta, key: MetaKey.confState) else {
            var state = ConfState()
            state.voters = members.filter { !$0.isLearner }.map(\.id.rawValue)
            state.learners = members.filter(\.isLearner).map(\.id.rawValue)
            return state
        }
        guard let json = try? JSONValue.parse(record), let state = ConfState(json: json) else {
            throw .corrupt("the record of Raft's configuration is malformed")
        }
        return state
    }

    /// Returns all records of a small bucket.
    private static func records(
        of bucket: Bucket, in view: StoreView
    ) throws(StoreError) -> [(key: Bytes, value: Bytes)] {
        var records: [(key: Bytes, value: Bytes)] = []
        try view.scan(bucket, from: [], to: nil) { key, value in
            records.append((Bytes(copying: key), Bytes(copying: value)))
            return true
        }
        return records
    }
}
