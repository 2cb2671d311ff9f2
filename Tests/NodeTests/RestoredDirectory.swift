import Apply
import EtcdMessages
import Node
import Primitives
import RaftStorage
import SimulatedPlatform
import Store

/// The data directory that `etcdutl snapshot restore` makes: the store of an old cluster with new members, and a new
/// log. The `meta` bucket keeps the old cluster's `confState` (etcd v3.6 `etcdutl/snapshot/v3_snapshot.go`).
struct RestoredDirectory {
    let members: ClusterBootstrap
    /// False if only the `.snap` file contains the configuration, as with etcd 3.4.
    var recordsConfiguration = true

    init(names: [String]) {
        members = ClusterBootstrap(
            members: names.enumerated().map { number, name in
                ClusterMember(
                    bootstrapName: Bytes(text: name), peerURLs: [Bytes(text: "http://10.0.1.\(number):2380")],
                    clusterToken: Bytes(text: "restored"))
            })
    }

    /// Restores the store of `source` as the data directory of the member at `position`, or of a member outside the
    /// cluster.
    func disk(from source: TestMember, position: Int = 0, outsider: MemberID? = nil) throws -> SimulatedDisk {
        source.commit()
        let disk = source.crashed()
        try TestMember.withStore(on: disk) { try rewrite($0) }
        for name in try disk.list("/data/member/wal") { try disk.remove("/data/member/wal/\(name)") }
        try disk.syncDirectory("/data/member/wal")
        for name in try disk.list("/data/member/snap") where name.hasSuffix(".snap") {
            try disk.remove("/data/member/snap/\(name)")
        }
        var metadata = WALMetadata()
        metadata.nodeID = (outsider ?? members.members[position].id).rawValue
        metadata.clusterID = members.clusterID.rawValue
        let writer = try WALWriter.create(disk: disk, directory: "/data/member/wal", metadata: metadata)
        var state = HardState()
        state.term = ClusterBootstrap.term.rawValue
        state.vote = members.members[0].id.rawValue
        state.commit = UInt64(members.entries.count)
        try writer.append(state: state, entries: members.entries)
        try SnapshotDirectory(disk: disk, path: "/data/member/snap").save(contents.raftSnapshot)
        var record = contents.record
        if !recordsConfiguration { record.confState = nil }
        try writer.saveSnapshot(record)
        writer.close()
        return disk
    }

    private var contents: SnapshotContents {
        SnapshotContents(
            index: LogIndex(UInt64(members.entries.count)), term: ClusterBootstrap.term, confState: members.confState,
            membership: V2StoreMembership(
                members: members.members.map { V2StoreMember(id: $0.id, peerURLs: $0.peerURLs, name: $0.name) }))
    }

    private func rewrite(_ store: Store) throws {
        for bucket in [Bucket.members, .membersRemoved] {
            var keys: [Bytes] = []
            try store.scan(bucket, from: [], to: nil) { key, _ in
                keys.append(Bytes(copying: key))
                return true
            }
            for key in keys { store.delete(bucket, key: key) }
        }
        for member in members.members {
            store.put(.members, key: Bytes(text: member.id.description), value: member.json.encoded())
        }
        store.put(.meta, key: MetaKey.consistentIndex, value: Bytes(bigEndian: contents.index.rawValue))
        store.put(.meta, key: MetaKey.term, value: Bytes(bigEndian: contents.term.rawValue))
        store.freeze()
        guard var committer = store.beginCommit(syncedIndex: store.appliedIndex) else { return }
        store.finishCommit(try committer.run())
    }
}
