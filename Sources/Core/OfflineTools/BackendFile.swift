package import Environment
package import EtcdMessages
internal import MVCC
internal import Primitives
internal import Store

/// The backend file of a member that is not running, or a saved snapshot.
package struct BackendFile {
    /// The size of the database with and without its free pages.
    package typealias Sizes = (byteCount: Int, inUseByteCount: Int)

    let disk: any Disk
    package let path: String

    package init(disk: any Disk, path: String) {
        self.disk = disk
        self.path = path
    }

    /// Returns the hash of all keys at a revision (etcd v3.6 `etcdutl/etcdutl/hashkv_command.go`).
    ///
    /// - Parameter revision: 0 for the current revision.
    package func keyspaceHash(revision: Int64) throws(OfflineError) -> KeyspaceHash {
        let store = try reporting { () throws(StoreError) in try Store.openReadOnly(disk: disk, path: path) }
        defer { store.close() }
        do throws(MVCCError) {
            let mvcc = try MVCCStore(store: store)
            let job = try mvcc.beginHashKV(revision: revision)
            defer { mvcc.release(job) }
            return try job.run()
        } catch .etcd(let error) {
            // Only errors in responses have this prefix.
            throw OfflineError(String(error.message.trimmingPrefix("etcdserver: ")))
        } catch {
            throw OfflineError("\(error)")
        }
    }

    /// Moves the pages to the start of the file and truncates it (etcd v3.6 `etcdutl/etcdutl/defrag_command.go`).
    /// The file is valid at any time, also after a crash.
    ///
    /// - Parameter begin: Receives the sizes before the defragmentation.
    /// - Returns: The sizes after it.
    @discardableResult
    package func defragment(begin: (Sizes) -> Void = { _ in }) throws(OfflineError) -> Sizes {
        let store = try openExisting()
        defer { store.close() }
        begin((store.sizeByteCount, store.sizeInUseByteCount))
        store.beginDefragmentation()
        try store.commitChanges()
        return (store.sizeByteCount, store.sizeInUseByteCount)
    }

    /// Opens the file for changes. Does not create it.
    func openExisting() throws(OfflineError) -> Store {
        try reporting { () throws(DiskError) in _ = try disk.byteCount(of: path) }
        return try reporting { () throws(StoreError) in try Store.open(disk: disk, path: path) }
    }
}

extension Store {
    /// Commits all changes to the file, and completes a defragmentation if one is in progress.
    func commitChanges() throws(OfflineError) {
        freeze()
        while var committer = beginCommit(syncedIndex: appliedIndex, continuesDefragmentation: true) {
            finishCommit(try reporting { () throws(BoltError) in try committer.run() })
        }
    }
}
