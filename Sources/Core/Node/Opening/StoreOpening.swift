internal import Apply
internal import Environment
internal import MVCC
internal import Primitives
internal import Store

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
        let record: Bytes?
        do throws(StoreError) {
            record = try store.value(.meta, key: MetaKey.storageVersion)
        } catch {
            throw .store(error)
        }
        guard let record else { return }
        guard let version = EtcdVersion(record.text) else {
            throw .inconsistent("the store's version is invalid: \(record.text)")
        }
        guard version.release <= EtcdVersion.newestReadable else {
            throw .inconsistent("the store has version \(version), which is newer than this server supports")
        }
    }
}
