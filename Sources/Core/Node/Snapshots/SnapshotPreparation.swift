internal import Apply
package import Environment
internal import EtcdMessages
package import Primitives
internal import RaftStorage
internal import Store

/// Verifies and opens a snapshot from the leader, on any thread but the loop's. Opening a file of 1 GiB takes a second,
/// and a member that does not respond for so long loses its leader.
///
/// Only valid snapshots are passed to Raft. A damaged file, or one that does not match its message, is rejected without
/// any loss.
package struct SnapshotPreparation: Sendable {
    /// The `MsgSnap` that announced the file.
    private(set) var message: RaftMessage
    /// Path of the synced file.
    let path: String
    let settings: NodeSettings

    init(message: RaftMessage, path: String, settings: NodeSettings) {
        self.message = message
        self.path = path
        self.settings = settings
    }

    /// Index of the last entry in the file, according to the message.
    package var index: LogIndex { LogIndex(message.snapshot?.metadata.index ?? 0) }
    /// The member that sent the snapshot.
    package var sender: MemberID { MemberID(message.from) }

    /// Verifies and opens the file.
    package func run(disk: any Disk) -> PreparedSnapshot {
        let opening = StoreOpening(disk: disk, settings: settings)
        do throws(NodeError) {
            try requireFile(on: disk)
            let store = try opening.openStore(path)
            do throws(NodeError) {
                var contents = try check(store)
                let applier = try opening.openApplier(store) { _ in }
                let image = try membersInMessage(for: applier.cluster)
                let lacksMemberChanges =
                    contents.index > index && image.map { applier.cluster.mayBeNewer(than: $0, of: sender) } ?? false
                if let image {
                    applier.cluster.replace(by: image)
                    contents.membership = V2StoreMembership(
                        members: image.members, removed: image.removed, version: image.version)
                }
                if !lacksMemberChanges { try correctConfiguration(applier.cluster, &contents) }
                let opened = PreparedSnapshot.Opened(
                    applier: applier, record: SnapshotRecord(contents, disk: disk, settings: settings),
                    lacksMemberChanges: lacksMemberChanges)
                return PreparedSnapshot(preparation: self, result: .success(opened))
            } catch {
                store.close()
                throw error
            }
        } catch {
            return PreparedSnapshot(preparation: self, result: .failure(error))
        }
    }

    /// Returns the snapshot with a message for the file's last entry.
    ///
    /// A killed etcd can lose its last commit index, although its database contains the entries. As the leader, it then
    /// announces an earlier entry until it commits a new one, for which it may need this member. The further entries
    /// are committed, so the leader's log contains them, and it accepts their acknowledgement.
    func advanced(to contents: SnapshotContents) -> SnapshotPreparation {
        guard contents.index > index else { return self }
        var advanced = self
        advanced.message.snapshot?.metadata = contents.raftSnapshot.metadata
        return advanced
    }

    /// Returns the members in the message if the leader runs etcd 3.5: that version does not keep the members in the
    /// file up to date (`MembershipImage`).
    private func membersInMessage(for cluster: Cluster) throws(NodeError) -> MembershipImage? {
        guard cluster.storageVersion == nil, let snapshot = message.snapshot else { return nil }
        return try MembershipImage(snapshot, settings)
    }

    /// Takes Raft's configuration from the message, unless later entries have changed it. After a restore, the file may
    /// still contain the configuration of the old cluster (`Cluster.configuration(after:_:)`). Its members are always
    /// correct.
    private func correctConfiguration(_ cluster: Cluster, _ contents: inout SnapshotContents) throws(NodeError) {
        guard let state = message.snapshot?.metadata.confState, !contents.confState.hasSameMembers(as: state) else {
            return
        }
        if contents.index > index, contents.confState.consists(of: cluster.members) { return }
        guard state.consists(of: cluster.members) else {
            throw .inconsistent("the file and the message have different members")
        }
        _ = cluster.correctConfiguration(state)
        contents.confState = state
    }

    /// Throws an error if the file does not exist, because opening the store would create it.
    private func requireFile(on disk: any Disk) throws(NodeError) {
        let isThere: Bool
        do throws(DiskError) {
            isThere = try disk.exists(path)
        } catch {
            throw .disk(error)
        }
        guard isThere else { throw .inconsistent("\(path) does not exist") }
    }

    /// Returns the contents of the file. Throws an error if they do not match the message.
    private func check(_ store: Store) throws(NodeError) -> SnapshotContents {
        guard let metadata = message.snapshot?.metadata, metadata.index > 0 else {
            unreachable("only a snapshot beyond the commit index is prepared")
        }
        let view = store.committedView()
        defer { store.release(view) }
        let contents: SnapshotContents
        do throws(StoreError) {
            contents = try SnapshotContents(view)
        } catch {
            throw .store(error)
        }
        let isEqual = contents.index.rawValue == metadata.index && contents.term.rawValue == metadata.term
        let isAhead =
            contents.index.rawValue > metadata.index && contents.term.rawValue >= metadata.term
            && contents.term.rawValue <= message.term
        guard isEqual || isAhead else {
            throw .inconsistent(
                "the file was created at entry \(contents.index) of term \(contents.term), "
                    + "the message at entry \(metadata.index) of term \(metadata.term)")
        }
        guard !contents.membership.members.isEmpty else { throw .inconsistent("the file has no members") }
        return contents
    }
}

/// A snapshot from the leader that was opened or rejected.
///
/// Unchecked because a store and its in-memory state belong to one thread at a time. The thread that creates this value
/// keeps no reference to them.
package struct PreparedSnapshot: @unchecked Sendable {
    struct Opened {
        let applier: Applier
        var record: SnapshotRecord
        /// Whether the members are those of the message, although later entries in the file may have changed them.
        let lacksMemberChanges: Bool

        /// Applies the member changes among the entries between the message and the end of the file, as a start does.
        mutating func applyMemberChanges(in entries: [RaftEntry]) throws(NodeError) {
            let cluster = applier.cluster
            let earlier = cluster.confState
            do throws(ApplyError) {
                for entry in entries { try applier.applyMembershipAgain(entry) }
            } catch {
                throw .apply(error)
            }
            // The message of etcd 3.6 can already have the later members, so that the changes above were rejected.
            let state = cluster.configuration(after: earlier, entries.compactMap { ConfChange($0) })
            guard state.consists(of: cluster.members) else {
                throw .inconsistent("the message has other members than its configuration")
            }
            _ = cluster.correctConfiguration(state)
            record.contents.confState = state
            record.contents.membership = V2StoreMembership(
                members: cluster.members, removed: cluster.removedMembers, version: cluster.version)
        }
    }

    package let preparation: SnapshotPreparation
    let result: Result<Opened, NodeError>
}
