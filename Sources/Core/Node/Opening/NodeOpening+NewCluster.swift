package import Apply
internal import EtcdMessages
package import Primitives
package import RaftStorage
internal import Store

/// `--force-new-cluster`: creates a single-member cluster from the data of any cluster (etcd v3.6
/// `server/etcdserver/bootstrap.go`, `ConfigChangeEntries`).
extension NodeOpening {
    /// Writes entries that make this member a voter and remove all others. They are committed without votes of the
    /// other members.
    ///
    /// - Parameter notes: Receives a warning if entries are dropped.
    /// - Returns: The entries to apply.
    func forceNewCluster(
        _ log: inout OpenLog, _ cluster: Cluster, notes: inout [String]
    ) throws(NodeError) -> ArraySlice<RaftEntry> {
        let own = MemberID(log.metadata.nodeID)
        guard !cluster.isRemoved(own) else { throw .removed }
        // A new commit index alone is not synced, so the store may know a later one than the log.
        log.hardState.commit = max(log.hardState.commit, store.appliedIndex.rawValue)
        let applied = log.committedEntries.endIndex
        notes += keepOrDropUncommitted(&log, isSoleVoter: cluster.confState.isSoleVoter(own))
        let first = log.lastIndex + 1
        // Use a later term than the dropped entries: a log must not contain two different entries with the same index
        // and term.
        let term = max(log.hardState.term, log.snapshot.term) + 1
        let entries = cluster.changesToBeAlone(own, peerURLs: settings.peerURLs.map { Bytes(text: $0) })
            .enumerated().map { position, change in
                var entry = RaftEntry()
                entry.type = .confChange
                entry.term = term
                entry.index = first + UInt64(position)
                entry.data = change.encoded()
                return entry
            }
        if entries.isEmpty { return log.entries[applied...] }
        log.entries += entries
        log.hardState.term = term
        log.hardState.vote = 0
        log.hardState.commit = log.lastIndex
        do throws(WALError) {
            try log.writer.append(state: log.hardState, entries: entries)
            try log.writer.sync()
        } catch {
            throw .log(error)
        }
        return log.entries[applied...]
    }

    /// Drops the entries that may not be committed; new entries then replace them. Exception: if this member was the
    /// only voter, all entries before the first membership change are committed, even if the log does not say so yet.
    /// They are kept, because clients may have received responses.
    private func keepOrDropUncommitted(_ log: inout OpenLog, isSoleVoter: Bool) -> [String] {
        let keptCount = isSoleVoter ? log.uncommittedEntries.prefix { $0.type == .normal }.count : 0
        let droppedCount = log.uncommittedEntries.count - keptCount
        log.entries.removeLast(droppedCount)
        if keptCount > 0 { log.hardState.commit = log.lastIndex }
        guard droppedCount > 0 else { return [] }
        return ["discarding uncommitted WAL entries: \(droppedCount) after entry \(log.lastIndex)"]
    }
}

extension WALContents {
    /// Index of the first entry of a torn write of `forceNewCluster`; nil if the log does not end with one. It uses the
    /// next term without an election, so the leader of that term can have written other entries at the same positions.
    /// The changes of a founding precede any state.
    package var interruptedForceIndex: LogIndex? {
        guard recordedTerm > 0 else { return nil }
        let changes = entries.reversed().prefix { $0.term > recordedTerm && $0.isForcedChange }
        return changes.last.map { LogIndex($0.index) }
    }
}

/// The cluster of a member whose data directory is empty. If there is a log, it contains this information, and this
/// value is ignored (etcd v3.6 `server/etcdserver/bootstrap.go`).
package enum ClusterStart: Equatable, Sendable {
    /// A new cluster of these members (`--initial-cluster`). Each member creates the same first entries by itself. This
    /// member is the one with its own name. An empty list means this member alone.
    case newCluster([InitialMember])
    /// An existing cluster that already contains this member (`--initial-cluster-state existing`). The cluster id and
    /// the members come from the members' responses. This member is the one with its own name. It communicates with
    /// these members until its log or a snapshot contains the current ones.
    case join(ClusterID, [ClusterMember])
}

/// A member of a new cluster: `name=URL` in `--initial-cluster`, with all its URLs.
package struct InitialMember: Equatable, Sendable {
    package var name: String
    package var peerURLs: [String]

    package init(name: String, peerURLs: [String]) {
        self.name = name
        self.peerURLs = peerURLs
    }
}

extension ClusterBootstrap {
    /// - Parameter clusterToken: `--initial-cluster-token`, which distinguishes clusters with the same URLs.
    package init(members: [InitialMember], clusterToken: String) {
        self.init(
            members: members.map { member in
                ClusterMember(
                    bootstrapName: Bytes(text: member.name), peerURLs: member.peerURLs.map { Bytes(text: $0) },
                    clusterToken: Bytes(text: clusterToken))
            })
    }
}
