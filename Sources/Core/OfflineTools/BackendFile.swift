package import Environment
package import EtcdMessages
internal import MVCC
package import Primitives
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
        try reporting { () throws(BoltError) in try store.commitChanges() }
        return (store.sizeByteCount, store.sizeInUseByteCount)
    }

    /// Opens the file for changes. Does not create it.
    func openExisting() throws(OfflineError) -> Store {
        try reporting { () throws(DiskError) in _ = try disk.byteCount(of: path) }
        return try reporting { () throws(StoreError) in try Store.open(disk: disk, path: path) }
    }
}

/// The facts about a backend file that `snapshot status` prints.
package struct BackendStatus: Equatable, Sendable {
    /// CRC-32C of the names, keys and values of all buckets.
    package var hash: UInt32
    /// Revision of the newest record; 0 if there is none.
    package var revision: Int64
    /// Number of keys that exist at this revision.
    package var keyCount: Int
    /// Length of the file in bytes, up to its last page in use.
    package var byteCount: Int
    /// Version of the storage schema, such as `3.6.0`; empty for files of etcd 3.5 and earlier.
    package var version: Bytes
}

extension BackendFile {
    /// Verifies the file and returns its status (etcd v3.6 `etcdutl/snapshot/v3_snapshot.go`, `Status`).
    ///
    /// Unlike etcdutl, it also verifies the digest of a saved snapshot. A snapshot with a wrong digest cannot be
    /// restored.
    package func status() throws(OfflineError) -> BackendStatus {
        let file = try reporting { () throws(BoltError) in
            try BoltFile.openReadOnly(disk: disk, path: path)
        }
        defer { file.close() }
        do throws(BoltError) {
            try file.check()
        } catch {
            throw OfflineError("snapshot file integrity check failed. 1 errors found.\n\(error)")
        }
        let view = file.pin()
        var status = BackendStatus(hash: 0, revision: 0, keyCount: 0, byteCount: file.sizeByteCount, version: [])
        try reporting { () throws(BoltError) in
            status.version = try view.get(bucket: Bucket.meta.name, key: MetaKey.storageVersion) ?? []
        }
        var keys = KeyCounter()
        var checksum = CRC32C()
        for bucket in try reporting({ () throws(BoltError) in try view.bucketNames() }) {
            checksum.update(bucket)
            try reporting { () throws(BoltError) in
                try view.scan(bucket: bucket, from: [], to: nil) { key, value in
                    unsafe key.withUnsafeBytes { unsafe checksum.update($0) }
                    unsafe value.withUnsafeBytes { unsafe checksum.update($0) }
                    return bucket != Bucket.key.name || keys.add(key, value)
                }
            }
        }
        try reporting { () throws(StoreError) in if let problem = keys.problem { throw problem } }
        status.hash = checksum.value
        status.revision = keys.revision
        status.keyCount = keys.existing.count
        try verifyDigest()
        return status
    }

    private func verifyDigest() throws(OfflineError) {
        let file = try reporting { () throws(DiskError) in try disk.open(path, .readOnly) }
        defer { file.close() }
        try reporting({ () throws(DiskError) in try SavedSnapshot(file) }).checkDatabase()
    }
}

/// Counts the existing keys. Only the keys are in memory, not their values.
private struct KeyCounter {
    var existing: Set<Bytes> = []
    var revision: Int64 = 0
    var problem: StoreError?

    /// Adds a record of the `key` bucket, in key order. Returns false if it is malformed.
    mutating func add(_ key: RawSpan, _ value: RawSpan) -> Bool {
        do throws(StoreError) {
            let record = try BucketRecord(key: key, value: value)
            revision = record.revision.main
            let name = record.name(in: value)
            if record.isTombstone { existing.remove(name) } else { existing.insert(name) }
            return true
        } catch {
            problem = error
            return false
        }
    }
}
