import Apply
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import RaftStorage
import Testing

/// Snapshots whose file contains later entries than their message announces.
@Suite struct SnapshotAheadTests {
    private func write(_ member: TestMember) {
        for number in 1...5 { member.put("\(number)") }
        member.settle()
    }

    @Test func theMemberAcknowledgesTheLastEntryOfTheFile() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        let snapshot = try TestSnapshot(ahead: member, write)
        member.receive(snapshot.announced(earlierBy: 2))
        member.settle()
        #expect(member.installed == [snapshot.index] && member.node.mvcc.currentRevision == snapshot.revision)
        #expect(member.sent.last { $0.type == .appResp }?.index == snapshot.index.rawValue)
    }

    @Test func theFurtherEntriesCanChangeTheMembers() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        var snapshot = try TestSnapshot(ahead: member) { future in
            write(future)
            future.node.members.add(peerURLs: [Bytes(text: "http://127.0.0.1:1")], isLearner: true, future.token())
            future.pump()
            future.settle()
        }.announced(earlierBy: 2)
        snapshot.message.snapshot?.metadata.confState.learners = []
        member.receive(snapshot)
        member.settle()
        #expect(member.rejections.isEmpty && member.node.applier.cluster.confState.learners.count == 1)
    }

    /// Returns a member of version 3.5, a snapshot whose message lacks the addition of a learner, and the append with
    /// that entry. The members in a file of etcd 3.5 are unreliable.
    private func etcd35() throws -> (member: TestMember, snapshot: TestSnapshot, append: RaftMessage) {
        var settings = TestMember.settings
        settings.etcdVersion = .etcd35
        let member = try TestMember.ready(settings: settings)
        var append = RaftMessage()
        var snapshot = try TestSnapshot(ahead: member, settings: settings) { future in
            write(future)
            future.node.members.add(peerURLs: [Bytes(text: "http://127.0.0.1:1")], isLearner: true, future.token())
            future.pump()
            if case .batch(let batch)? = future.logJobs.first { append.entries = batch.entries }
            future.settle()
        }.announced(earlierBy: 1)
        let own = V2StoreMember(id: member.node.memberID, peerURLs: [Bytes(text: "http://moved:1")])
        snapshot.message.snapshot?.data = V2StoreMembership(members: [own]).encoded()
        snapshot.message.snapshot?.metadata.confState.learners = []
        let announcement = snapshot.message
        (append.type, append.from, append.to) = (.app, announcement.from, announcement.to)
        (append.term, append.index) = (announcement.term, snapshot.index.rawValue)
        return (member, snapshot, append)
    }

    @Test(arguments: [true, false]) func memberChangesOfEtcd35ComeFromTheNextAppend(isSent: Bool) throws {
        let (member, snapshot, append) = try etcd35()
        defer { member.close() }
        member.receive(snapshot)
        member.settle()
        #expect(member.installed.isEmpty && member.rejections.isEmpty)
        if isSent { member.node.receive(append) } else { member.advance(milliseconds: 2000) }
        member.pump()
        member.settle()
        let urls = Set(member.node.applier.cluster.members.flatMap(\.peerURLs).map(\.text))
        #expect((urls == ["http://moved:1", "http://127.0.0.1:1"]) == isSent)
        #expect(member.node.state.raft.configuration.learners.count == (isSent ? 1 : 0))
        #expect(member.rejections.count == (isSent ? 0 : 1) && !member.node.snapshotInstaller.isInstalling)
    }

    enum Defect: String, CaseIterable {
        case v2Keys = "the last snapshot contains keys of the v2 API"
        case v2Request = "v2"
        case missingVoter = "other members than its configuration"
    }

    @Test(arguments: Defect.allCases) func anInvalidSnapshotOfEtcd35IsRejected(defect: Defect) throws {
        var (member, snapshot, append) = try etcd35()
        defer { member.close() }
        switch defect {
        case .v2Keys:
            snapshot.message.snapshot?.data = Bytes(
                text: #"{"Root":{"Children":{"0":{"Children":{}},"1":{"Children":{"key":{"Value":"v"}}}}}}"#)
        case .v2Request: (append.entries[0].type, append.entries[0].data) = (.normal, .v2ClientRequest)
        case .missingVoter: snapshot.message.snapshot?.metadata.confState.voters = [9]
        }
        member.receive(snapshot)
        member.settle()
        member.node.receive(append)
        member.pump()
        member.settle()
        #expect(member.rejections.map { $0.contains(defect.rawValue) } == [true])
        #expect(member.installed.isEmpty && member.stops.isEmpty && member.node.mvcc.currentRevision == 1)
        #expect(try member.snapshotFiles().allSatisfy { !$0.contains(".snap.db") })
    }

    /// The second snapshot has the final name of the first one's file.
    @Test func aSecondSnapshotDoesNotRemoveTheFile() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        let snapshot = try TestSnapshot(ahead: member, write)
        member.receive(snapshot.announced(earlierBy: 2))
        member.runInstaller()
        member.receive(snapshot)
        #expect(member.disposals.isEmpty)
        member.settle()
        #expect(member.stops.isEmpty && member.installed == [snapshot.index])
        #expect(try member.snapshotFiles().allSatisfy { !$0.contains(".snap.db") })
    }

    @Test func aFileOfALaterTermThanTheLeadersIsRejected() throws {
        let member = try TestMember.ready()
        defer { member.close() }
        var snapshot = try TestSnapshot(ahead: member, write).announced(earlierBy: 2)
        snapshot.message.term = member.node.state.raft.term.rawValue
        snapshot.message.snapshot?.metadata.term = member.node.state.raft.term.rawValue
        member.receive(snapshot)
        member.settle()
        #expect(member.rejections.count == 1 && member.installed.isEmpty)
    }
}
