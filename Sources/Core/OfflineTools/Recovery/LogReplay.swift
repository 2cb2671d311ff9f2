internal import Apply
internal import Auth
internal import Environment
internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import RaftStorage
internal import Store

/// The result of applying a whole log to an empty store.
///
/// A log can begin with the first entry of its cluster and still lack data: etcd creates one beside a restored
/// database that has no log (etcd issue 9109). An older version can also have executed an entry that is now
/// rejected. Only a comparison with the database shows this.
struct LogReplay {
    private let applier: Applier
    private var hasEnabledAuthentication = false

    /// Applies the entries.
    ///
    /// - Parameter revision: Later compactions remove no records, because the database may still have them.
    init(_ entries: [RaftEntry], to store: Store, compactingThrough revision: Int64) throws(RecoveryError) {
        assertAlways(store.appliedIndex == .zero, "the store is empty")
        do {
            applier = try Applier.open(store: store, mvcc: MVCCStore(store: store), settings: .permissive)
            for entry in entries {
                _ = try applier.apply(entry) { _ in .unwanted }
                if applier.auth.isEnabled { hasEnabledAuthentication = true }
                guard store.pendingByteCount > DirectoryRepair.commitByteCount else { continue }
                try applier.mvcc.finishCompactions(through: revision, commitByteCount: DirectoryRepair.commitByteCount)
                try store.commitChanges()
            }
        } catch {
            throw .failed("\(error)")
        }
    }

    /// Returns whether a damaged database has resulted from the log alone.
    ///
    /// Damage changes few of its readable records. A change that the log lacks shifts the revisions of all later ones.
    func explains(_ database: DatabaseCheck) -> Bool {
        if database.isAuthenticationEnabled, !hasEnabledAuthentication { return false }
        var equalCount = 0
        var otherCount = 0
        var unexplainedCount = 0
        _ = database.bolt.survey { bucket, key, value in
            guard bucket == Bucket.key.name, KeyHistoryCheck.isReadable(key: key, value: value) else { return }
            let replayed = try? applier.store.value(.key, key: Bytes(copying: key))
            if replayed == Bytes(copying: value) { return equalCount += 1 }
            otherCount += 1
            if !database.isDoubtful(Bytes(copying: key)) { unexplainedCount += 1 }
        }
        // A damaged record can be the only one, and its page may have no checksum.
        let toleratedCount = applier.mvcc.currentRevision > 1 ? 1 : 0
        return unexplainedCount <= toleratedCount && otherCount <= max(equalCount, toleratedCount)
    }
}

extension ApplySettings {
    /// Settings for the entries of a member whose flags are unknown. They reject nothing that it has applied.
    static var permissive: ApplySettings {
        var settings = ApplySettings()
        settings.minLeaseTTLSeconds = 1
        settings.maxLearnerCount = .max
        settings.ignoresV2Data = true
        return settings
    }
}
