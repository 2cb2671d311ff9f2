internal import Apply
internal import Environment
internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import RaftStorage
package import Store

/// Opens a store and its in-memory state: the member's own at the start, or one from the leader later.
struct StoreOpening {
    let disk: any Disk
    let settings: NodeSettings

    /// Opens the store at a path. Creates the file if it does not exist.
    func openStore(_ path: String) throws(NodeError) -> Store {
        do throws(StoreError) {
            return try Store.open(disk: disk, path: path)
        } catch {
            throw .store(error)
        }
    }

    /// Reads the whole store once and builds its in-memory state.
    ///
    /// - Parameter report: Called regularly with the progress.
    func openApplier(_ store: Store, usesIndexFile: Bool = false, _ report: (RestoreProgress) -> Void) throws(NodeError)
        -> Applier
    {
        try checkSchema(of: store)
        let mvcc: MVCCStore
        do throws(MVCCError) {
            mvcc = try MVCCStore(
                store: store,
                savedIndex: usesIndexFile ? IndexFile.read(disk: disk, storePath: settings.storePath) : nil,
                report: report)
        } catch {
            throw .mvcc(error)
        }
        if usesIndexFile, mvcc.indexOrigin == .rebuilt { try? disk.remove(IndexFile.path(of: settings.storePath)) }
        var applySettings = ApplySettings()
        applySettings.quota = Quota(setting: settings.quotaByteCount)
        applySettings.quota.countsUsedSpace = settings.space.countsUsedSpace
        applySettings.maxLearnerCount = settings.maxLearnerCount
        applySettings.stopsAtUnknownMember = true
        applySettings.minLeaseTTLSeconds = settings.minLeaseTTLSeconds
        applySettings.tokenLifetimeNanoseconds = settings.tokenLifetimeNanoseconds
        applySettings.tokenSigner = settings.tokenSigner
        applySettings.persistsLeaseCheckpoints = settings.persistsLeaseCheckpoints
        applySettings.ignoresV2Data = settings.ignoresV2Data
        let applier: Applier
        do throws(ApplyError) {
            applier = try Applier.open(store: store, mvcc: mvcc, settings: applySettings)
        } catch {
            throw .apply(error)
        }
        // Opening reads the whole file, and most of it will not be needed again soon.
        store.releaseReadPages()
        return applier
    }

    /// Throws an error if this version does not support the schema of the store (etcd v3.6
    /// `server/storage/schema/schema.go`).
    private func checkSchema(of store: Store) throws(NodeError) {
        guard store.appliedIndex > .zero else { return }
        guard store.appliedTerm > .zero else {
            throw .inconsistent(
                "the store has no term: it was written by etcd 3.4 or before; start it with etcd 3.5 first")
        }
        let problem: String?
        do throws(StoreError) { problem = try store.versionProblem() } catch { throw .store(error) }
        if let problem { throw .inconsistent(problem) }
    }
}

extension Store {
    /// Returns the reason why this server does not support the storage version; nil if it does.
    package func versionProblem() throws(StoreError) -> String? {
        guard let record = try value(.meta, key: MetaKey.storageVersion) else { return nil }
        guard let version = EtcdVersion(record.text) else { return "the store's version is invalid: \(record.text)" }
        return version.release <= EtcdVersion.newestReadable
            ? nil : "the store has version \(version), which is newer than this server supports"
    }
}

/// Completes or discards the installation of a snapshot that was interrupted by the end of the process.
///
/// ```
/// the process ended                                     effect at the next start
///   before the `.snap` file was saved                     the old file is used; the snapshot's file is removed
///   after that, before the state that commits the record  the old file is used; the snapshot's file is kept
///   after that, before the file was renamed               the snapshot's file replaces the old one now
///   after that                                            the snapshot's file is already in place
/// ```
/// (etcd v3.6 `server/storage/backend.go`, `RecoverSnapshotBackend`.)
struct InterruptedInstallation {
    let disk: any Disk
    let settings: NodeSettings

    /// Opens the store, and removes temporary files. If the log requires it, the file of a received snapshot replaces
    /// the store's file.
    ///
    /// - Returns: The store, and messages for the operator.
    func openStore() throws(NodeError) -> (Store, notes: [String]) {
        let opening = StoreOpening(disk: disk, settings: settings)
        let directory = SnapshotDirectory(disk: disk, path: settings.snapDirectory)
        var store = try opening.openStore(settings.storePath)
        do throws(NodeError) {
            // Until the store is locked, these files can belong to a running member.
            try onSnapshots { () throws(SnapshotError) in try directory.removeLeftovers() }
            let received = try onSnapshots { () throws(SnapshotError) in try directory.databases() }
            if received.isEmpty { return (store, []) }
            // This start fails. The log may return, and need one of the files.
            if store.appliedIndex > .zero, try !Node.hasLog(disk: disk, settings: settings) { return (store, []) }
            var notes: [String] = []
            if let record = try newestRecord(), record.index > store.appliedIndex.rawValue,
                received.contains(LogIndex(record.index))
            {
                reached(.nodeInstallationCompletedAtStart)
                let index = LogIndex(record.index)
                try checkReceivedFile(of: record)
                try onSnapshots { () throws(SnapshotError) in
                    try directory.moveDatabase(of: index, at: settings.storePath)
                }
                store.close()
                store = try opening.openStore(settings.storePath)
                notes = ["recovered the store from the snapshot at \(index), whose installation was interrupted"]
            }
            if notes.isEmpty { reached(.nodeReceivedFileRemovedAtStart) }
            return (store, notes + (try removeReceivedFiles(from: directory, storeIndex: store.appliedIndex)))
        } catch {
            store.close()
            throw error
        }
    }

    /// Removes the received files to make room for the leader's next snapshot. Returns messages for the operator.
    ///
    /// A file with a `.snap` file stays as long as it is newer than the store. The log may have recorded it and then
    /// lost its end, so that the file is the only copy of acknowledged entries.
    private func removeReceivedFiles(from directory: SnapshotDirectory, storeIndex: LogIndex) throws(NodeError)
        -> [String]
    {
        try onSnapshots { () throws(SnapshotError) in
            let kept = try directory.databasesWithSnapshots(after: storeIndex)
            try directory.removeDatabases(before: LogIndex(.max), keeping: kept)
            return kept.map {
                "ignored \(SnapshotName.database(index: $0)), which is newer than the store, but not in the log; if a "
                    + "log segment was lost, copy this file now, because it will be removed later"
            }
        }
    }

    /// Verifies that a received file contains the entries of its snapshot, before it replaces a usable store.
    private func checkReceivedFile(of record: WALSnapshot) throws(NodeError) {
        let index = LogIndex(record.index)
        let name = SnapshotName.database(index: index)
        let store: Store
        do throws(StoreError) {
            store = try Store.openReadOnly(disk: disk, path: "\(settings.snapDirectory)/\(name)")
        } catch {
            if case .corrupt(let problem) = error { throw .inconsistent("\(name) is damaged: \(problem)") }
            throw .store(error)
        }
        defer { store.close() }
        // The start compares later entries with the log, as for any store.
        guard store.appliedIndex > index || store.appliedIndex == index && store.appliedTerm == Term(record.term) else {
            throw .inconsistent("\(name) ends at entry \(store.appliedIndex) of term \(store.appliedTerm)")
        }
    }

    /// Returns the last valid snapshot record in the log; nil if there is none.
    private func newestRecord() throws(NodeError) -> WALSnapshot? {
        do throws(WALError) {
            guard try WALReader.exists(disk: disk, directory: settings.logDirectory) else { return nil }
            return try WALReader.validSnapshots(disk: disk, directory: settings.logDirectory).last
        } catch {
            throw .log(error)
        }
    }

    /// Returns the snapshot record from which to read the log: the last one whose entries the store contains.
    ///
    /// The store can be older than the last record, for example after the loss of its newest meta page.
    static func start(of records: [WALSnapshot], storeIndex: LogIndex) -> WALSnapshot? {
        records.last { $0.index <= storeIndex.rawValue } ?? records.last
    }

    private func onSnapshots<Result>(_ body: () throws(SnapshotError) -> Result) throws(NodeError) -> Result {
        do throws(SnapshotError) {
            return try body()
        } catch {
            throw .snapshot(error)
        }
    }
}
