internal import Apply
package import Environment
internal import EtcdMessages
internal import Node
package import Primitives
internal import RaftStorage
internal import Store

/// Changes the storage schema of a data directory, so that another etcd version can open it (etcd v3.6
/// `etcdutl/etcdutl/migrate_command.go`, `server/storage/schema`).
package struct SchemaMigration {
    package var dataDirectory: String
    package var target: EtcdVersion
    /// True to record the target version even if the migration is rejected.
    package var isForced = false

    /// The result of a successful migration.
    package enum Outcome: Equatable {
        case upToDate
        case migrated
        /// The version was only recorded. The text is the reason why the migration was rejected.
        case forced(String)
    }

    package init(dataDirectory: String, target: EtcdVersion) {
        self.dataDirectory = dataDirectory
        self.target = target
    }

    package func run(on disk: any Disk) throws(OfflineError) -> Outcome {
        let settings = NodeSettings(dataDirectory: dataDirectory)
        let store = try BackendFile(disk: disk, path: settings.storePath).openExisting()
        defer { store.close() }
        let entries = try reporting { () throws(WALError) in
            let snapshot = try WALReader.validSnapshots(disk: disk, directory: settings.logDirectory).last
            return try WALReader.read(disk: disk, directory: settings.logDirectory, from: snapshot).entries
        }
        let current = try schemaVersion(of: store)
        if current == target { return .upToDate }
        var outcome = Outcome.migrated
        do throws(OfflineError) {
            try check(current, entries)
        } catch {
            guard isForced else { throw error }
            outcome = .forced(error.description)
        }
        if target < .etcd36 {
            store.delete(.meta, key: MetaKey.storageVersion)
        } else {
            store.put(.meta, key: MetaKey.storageVersion, value: Bytes(text: target.description))
        }
        try reporting { () throws(BoltError) in try store.commitChanges() }
        return outcome
    }

    private func schemaVersion(of store: Store) throws(OfflineError) -> EtcdVersion {
        let record = try reporting { () throws(StoreError) in try store.value(.meta, key: MetaKey.storageVersion) }
        if let record {
            guard let version = EtcdVersion(record.text) else {
                throw OfflineError("the storage version is invalid: \(record.text)")
            }
            return version.release
        }
        guard store.appliedTerm > .zero else { throw OfflineError("missing term information") }
        return .etcd35
    }

    private func check(_ current: EtcdVersion, _ entries: [RaftEntry]) throws(OfflineError) {
        let plan = "cannot create migration plan: "
        guard target.major == current.major else {
            throw OfflineError(plan + "changing major storage version is not supported")
        }
        guard max(target, current) <= EtcdVersion.newestReadable else {
            throw OfflineError(plan + "version \"\(max(target, current))\" is not supported")
        }
        if target < current, let needed = entries.compactMap(Self.leastVersion).max(), target < needed {
            throw OfflineError(
                "cannot downgrade storage, WAL contains newer entries, as the target version (\(target)) is lower than "
                    + "the version (\(needed)) detected from WAL logs")
        }
    }

    /// Returns the least version that supports an entry; nil for entries that all versions with a schema support. Only
    /// the entry that tests downgrades needs a later one (etcd v3.6.14 `server/storage/wal/version.go`).
    private static func leastVersion(_ entry: RaftEntry) -> EtcdVersion? {
        guard entry.type == .normal, let request = try? InternalRaftRequest(decoding: entry.data ?? []) else {
            return nil
        }
        return request.downgradeVersionTest.flatMap { EtcdVersion($0.ver.text) }
    }
}
