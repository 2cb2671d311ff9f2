import Apply
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Store

/// A snapshot from a leader. Its store started as a copy of the member's and then received more entries.
struct TestSnapshot {
    var message: RaftMessage
    var bytes: Bytes
    /// Hash of the keys at the current revision.
    let hash: UInt32
    let revision: Int64
    /// ID of the member that sends the snapshot.
    static let leader = MemberID(0x77)

    var index: LogIndex { LogIndex(message.snapshot?.metadata.index ?? 0) }

    /// Creates a snapshot of a member's current state with additional changes.
    init(ahead member: TestMember, settings: NodeSettings = TestMember.settings, _ change: (TestMember) -> Void) throws
    {
        let future = try TestMember(disk: member.crashed(.keepAll), settings: settings)
        future.settle()
        change(future)
        future.commit()
        let response = try future.hashNow()
        (hash, revision) = (response.hash, future.node.mvcc.currentRevision)
        (message, bytes) = try Self.snapshot(of: future.node.store)
        message.term = future.node.state.raft.term.rawValue + 1
        message.to = member.node.memberID.rawValue
        future.close()
    }

    /// Creates a snapshot from the contents of a backend file.
    init(_ bytes: Bytes, for member: TestMember, revision: Int64, hash: UInt32) throws {
        let disk = SimulatedDisk()
        disk.placeDirectory("/data")
        disk.place(bytes, at: "/data/db")
        let store = try Store.open(disk: disk, path: "/data/db")
        defer { store.close() }
        (message, _) = try Self.snapshot(of: store)
        message.term = (message.snapshot?.metadata.term ?? 0) + 1
        message.to = member.node.memberID.rawValue
        self.bytes = bytes
        self.hash = hash
        self.revision = revision
    }

    /// Returns the snapshot with a message for an earlier entry, as a killed etcd sends it.
    func announced(earlierBy entryCount: UInt64) -> TestSnapshot {
        var snapshot = self
        snapshot.message.snapshot?.metadata.index -= entryCount
        return snapshot
    }

    private static func snapshot(of store: Store) throws -> (RaftMessage, Bytes) {
        let snapshot = try store.openSnapshot()
        defer { store.release(snapshot) }
        let records = try ClusterRecords(snapshot.view)
        var message = RaftMessage()
        message.type = .snap
        message.from = leader.rawValue
        var contents = RaftSnapshot()
        contents.metadata.index = store.appliedIndex.rawValue
        contents.metadata.term = store.appliedTerm.rawValue
        contents.metadata.confState = records.confState
        message.snapshot = contents
        return (message, try snapshot.read(offset: 0, count: snapshot.byteCount))
    }
}

extension TestMember {
    /// Returns the hash of the current keys.
    func hashNow() throws -> HashKVResponse {
        let token = hashKV()
        while !hasResponse(token) { runReader() }
        guard let result = reply(to: token) else { throw TestProblem("a hash request has no response") }
        return try HashKVResponse(decoding: try result.get().body)
    }

    /// Delivers a snapshot as the transport does: as a synced file with its own name, unless that file exists.
    func receive(_ snapshot: TestSnapshot, as path: String? = nil) {
        let path = path ?? "/data/member/snap/\(snapshot.index.rawValue.fixedHexadecimal).snap.db"
        if disk.contents(of: path) == nil { disk.place(snapshot.bytes, at: path) }
        node.snapshotInstaller.received(snapshot.message, databasePath: path)
        pump()
    }

    /// Returns the names of the files in the snapshot directory.
    func snapshotFiles() throws -> [String] { try disk.list("/data/member/snap") }
}
