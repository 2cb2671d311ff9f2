internal import Environment
internal import EtcdMessages
internal import Primitives
internal import RaftStorage
internal import Store

/// Completes or discards the installation of a snapshot that was interrupted by the end of the process.
///
/// ```
/// the process ended                                     effect at the next start
///   before the record was in the log                      the old file is used; the snapshot's file is removed
///   after that, before the state that commits the record  the same: the record is not valid yet
///   after that, before the file was renamed               the snapshot's file replaces the old one now
///   after that                                            the snapshot's file is already in place
/// ```
/// (etcd v3.6 `server/storage/backend.go`, `RecoverSnapshotBackend`.)
struct InterruptedInstallation {
    let disk: any Disk
    let settings: NodeSettings

    /// Opens the store. If the log requires it, the file of a received snapshot replaces the store's file first.
    ///
    /// - Returns: The store, and a message for the operator.
    func openStore() throws(NodeError) -> (Store, note: String?) {
        let opening = StoreOpening(disk: disk, settings: settings)
        let directory = SnapshotDirectory(disk: disk, path: settings.snapDirectory)
        let received = try onSnapshots { () throws(SnapshotError) in try directory.databases() }
        var store = try opening.openStore(settings.storePath)
        if received.isEmpty { return (store, nil) }
        do throws(NodeError) {
            var note: String?
            if let record = try newestRecord(), record.index > store.appliedIndex.rawValue,
                received.contains(LogIndex(record.index))
            {
                reached(.nodeInstallationCompletedAtStart)
                let index = LogIndex(record.index)
                store.close()
                try onSnapshots { () throws(SnapshotError) in
                    try directory.moveDatabase(of: index, at: settings.storePath)
                }
                store = try opening.openStore(settings.storePath)
                guard store.appliedIndex == index, store.appliedTerm == Term(record.term) else {
                    throw .inconsistent(
                        "the file of the snapshot at \(index) contains entries up to \(store.appliedIndex)")
                }
                note = "recovered the store from the snapshot at \(index), whose installation was interrupted"
            }
            // Other received files are no longer needed: the leader sends another snapshot.
            if note == nil { reached(.nodeReceivedFileRemovedAtStart) }
            try onSnapshots { () throws(SnapshotError) in try directory.removeDatabases(before: LogIndex(.max)) }
            return (store, note)
        } catch {
            store.close()
            throw error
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
    /// A later record may belong to a snapshot that was never installed: its state was lost, and the member later
    /// received the same entries one by one.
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
