import Apply
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// Starts on data directories that were restored from a snapshot of another cluster.
@Suite struct RestoreTests {
    private func source() throws -> TestMember {
        let member = try TestMember.ready()
        for number in 1...5 { member.put("key \(number)") }
        return member
    }

    private func open(_ disk: SimulatedDisk, _ settings: NodeSettings = TestMember.settings) throws -> Node.Opened {
        try Node.open(disk: disk, settings: settings, monotonicNanoseconds: 0, unixNanoseconds: 0)
    }

    @Test func aRestoredMemberBecomesLeaderAndCorrectsItsConfiguration() throws {
        let restored = RestoredDirectory(names: ["new"])
        let disk = try restored.disk(from: try source())
        let opened = try open(disk)
        #expect(opened.notes.count == 1 && opened.notes[0].contains("out of date"))
        opened.node.close()
        opened.writer.close()
        let member = try TestMember.ready(disk: disk)
        #expect(member.node.memberID == restored.members.members[0].id)
        #expect(member.node.state.raft.role == .leader && member.node.mvcc.currentRevision == 6)
        member.put("later")
        member.commit()
        let again = try open(member.crashed())
        #expect(again.notes.isEmpty && again.node.state.raft.configuration == restored.members.confState)
    }

    /// The old configuration must not come back with the record of a snapshot that is taken before any other commit.
    @Test func aSnapshotAfterTheStartHasTheNewConfiguration() throws {
        let restored = RestoredDirectory(names: ["new"])
        let opened = try open(try restored.disk(from: try source()))
        let view = opened.node.store.committedView()
        defer { opened.node.store.release(view) }
        #expect(try ClusterRecords(view).confState == restored.members.confState)
    }

    /// The restored data is only in the database. A start with an empty one would serve a cluster without keys.
    @Test func aLostDatabaseIsNotReplacedWithAnEmptyOne() throws {
        let disk = try RestoredDirectory(names: ["new"]).disk(from: try source())
        disk.lose("/data/member/snap/db")
        #expect { try open(disk) } throws: { "\($0)".contains("restore it again") }
    }

    @Test func threeRestoredMembersElectALeader() throws {
        let restored = RestoredDirectory(names: ["a", "b", "c"])
        for position in 0..<3 {
            let opened = try open(try restored.disk(from: try source(), position: position))
            #expect(opened.node.state.raft.configuration == restored.members.confState)
            opened.node.close()
        }
    }

    @Test func forceNewClusterKeepsOneRestoredMember() throws {
        var settings = TestMember.settings
        settings.forcesNewCluster = true
        let disk = try RestoredDirectory(names: ["a", "b", "c"]).disk(from: try source(), position: 1)
        let member = try TestMember.ready(disk: disk, settings: settings)
        let token = member.put("later")
        member.settle()
        #expect(try #require(member.reply(to: token)).get().revision == 7)
        #expect(member.node.applier.cluster.members.map(\.id) == [member.node.memberID])
    }

    /// The old configuration stays in the store until the members change, so a leader also sends it with its snapshots.
    @Test func aSnapshotsConfigurationComesFromItsMessage() throws {
        let member = try source()
        member.settle()
        let snapshot = try TestSnapshot(ahead: member) { future in
            for number in 1...20 { future.put("later \(number)") }
            future.settle()
            // As after a restore. It reaches the file with the next commit.
            future.node.store.put(
                .meta, key: MetaKey.confState, value: Bytes(text: "{\"voters\":[7],\"auto_leave\":false}"))
        }
        var message = snapshot
        message.message.snapshot?.metadata.confState = member.node.state.raft.configuration
        #expect(snapshot.message.snapshot?.metadata.confState.voters == [7])
        member.receive(message)
        member.settle()
        #expect(member.rejections.isEmpty && member.installed == [snapshot.index])
        #expect(member.node.applier.cluster.confState.voters == [member.node.memberID.rawValue])
        let again = try open(member.crashed())
        #expect(again.node.state.raft.configuration == member.node.state.raft.configuration)
    }

    /// An older copy of a member's own directory, or a restore from a snapshot into a running cluster.
    @Test func aMemberThatLostAcknowledgedEntriesStops() throws {
        let cluster = try TestCluster.ready()
        defer { cluster.close() }
        let member = try cluster.followers()[0]
        let id = member.node.memberID
        member.commit()
        let old = member.crashed()
        for number in 1...5 { try cluster.theLeader().put("key \(number)") }
        cluster.settle()
        cluster.crash(id, replacedBy: old)
        try cluster.start(id)
        cluster.advance(milliseconds: 200)
        guard case .acknowledgedEntriesLost(let index, let lastIndex) = cluster.member(id).stops.first else {
            Issue.record("it goes on")
            return
        }
        #expect(index > lastIndex)
        let text = "the log ends at entry \(lastIndex), but this member has acknowledged entries up to \(index):"
        #expect(cluster.member(id).stops[0].description.hasPrefix(text))
    }

    @Test func aMemberWithoutAVoteIsReported() throws {
        let disk = try RestoredDirectory(names: ["a", "b"]).disk(from: try source(), outsider: MemberID(9))
        let notes = try open(disk).notes
        #expect(notes.contains { $0.hasPrefix("member 9 is not in the Raft configuration") })
    }
}
