import EtcdMessages
import GRPCCore
import Node
import Primitives
import RaftStorage
import SimulatedPlatform
import Testing

/// Requests that a learner serves (etcd v3.6 `server/etcdserver/api/v3rpc/interceptor.go`).
@Suite struct LearnerTests {
    /// Creates the log of a learner in a cluster with one other member.
    private func prepare(_ disk: SimulatedDisk) throws {
        func change(_ type: ConfChangeType, _ id: UInt64, isLearner: Bool) -> RaftEntry {
            var change = ConfChange()
            change.type = type
            change.nodeID = id
            let learner = isLearner ? #","isLearner":true"# : ""
            change.context = Bytes(text: #"{"id":\#(id),"peerURLs":["http://10.0.0.\#(id):2380"]\#(learner)}"#)
            var entry = RaftEntry()
            entry.type = .confChange
            (entry.index, entry.term) = (id, 1)
            entry.data = change.encoded()
            return entry
        }
        try disk.makeDirectory("/data/member")
        var metadata = WALMetadata()
        (metadata.nodeID, metadata.clusterID) = (2, 77)
        let writer = try WALWriter.create(disk: disk, directory: "/data/member/wal", metadata: metadata)
        defer { writer.close() }
        var state = HardState()
        (state.term, state.commit) = (1, 2)
        let entries = [
            change(.addNode, 1, isLearner: false), change(.addLearnerNode, 2, isLearner: true),
        ]
        try writer.append(state: state, entries: entries)
        try writer.sync()
    }

    private func withLearner(_ body: (TestMember) throws -> Void) throws {
        let member = try TestMember(prepare: prepare)
        defer { member.close() }
        member.node.start()
        try body(member)
    }

    @Test func onlyRequestsThatNeedNoOtherMemberAreServed() throws {
        try withLearner { member in
            #expect(member.node.isLearner)
            let status = try member.call("Maintenance/Status", StatusRequest(), as: StatusResponse.self)
            #expect(status.isLearner)
            var range = RangeRequest()
            range.key = Bytes(text: "a")
            #expect(try member.error("KV/Range", range) == .notSupportedForLearner)
            range.serializable = true
            #expect(try member.call("KV/Range", range, as: RangeResponse.self).count == 0)
            for path in [
                "KV/Put", "KV/Txn", "Lease/LeaseGrant", "Lease/LeaseLeases", "Cluster/MemberList",
                "Maintenance/HashKV", "Auth/AuthStatus", "/v3lockpb.Lock/Lock",
            ] {
                let error: EtcdError? =
                    if case .failure(let error) = try member.call(path) { error } else { nil }
                #expect(error == .notSupportedForLearner, "\(path)")
            }
        }
    }

    @Test func theOnlyStreamsAreSnapshots() throws {
        try withLearner { member in
            for path in ["Watch/Watch", "Lease/LeaseKeepAlive"] {
                let call = member.client.openStream("/etcdserverpb.\(path)")
                let status = try member.end(of: call)
                #expect(status.error == .notSupportedForLearner, "\(path)")
            }
            let snapshot = member.client.startServerStream("/etcdserverpb.Maintenance/Snapshot", message: [])
            #expect(try member.readAll(snapshot).count > 0)
        }
    }
}
