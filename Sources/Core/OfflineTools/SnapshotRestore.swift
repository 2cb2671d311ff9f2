internal import Apply
package import Environment
internal import EtcdMessages
internal import MVCC
package import Node
internal import Primitives
internal import RaftStorage
internal import Store

/// Creates the data directory of one member of a new cluster, with the keys of a saved snapshot (etcd v3.6
/// `etcdutl/snapshot/v3_snapshot.go`, `Restore`).
///
/// The files are written in a `StagingDirectory`. After an interruption, the next restore removes the incomplete ones.
/// A missing or empty snapshot changes nothing.
package struct SnapshotRestore {
    package var snapshotPath: String
    package var dataDirectory: String
    /// Directory of the log (`--wal-dir`); nil for its default, in the data directory.
    package var logDirectory: String? {
        didSet { if logDirectory == restored.logDirectory { logDirectory = nil } }
    }
    /// Name of the member to create. It must be in `members`.
    package var name = "default"
    /// All members of the new cluster.
    package var members: [InitialMember]
    package var clusterToken = "etcd-cluster"
    /// True to accept a snapshot with a wrong digest or without one.
    package var skipsHashCheck = false
    /// The number to add to the snapshot's revision. All revisions of the snapshot then count as compacted, so that
    /// clients discard what they have cached. 0 keeps the revision.
    package var revisionIncrease: UInt64 = 0
    /// Changes the copy of the database first. Returns a further increase of the revision.
    var update: (Store) throws(OfflineError) -> UInt64 = { _ in 0 }

    private var staging: StagingDirectory { StagingDirectory(dataDirectory: dataDirectory) }

    /// The paths of the restored member, except for a separate log directory.
    private var restored: NodeSettings { NodeSettings(dataDirectory: dataDirectory) }

    /// The directory of the log; nil if it is in the member's directory, and therefore appears together with it.
    private var separateLogDirectory: String? {
        logDirectory?.hasPrefix(restored.memberDirectory + "/") == true ? nil : logDirectory
    }

    package init(snapshotPath: String, dataDirectory: String, members: [InitialMember]) {
        self.snapshotPath = snapshotPath
        self.dataDirectory = dataDirectory
        self.members = members
    }

    /// Creates the data directory.
    ///
    /// - Returns: The new revision if it was increased.
    @discardableResult
    package func run(on disk: any Disk) throws(OfflineError) -> Int64? {
        try checkTargets(disk)
        let source = try reporting { () throws(DiskError) in try disk.open(snapshotPath, .readOnly) }
        defer { source.close() }
        let snapshot = try reporting { () throws(DiskError) in try SavedSnapshot(source) }
        // The store would take an empty file for a new one.
        guard snapshot.databaseByteCount > 0 else { throw OfflineError("snapshot \"\(snapshotPath)\" is empty") }
        let lock = try lockStagingDirectory(disk)
        defer { lock.close() }
        // Another restore may have finished since the first check.
        try checkTargets(disk)
        var unfinished = NodeSettings(dataDirectory: staging.path)
        unfinished.walDirectory = logDirectory.map { path in
            separateLogDirectory == nil
                ? unfinished.memberDirectory + path.dropFirst(restored.memberDirectory.count)
                : "\(path).\(StagingDirectory.name)"
        }
        let bootstrap = ClusterBootstrap(members: members, clusterToken: clusterToken)
        do throws(OfflineError) {
            try reporting { () throws(DiskError) in
                try disk.removeTree(unfinished.memberDirectory)
                try disk.removeTree(unfinished.logDirectory)
                try DataDirectory.make(unfinished.snapDirectory, disk)
            }
            try copyDatabase(of: snapshot, to: unfinished.storePath, disk)
            let revision: Int64?
            do {
                let store = try BackendFile(disk: disk, path: unfinished.storePath).openExisting()
                defer { store.close() }
                revision = try changeDatabase(store, bootstrap)
            }
            try writeLog(unfinished, bootstrap, disk)
            try reporting { () throws(DiskError) in try finish(unfinished, releasing: lock, disk) }
            return revision
        } catch {
            staging.abandon(disk)
            try? disk.removeTree(unfinished.logDirectory)
            throw error
        }
    }

    /// Throws if a restore or a repair has begun in the data directory, and has not finished.
    ///
    /// - Parameter settings: The settings of a member without a log, which would otherwise start with no keys.
    package static func checkNoneIsUnfinished(for settings: NodeSettings, on disk: any Disk) throws(OfflineError) {
        let path = StagingDirectory(dataDirectory: settings.dataDirectory).path
        guard try reporting({ () throws(DiskError) in try disk.exists(path) }) else { return }
        throw OfflineError(
            "the restore of \"\(settings.dataDirectory)\" is incomplete: repeat it, or remove \"\(path)\" to start without it"
        )
    }

    /// Completes a restore without `--wal-dir` for a member that starts with that flag. Does nothing for other
    /// directories.
    ///
    /// etcd finds no log then, and creates a cluster from its own flags and the restored keys (etcd v3.6
    /// `server/etcdserver/bootstrap.go`). The members and the token of the restore therefore do not apply. The new log
    /// appears last, so that the next start repeats an interrupted attempt.
    ///
    /// - Parameter settings: The settings of a member that has no log in its log directory.
    /// - Returns: True if the log was created.
    package static func createSeparateLog(for settings: NodeSettings, on disk: any Disk) throws(OfflineError) -> Bool {
        guard case .newCluster(let members) = settings.clusterStart, !members.isEmpty else { return false }
        var restore = SnapshotRestore(
            snapshotPath: settings.storePath, dataDirectory: settings.dataDirectory, members: members)
        restore.name = settings.name
        guard try restore.hasUnusedLog(disk) else { return false }
        // The store's lock excludes other starts, one of which may have created the log in the meantime.
        let store = try BackendFile(disk: disk, path: settings.storePath).openExisting()
        defer { store.close() }
        let hasLog = try reporting { () throws(NodeError) in try Node.hasLog(disk: disk, settings: settings) }
        guard store.appliedTerm == ClusterBootstrap.term, !hasLog else { return false }
        var unfinished = restore.restored
        // The log directory itself stays, because it can be a link or a mount point.
        unfinished.walDirectory = "\(settings.logDirectory)/\(StagingDirectory.name)"
        let bootstrap = ClusterBootstrap(members: members, clusterToken: settings.clusterToken)
        try reporting { () throws(DiskError) in try disk.removeTree(unfinished.logDirectory) }
        _ = try restore.changeDatabase(store, bootstrap)
        try restore.writeLog(unfinished, bootstrap, disk)
        try reporting { () throws(DiskError) in
            let segments = try disk.list(unfinished.logDirectory)
            assertAlways(segments.count == 1, "one renaming completes the log")
            try disk.rename("\(unfinished.logDirectory)/\(segments[0])", to: "\(settings.logDirectory)/\(segments[0])")
            try disk.syncDirectory(settings.logDirectory)
            try disk.syncDirectory(DataDirectory.parent(of: settings.logDirectory))
            try disk.removeDirectory(unfinished.logDirectory)
        }
        return true
    }

    /// Returns whether the data directory contains a log that has not reached the term of an election.
    private func hasUnusedLog(_ disk: any Disk) throws(OfflineError) -> Bool {
        let directory = restored.logDirectory
        return try reporting { () throws(WALError) in
            guard try WALReader.exists(disk: disk, directory: directory) else { return false }
            let start = try WALReader.validSnapshots(disk: disk, directory: directory).last
            return try WALReader.read(disk: disk, directory: directory, from: start).hardState.term
                == ClusterBootstrap.term.rawValue
        }
    }

    private func checkTargets(_ disk: any Disk) throws(OfflineError) {
        let isFree = try reporting { () throws(DiskError) in
            guard try disk.exists(dataDirectory) else { return true }
            guard try disk.exists(staging.path) else { return try disk.list(dataDirectory).isEmpty }
            // The directory was empty before the unfinished restore. A rejected start may have added certificates.
            let isOwn = try Set(disk.list(staging.path)).isSubset(of: ["member", StagingDirectory.lockName])
            return try !disk.exists(restored.memberDirectory) && isOwn
        }
        guard isFree else { throw OfflineError("data-dir \"\(dataDirectory)\" not empty or could not be read") }
        if let logDirectory, try reporting({ () throws(DiskError) in try disk.exists(logDirectory) }) {
            throw OfflineError("wal-dir \"\(logDirectory)\" exists")
        }
    }

    private func lockStagingDirectory(_ disk: any Disk) throws(OfflineError) -> any DiskFile {
        do throws(DiskError) {
            return try staging.lock(disk)
        } catch {
            throw OfflineError(
                error.kind == .locked ? "data-dir \"\(dataDirectory)\" is used by another restore" : "\(error)")
        }
    }

    // MARK: Database

    private func copyDatabase(of snapshot: SavedSnapshot, to path: String, _ disk: any Disk) throws(OfflineError) {
        guard snapshot.digest != nil || skipsHashCheck else {
            throw OfflineError("snapshot missing hash but --skip-hash-check=false")
        }
        let target = try reporting { () throws(DiskError) in try disk.open(path, .createNew) }
        defer { target.close() }
        try reporting { () throws(DiskError) in try snapshot.copyDatabase(to: target) }
        if !skipsHashCheck { try snapshot.check(copy: target) }
    }

    /// Replaces everything in the database that refers to the old cluster: its members and the position in its log.
    /// Returns the new revision if it was increased.
    private func changeDatabase(_ store: Store, _ bootstrap: ClusterBootstrap) throws(OfflineError) -> Int64? {
        let increase = try revisionIncrease + update(store)
        try reporting { () throws(StoreError) in
            let cluster = try Cluster(store: store)
            cluster.replace(
                by: MembershipImage(
                    members: bootstrap.members, version: cluster.version, confState: bootstrap.confState))
        }
        let revision = increase > 0 ? try increaseRevision(store, by: increase) : nil
        let index = UInt64(bootstrap.members.count)
        store.put(.meta, key: MetaKey.consistentIndex, value: Bytes(bigEndian: index))
        store.put(.meta, key: MetaKey.term, value: Bytes(bigEndian: ClusterBootstrap.term.rawValue))
        try reporting { () throws(BoltError) in try store.commitChanges() }
        return revision
    }

    /// Adds an empty record with the new revision, and schedules a compaction there. Members execute it when they
    /// start. Returns the new revision.
    private func increaseRevision(_ store: Store, by revisionIncrease: UInt64) throws(OfflineError) -> Int64 {
        let latest = try reporting { () throws(MVCCError) in try MVCCStore(store: store).currentRevision }
        guard revisionIncrease <= UInt64(clamping: MVCCStore.greatestRestoredRevision - latest) else {
            throw OfflineError("revision \(latest) cannot be increased by \(revisionIncrease)")
        }
        let revision = latest + Int64(revisionIncrease)
        let key = Revision(main: revision, sub: 0).bucketKey()
        store.put(.key, key: key, value: [])
        store.put(.meta, key: MetaKey.scheduledCompactRevision, value: key)
        return revision
    }

    // MARK: Log

    /// Writes a log that starts with a snapshot after the first entries of the new cluster. etcd 3.5 reads the members
    /// from the `.snap` file.
    private func writeLog(
        _ unfinished: NodeSettings, _ bootstrap: ClusterBootstrap, _ disk: any Disk
    ) throws(OfflineError) {
        guard let own = bootstrap.members.first(where: { $0.name == Bytes(text: name) }) else {
            throw OfflineError("couldn't find local name \"\(name)\" in the initial cluster configuration")
        }
        let members = bootstrap.members.map { V2StoreMember(id: $0.id, peerURLs: $0.peerURLs, name: $0.name) }
        let contents = SnapshotContents(
            index: LogIndex(UInt64(members.count)), term: ClusterBootstrap.term, confState: bootstrap.confState,
            membership: V2StoreMembership(members: members))
        try reporting { () throws(SnapshotError) in
            try SnapshotDirectory(disk: disk, path: unfinished.snapDirectory).save(contents.raftSnapshot)
        }
        var metadata = WALMetadata()
        metadata.nodeID = own.id.rawValue
        metadata.clusterID = bootstrap.clusterID.rawValue
        var state = HardState()
        state.term = ClusterBootstrap.term.rawValue
        state.vote = bootstrap.members[0].id.rawValue
        state.commit = contents.index.rawValue
        try reporting { () throws(WALError) in
            let writer = try WALWriter.create(disk: disk, directory: unfinished.logDirectory, metadata: metadata)
            defer { writer.close() }
            try writer.append(state: state, entries: bootstrap.entries)
            try writer.saveSnapshot(contents.record)
        }
    }

    /// Gives the complete directories their final names.
    ///
    /// A separate log directory comes last: a member does not start with a database without a log, but it would start
    /// with a log without a database.
    private func finish(_ unfinished: NodeSettings, releasing lock: any DiskFile, _ disk: any Disk) throws(DiskError) {
        try staging.finish(releasing: lock, disk)
        if let logDirectory = separateLogDirectory {
            try disk.rename(unfinished.logDirectory, to: logDirectory)
            try disk.syncDirectory(DataDirectory.parent(of: logDirectory))
        }
    }
}

/// The place in which a restore or a repair writes the files of a member.
///
/// ```
/// data directory ── restore.tmp/lock                                       excludes other restores and repairs
///              ├─── restore.tmp/member ── snap/db, snap/*.snap, wal/*      built and synced
///              └─── member                                                 renamed when complete
/// ```
/// An interruption or a failure therefore leaves no directory from which a member would start with incomplete data.
struct StagingDirectory {
    static let name = "restore.tmp"
    static let lockName = "lock"

    let dataDirectory: String

    var path: String { "\(dataDirectory)/\(Self.name)" }
    private var memberDirectory: String { "\(path)/member" }

    /// Creates the directory if necessary, and returns its locked file.
    func lock(_ disk: any Disk) throws(DiskError) -> any DiskFile {
        // Removes a symbolic link, which could lead to the data of another member.
        do throws(DiskError) {
            try disk.remove(path)
        } catch {
            guard error.kind == .notFound || error.kind == .isDirectory else { throw error }
        }
        try DataDirectory.make(path, disk)
        let file = try disk.open("\(path)/\(Self.lockName)", .create)
        try file.lock(.flock)
        return file
    }

    /// Moves the complete member to the data directory.
    func finish(releasing lock: any DiskFile, _ disk: any Disk) throws(DiskError) {
        try disk.syncDirectory(memberDirectory)
        try disk.rename(memberDirectory, to: "\(dataDirectory)/member")
        // The member now excludes other restores. NFS cannot remove a directory with an open file.
        lock.close()
        try disk.removeTree(path)
        try disk.syncDirectory(dataDirectory)
    }

    /// Tries to remove an incomplete member, which may fill the disk. The directory above it stays, and prevents a
    /// start without keys.
    func abandon(_ disk: any Disk) { try? disk.removeTree(memberDirectory) }
}
