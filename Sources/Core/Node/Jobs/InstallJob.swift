internal import Apply
package import Environment
package import MVCC
internal import Store

/// Long operations on the files next to the database, mostly to install a snapshot from the leader.
///
/// The jobs must run in order: a disposal may remove a file whose name is used again by a later snapshot.
package enum InstallJob: Sendable {
    case prepare(SnapshotPreparation)
    case dispose(StoreDisposal)
    case saveIndex(IndexFile, storePath: String)

    /// Runs the job, on any thread but the loop's.
    package func run(disk: any Disk) -> JobResult {
        switch self {
        case .prepare(let preparation): return .snapshotPrepared(preparation.run(disk: disk))
        case .dispose(let disposal):
            disposal.run(disk: disk)
            return .disposed
        case .saveIndex(let file, let storePath):
            do throws(DiskError) {
                try file.write(disk: disk, storePath: storePath)
                return .indexSaved(nil)
            } catch {
                return .indexSaved(error)
            }
        }
    }
}

/// Releases unused resources that take long to release: files of gigabytes, and memory for millions of keys.
///
/// Unchecked because stores belong to one thread at a time. The loop thread keeps no reference to them.
package struct StoreDisposal: @unchecked Sendable {
    /// Held only to release its memory with this value, which has the last reference.
    private let applier: Applier?
    private let stores: [Store]
    private let paths: [String]

    /// - Parameters:
    ///   - stores: Stores to close.
    ///   - paths: Files to remove together with their page checksums, if they exist.
    init(applier: Applier? = nil, stores: [Store] = [], paths: [String] = []) {
        self.applier = applier
        self.stores = stores
        self.paths = paths
    }

    /// Closes the stores and removes the files. A file that cannot be removed is harmless, and is removed at the next
    /// start.
    fileprivate func run(disk: any Disk) {
        for store in stores { store.close() }
        for path in paths {
            try? disk.remove(path)
            try? disk.remove(Store.checksumsPath(of: path))
        }
    }
}
