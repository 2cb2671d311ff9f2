internal import Apply
package import Environment
internal import EtcdMessages
package import MVCC
internal import Primitives
internal import Raft
package import RaftStorage
internal import Store

/// Opens a member, with an empty or an existing data directory (ordering rule 7).
extension Node {
    /// A member that is ready to start, the log for the log thread, and messages for the operator.
    package struct Opened {
        package let node: Node
        package let writer: WALWriter
        package let notes: [String]
    }

    /// Returns whether there is a log. The data directory then determines the member and its cluster.
    package static func hasLog(disk: any Disk, settings: NodeSettings) throws(NodeError) -> Bool {
        do throws(WALError) {
            return try WALReader.exists(disk: disk, directory: settings.logDirectory)
        } catch {
            throw .log(error)
        }
    }

    /// Opens the data directory. If it is empty, creates the member according to `NodeSettings.clusterStart`.
    ///
    /// - Parameters:
    ///   - monotonicNanoseconds: The current time of the monotonic clock, which later ticks continue.
    ///   - unixNanoseconds: The Unix time. It prevents repeated request IDs.
    ///   - report: Called regularly with the progress while a large store is read.
    package static func open(
        disk: any Disk, settings: NodeSettings, monotonicNanoseconds now: UInt64, unixNanoseconds: Int64,
        report: (RestoreProgress) -> Void = { _ in }
    ) throws(NodeError) -> Opened {
        var notes: [String] = []
        do throws(DiskError) {
            notes += try DataDirectory.prepare(disk, settings)
        } catch {
            throw .disk(error)
        }
        let (store, recovered) = try InterruptedInstallation(disk: disk, settings: settings).openStore()
        notes += recovered
        do throws(NodeError) {
            let opening = NodeOpening(disk: disk, settings: settings, store: store)
            return try opening.open(now: now, unixNanoseconds: unixNanoseconds, notes: notes, report)
        } catch {
            store.close()
            throw error
        }
    }
}

/// Opens a member whose store is already open.
struct NodeOpening {
    let disk: any Disk
    let settings: NodeSettings
    let store: Store

    func open(
        now: UInt64, unixNanoseconds: Int64, notes: [String], _ report: (RestoreProgress) -> Void
    ) throws(NodeError) -> Node.Opened {
        let hasIndexFile: Bool
        do throws(DiskError) {
            hasIndexFile = try disk.exists(IndexFile.path(of: settings.storePath))
        } catch {
            throw .disk(error)
        }
        let applier = try StoreOpening(disk: disk, settings: settings).openApplier(
            store, usesIndexFile: hasIndexFile, report)
        var log = try openLog(beside: applier.cluster)
        // The entries would be applied a second time.
        guard log.isNew || store.appliedIndex > .zero || applier.mvcc.currentRevision <= 1 else {
            throw .inconsistent("the store has keys, but no index of its last entry")
        }
        var notes = notes + addressSpaceNotes + truncationNotes(log)
        notes += try recoverMembership(log, applier)
        // Raft needs the configuration that results from all committed entries, so apply them first.
        var replay = Replay(
            maxUncommittedByteCount: settings.maxUncommittedByteCount,
            pace: CompactionPace(sliceRecordCount: settings.compactionSliceCount))
        try replay.apply(log.committedEntries, to: applier)
        if settings.forcesNewCluster {
            try replay.apply(try forceNewCluster(&log, applier.cluster, notes: &notes), to: applier)
            guard applier.cluster.isAlone(MemberID(log.metadata.nodeID)) else {
                throw .inconsistent("the other members cannot be removed from the cluster")
            }
        }
        let etcdVersion = try etcdVersion(beside: applier.cluster)
        let raftLog = raftLog(log)
        let memberID = MemberID(log.metadata.nodeID)
        notes += voteNotes(memberID, applier.cluster.confState)
        var raftSettings = RaftSettings(seed: memberID.rawValue ^ UInt64(bitPattern: unixNanoseconds))
        raftSettings.electionTicks = settings.electionTickCount
        raftSettings.maxPendingByteCount = settings.maxPendingLogByteCount
        let raft = Raft(
            id: memberID, hardState: log.hardState, configuration: applier.cluster.confState, log: raftLog,
            settings: raftSettings)
        let requestIDs = RequestIDGenerator(
            member: memberID, unixNanoseconds: unixNanoseconds, monotonicNanoseconds: now)
        let state = NodeState(
            settings: settings, memberID: memberID, clusterID: ClusterID(log.metadata.clusterID),
            etcdVersion: etcdVersion, raft: raft, applier: applier, requestIDs: requestIDs, now: now,
            unixNanoseconds: unixNanoseconds)
        for event in replay.events { state.emit(.event(event)) }
        // The process may have ended before a required snapshot was recorded. The store can contain the entry although
        // no snapshot record covers it yet. A long log, such as that of etcd, must not be loaded at every start.
        let isLong = log.entries.reduce(0) { $0 + ($1.data?.count ?? 0) } >= settings.snapshotByteCount
        let isForced = (applier.cluster.isSchemaAhead || isLong) && LogIndex(log.snapshot.index) < store.appliedIndex
        let node = Node(
            state, snapshotIndex: LogIndex(log.snapshot.index),
            forcedSnapshotIndex: replay.forcedSnapshotIndex ?? (isForced ? store.appliedIndex : nil), isNew: log.isNew)
        return Node.Opened(node: node, writer: log.writer, notes: notes)
    }

    private var addressSpaceNotes: [String] {
        guard store.greatestByteCount < BoltSettings().reservedByteCount else { return [] }
        return [
            "the address space of the process is limited (ulimit -v): the store cannot grow beyond \(store.greatestByteCount) bytes"
        ]
    }

    private func truncationNotes(_ log: OpenLog) -> [String] {
        guard let truncation = log.truncation else { return [] }
        return [
            "truncated the WAL after an interrupted write: removed \(truncation.byteCount) bytes after offset "
                + "\(truncation.offset) of \(truncation.segment); its last entry is \(log.lastIndex), "
                + "\(log.entries.count) entries after the snapshot"
        ]
    }

    /// Returns the etcd version that the member presents at its start. It matches the cluster, unless a version is
    /// configured.
    private func etcdVersion(beside cluster: Cluster) throws(NodeError) -> EtcdVersion {
        let known = [cluster.version, cluster.storageVersion].compactMap(\.self).max() ?? settings.clusterVersion
        let version = settings.etcdVersion ?? EtcdVersion.presented(beside: known)
        guard cluster.admits(server: version) else {
            throw .olderThanCluster(server: version.release, cluster: cluster.version ?? version)
        }
        return version
    }
}

/// The entries that a start applies, because the store does not contain them yet.
private struct Replay {
    let maxUncommittedByteCount: Int
    var pace: CompactionPace
    /// Index of the last entry that requires a snapshot at once; nil if there is none.
    private(set) var forcedSnapshotIndex: LogIndex?
    /// Events to report once the member runs.
    private(set) var events: [NodeEvent] = []

    mutating func apply(_ entries: ArraySlice<RaftEntry>, to applier: Applier) throws(NodeError) {
        for entry in entries {
            if applier.store.pendingByteCount > maxUncommittedByteCount {
                reached(.nodeReplayCommitted)
                // Opening the log has synced its entries (ordering rule 3).
                do throws(BoltError) { try applier.store.commitChanges() } catch { throw NodeError(error) }
            }
            do throws(ApplyError) {
                let outcome = try applier.apply(entry) { _ in .unwanted }
                if outcome.forcesSnapshot { forcedSnapshotIndex = LogIndex(entry.index) }
                if let error = outcome.reasonForSkipping(entry) {
                    events.append(.entrySkipped(LogIndex(entry.index), error))
                }
            } catch {
                throw .apply(error)
            }
            pace.applied(entry, to: applier.mvcc)
            while pace.isBehind(applier.mvcc) {
                do throws(MVCCError) { _ = try pace.step(applier.mvcc) } catch { throw .mvcc(error) }
            }
        }
    }
}

/// Creates the directories of a member (etcd v3.6 `server/storage/datadir`).
package enum DataDirectory {
    /// Creates and syncs the missing directories. Returns warnings for the operator.
    static func prepare(_ disk: any Disk, _ settings: NodeSettings) throws(DiskError) -> [String] {
        var notes: [String] = []
        if let status = try disk.status(settings.dataDirectory), status.permissions & 0o077 != 0 {
            notes.append(
                "the data directory \(settings.dataDirectory) can be read by others "
                    + "(mode \(octal(status.permissions))); mode 700 is recommended")
        }
        try make(settings.snapDirectory, disk)
        for directory in [settings.memberDirectory, settings.dataDirectory] { try disk.syncDirectory(directory) }
        try make(parent(of: settings.logDirectory), disk)
        return notes
    }

    /// Creates a directory and its missing parents, and syncs their parents. Existing directories further up are not
    /// synced: the process may not be allowed to read them, which syncing requires.
    package static func make(_ directory: String, _ disk: any Disk) throws(DiskError) {
        var missing: [String] = []
        var path = directory
        while path != "/", try !disk.exists(path) {
            missing.append(path)
            path = parent(of: path)
        }
        try disk.makeDirectory(directory)
        for path in missing { try disk.syncDirectory(parent(of: path)) }
    }

    private static func octal(_ permissions: UInt16) -> String { String(permissions, radix: 8) }

    package static func parent(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/"), slash != path.startIndex else { return "/" }
        return String(path[..<slash])
    }
}
