internal import Apply
internal import Environment
internal import EtcdMessages
internal import Primitives
package import RaftStorage
package import Store

/// The steps to record a snapshot in the log, for snapshots of this member and of the leader.
///
/// ```
/// store synced   .snap saved   record synced   older segments released
///      1 ────────────> 2 ────────────> 3 ────────────> 4
/// ```
/// Each step requires the previous one (ordering rule 6; etcd v3.7 `server/storage/storage.go`). For a snapshot from
/// the leader, step 1 comes between 3 and 4: its file is synced first under a temporary name, and replaces the store's
/// file at that point.
struct SnapshotRecord: Sendable {
    var contents: SnapshotContents
    private let disk: any Disk
    private let settings: NodeSettings

    private var directory: SnapshotDirectory { SnapshotDirectory(disk: disk, path: settings.snapDirectory) }

    init(_ contents: SnapshotContents, disk: any Disk, settings: NodeSettings) {
        self.contents = contents
        self.disk = disk
        self.settings = settings
    }

    /// Executes step 2.
    ///
    /// - Parameter snapshot: The encoded contents.
    func saveFile(_ snapshot: RaftSnapshot) throws(NodeError) {
        try onSnapshots { () throws(SnapshotError) in try directory.save(snapshot) }
    }

    /// Executes step 3. The record is durable when this method returns.
    func write(to writer: WALWriter) throws(NodeError) {
        do throws(WALError) {
            try writer.saveSnapshot(contents.record)
        } catch {
            throw .log(error)
        }
    }

    /// Executes step 4: removes the log segments and `.snap` files that are no longer needed, except for the number
    /// that the settings keep. No other method removes log segments.
    func release(_ writer: WALWriter) throws(NodeError) {
        do throws(WALError) {
            writer.releaseSegments(through: contents.index)
            try writer.purge(keeping: settings.maxWALCount)
        } catch {
            throw .log(error)
        }
        try onSnapshots { () throws(SnapshotError) in try directory.purge(keeping: settings.maxSnapshotCount) }
    }

    /// Renames the file from the leader so that the next start finds it.
    func renameDatabase(_ path: String) throws(NodeError) {
        try onSnapshots { () throws(SnapshotError) in try directory.takeDatabase(path, of: contents.index) }
    }

    /// Replaces the store's file with the one from the leader, and its page checksums, which are stored for `path`.
    func replaceDatabase(receivedAs path: String) throws(NodeError) {
        try onSnapshots { () throws(SnapshotError) in
            try directory.moveDatabase(
                of: contents.index, at: settings.storePath, checksums: Store.checksumsPath(of: path))
        }
    }

    /// Removes the files of earlier snapshots from the leader that were not installed. None of them is open.
    func removeOlderDatabases() throws(NodeError) {
        try onSnapshots { () throws(SnapshotError) in try directory.removeDatabases(before: contents.index) }
    }

    private func onSnapshots(_ body: () throws(SnapshotError) -> Void) throws(NodeError) {
        do throws(SnapshotError) {
            try body()
        } catch {
            throw .snapshot(error)
        }
    }
}

extension SnapshotContents {
    /// Reads the contents of a snapshot from a view of the store's file: its index, term, configuration and members
    /// (ordering rule 11).
    package init(_ view: StoreView) throws(StoreError) {
        let cluster = try ClusterRecords(view)
        self.init(
            index: LogIndex(try view.number(.meta, key: MetaKey.consistentIndex)),
            term: Term(try view.number(.meta, key: MetaKey.term)), confState: cluster.confState,
            membership: V2StoreMembership(members: cluster.members, removed: cluster.removed, version: cluster.version))
    }
}

extension V2StoreMembership {
    init(members: [ClusterMember], removed: some Sequence<MemberID>, version: EtcdVersion?) {
        self.init(
            members: members.map { member in
                V2StoreMember(
                    id: member.id, peerURLs: member.peerURLs, isLearner: member.isLearner, name: member.name,
                    clientURLs: member.clientURLs)
            }, removed: removed.sorted(), clusterVersion: version.map { Bytes(text: $0.description) })
    }
}
