import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import SimulatedPlatform
import Store
import Testing
import Watch

/// Snapshots for members that need entries which the leader's log no longer contains.
@Suite struct ClusterSnapshotTests {
    private static var settings: NodeSettings {
        var settings = TestCluster.settings
        settings.snapshotCatchUpEntryCount = 10
        return settings
    }

    private func write(_ cluster: TestCluster, _ count: Int = 40) throws {
        let leader = try cluster.theLeader()
        for number in 1...count {
            leader.put("key \(number % 9)", Bytes(repeating: UInt8(number), count: 100))
            if number % 5 == 0 { cluster.settle() }
        }
        cluster.settle()
    }

    /// Returns a cluster with isolated members that need entries which the log no longer contains.
    private func behind(
        _ count: Int, of size: Int = 3, settings: NodeSettings = ClusterSnapshotTests.settings
    ) throws -> (TestCluster, [TestMember]) {
        let cluster = try TestCluster.ready(count: size, settings: settings)
        try write(cluster, 5)
        let late = Array(try cluster.followers().prefix(count))
        for member in late { cluster.isolate(member) }
        try write(cluster)
        let leader = try cluster.theLeader()
        #expect(late.allSatisfy { $0.node.state.raft.log.lastIndex < leader.node.state.raft.log.compactedIndex })
        return (cluster, late)
    }

    private func caughtUp(_ cluster: TestCluster) -> Bool {
        guard let index = cluster.leader?.node.state.raft.log.appliedIndex else { return false }
        return cluster.up.allSatisfy { $0.node.state.raft.log.appliedIndex == index }
    }

    @Test func aLeaderWithAMalformedStoreStopsInsteadOfSendingIt() throws {
        let (cluster, _) = try behind(1)
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        leader.node.store.put(.members, key: [1], value: [0xff])
        try write(cluster, 1)
        cluster.advance(milliseconds: 200)
        let viewCount = leader.node.store.openViewCount
        cluster.heal()
        try cluster.advance(until: "the leader stops") { _ in !leader.stops.isEmpty }
        #expect("\(leader.stops[0])".contains("malformed"))
        #expect(cluster.snapshotCount == 0 && leader.node.store.openViewCount == viewCount)
    }

    @Test func aMemberThatIsTooFarBehindReceivesASnapshot() throws {
        let (cluster, late) = try behind(1)
        defer { cluster.close() }
        cluster.heal()
        try cluster.advance(until: "all members have the same entries", caughtUp)
        #expect(cluster.snapshotCount == 1 && late[0].installed.count == 1 && late[0].rejections.isEmpty)
        try cluster.expectSameKeys()
        try write(cluster)
        cluster.advance(milliseconds: 200)
        try cluster.expectSameKeys()
        #expect(cluster.snapshotCount == 1)
        let id = late[0].node.memberID
        cluster.crash(id)
        try cluster.start(id)
        try cluster.advance(until: "it is back", caughtUp)
        try cluster.expectSameKeys()
    }

    @Test func writesContinueDuringASnapshotTransfer() throws {
        let (cluster, late) = try behind(1)
        defer { cluster.close() }
        cluster.holdsSnapshots = true
        cluster.heal()
        try cluster.advance(until: "a snapshot is in transfer") { !$0.snapshotsInTransfer.isEmpty }
        let leader = try cluster.theLeader()
        let transfer = cluster.snapshotsInTransfer[0].transfer
        let metadata = try #require(transfer.message.snapshot?.metadata)
        #expect(transfer.to == late[0].node.memberID && transfer.message.term == leader.node.state.raft.term.rawValue)
        #expect(metadata.confState == leader.node.state.raft.configuration)
        // The backend continues to be committed, and the log keeps the entries that the receiver needs next.
        for _ in 1...6 {
            try write(cluster)
            cluster.advance(milliseconds: 200)
        }
        #expect(leader.node.store.committedIndex.rawValue > metadata.index + 100)
        #expect(leader.node.state.raft.log.compactedIndex.rawValue <= metadata.index)
        // The pinned pages are unchanged, except for free pages.
        let bytes = try transfer.bytes()
        let disk = SimulatedDisk()
        disk.placeDirectory("/data")
        disk.place(bytes, at: "/data/db")
        let store = try Store.open(disk: disk, path: "/data/db")
        #expect(store.appliedIndex.rawValue == metadata.index && store.appliedTerm.rawValue == metadata.term)
        store.close()
        cluster.holdsSnapshots = false
        try cluster.advance(until: "all members have the same entries", caughtUp)
        #expect(cluster.snapshotCount == 1)
        try cluster.expectSameKeys()
        // The log eventually releases the entries that the receiver needed.
        cluster.advance(milliseconds: 31_000)
        try write(cluster)
        #expect(leader.node.state.raft.log.compactedIndex.rawValue > metadata.index + 100)
        #expect(leader.node.store.openViewCount == 1)
    }

    /// The log keeps a limited number of entries, even if the disk is too slow to create the snapshot in time.
    @Test func anOutdatedSnapshotIsNotSent() throws {
        var settings = Self.settings
        settings.catchUpByteCount = 2_000
        settings.transferCatchUpByteCount = 2_000
        let (cluster, _) = try behind(1, settings: settings)
        defer { cluster.close() }
        let leader = try cluster.theLeader()
        cluster.stalledStores = [leader.node.memberID]
        // A commit is in progress when the snapshot is requested, so the commit for the snapshot must wait.
        leader.put("a")
        cluster.advance(milliseconds: 200)
        #expect(leader.commitJob != nil)
        cluster.heal()
        cluster.advance(milliseconds: 300)
        let pendingRequests = leader.node.state.raft.log.appliedIndex
        try write(cluster)
        #expect(leader.node.state.raft.log.compactedIndex > pendingRequests)
        leader.runStore()
        leader.runStore()
        #expect(cluster.snapshotCount == 0)
        cluster.stalledStores = []
        try cluster.advance(until: "all members have the same entries", caughtUp)
        #expect(cluster.snapshotCount == 1)
        try cluster.expectSameKeys()
    }

    @Test func twoMembersShareASnapshotView() throws {
        let (cluster, late) = try behind(2, of: 5)
        defer { cluster.close() }
        cluster.holdsSnapshots = true
        cluster.heal()
        try cluster.advance(until: "two snapshots are in transfer") { $0.snapshotsInTransfer.count == 2 }
        let leader = try cluster.theLeader()
        #expect(leader.node.peerSnapshots.transferCount == 2)
        #expect(Set(cluster.snapshotsInTransfer.map(\.transfer.to)) == Set(late.map(\.node.memberID)))
        #expect(Set(cluster.snapshotsInTransfer.map { $0.transfer.message.snapshot?.metadata.index }).count == 1)
        // One view is pinned for both transfers, in addition to the store's own view.
        cluster.settle()
        #expect(leader.node.store.openViewCount == 2)
        cluster.holdsSnapshots = false
        try cluster.advance(until: "all members have the same entries", caughtUp)
        #expect(leader.node.peerSnapshots.transferCount == 0 && cluster.snapshotCount == 2)
        try cluster.expectSameKeys()
    }

    @Test func aLostSnapshotIsSentAgain() throws {
        let (cluster, late) = try behind(1)
        defer { cluster.close() }
        cluster.holdsSnapshots = true
        cluster.heal()
        try cluster.advance(until: "a snapshot is in transfer") { !$0.snapshotsInTransfer.isEmpty }
        let leader = try cluster.theLeader()
        for _ in 1...3 {
            let (_, transfer) = cluster.snapshotsInTransfer.removeFirst()
            leader.node.peerSnapshots.sent(transfer.token, to: transfer.to, succeeded: false)
            leader.pump()
            #expect(leader.node.peerSnapshots.transferCount == 0)
            try cluster.advance(until: "another snapshot is in transfer") { !$0.snapshotsInTransfer.isEmpty }
            #expect(cluster.snapshotsInTransfer.count == 1)
        }
        cluster.holdsSnapshots = false
        try cluster.advance(until: "all members have the same entries", caughtUp)
        #expect(late[0].installed.count == 1)
        // The result of an unknown transfer is ignored.
        leader.node.peerSnapshots.sent(RequestToken(rawValue: 99), to: late[0].node.memberID, succeeded: true)
    }

    /// While the member opens the snapshot, it cannot append the leader's entries. If it rejected them, the leader
    /// would send another snapshot.
    @Test func aSlowInstallationNeedsOnlyOneSnapshot() throws {
        let (cluster, late) = try behind(1)
        defer { cluster.close() }
        let id = late[0].node.memberID
        cluster.stalledInstallers = [id]
        cluster.heal()
        try cluster.advance(until: "it came") { _ in !late[0].preparations.isEmpty }
        let leader = try cluster.theLeader()
        let term = leader.node.state.raft.term
        try write(cluster)
        cluster.advance(milliseconds: 5_000)
        #expect(cluster.snapshotCount == 1 && late[0].preparations.count == 1)
        #expect(
            leader.node.state.raft.term == term && late[0].node.state.raft.term == term, "heartbeats are acknowledged")
        #expect(late[0].node.state.raft.leader == leader.node.memberID)
        #expect(late[0].node.snapshotInstaller.isInstalling && !leader.node.snapshotInstaller.isInstalling)
        cluster.stalledInstallers = []
        try cluster.advance(until: "all members have the same entries", caughtUp)
        #expect(!late[0].node.snapshotInstaller.isInstalling)
        #expect(cluster.snapshotCount == 1)
        try cluster.expectSameKeys()
    }

    @Test(arguments: [CrashPolicy.loseAllUnsynced, .torn])
    func aCrashDuringInstallationLosesNothing(policy: CrashPolicy) throws {
        var moment = 0
        var isOver = false
        while !isOver {
            let (cluster, late) = try behind(1)
            let (member, id) = (late[0], late[0].node.memberID)
            let start = member.disk.operationCount
            var left = moment
            var clone: SimulatedDisk?
            member.disk.beforeOperation = { [unowned member] _, _ in
                guard clone == nil, !member.preparations.isEmpty || member.node.state.raft.log.isInstalling else {
                    return
                }
                if left == 0 {
                    clone = member.crashed(policy)
                    // The other members must not receive messages from it any more.
                    member.disk.crash()
                }
                left -= 1
            }
            cluster.heal()
            try cluster.advance(until: "the installation completes or crashes") { caughtUp($0) || clone != nil }
            member.disk.beforeOperation = nil
            #expect(member.disk.operationCount > start)
            if let clone {
                cluster.crash(id, replacedBy: clone)
                try write(cluster, 3)
                try cluster.start(id)
                try cluster.advance(until: "all members have the same entries", caughtUp)
            } else {
                isOver = true
            }
            try cluster.expectSameKeys()
            cluster.close()
            moment += 4
        }
        #expect(moment > 20)
    }

    @Test func watchesReceiveEachEventOnceAcrossASnapshot() throws {
        let (cluster, late) = try behind(1)
        defer { cluster.close() }
        let member = late[0]
        let first = member.node.mvcc.currentRevision + 1
        let stream = member.token()
        member.node.watches.open(stream)
        var request = WatchCreateRequest()
        request.key = Bytes(text: "a")
        request.rangeEnd = [0]
        member.node.watches.create(request, on: stream)
        member.pump()
        cluster.heal()
        try cluster.advance(until: "all members have the same entries", caughtUp)
        try write(cluster)
        cluster.advance(milliseconds: 300)
        var revisions: [Int64] = []
        while let message = member.node.watches.nextMessage(stream) {
            revisions += try WatchResponse(decoding: message.body).events.map { $0.kv?.modRevision ?? 0 }
            member.pump()
        }
        #expect(revisions == Array(first...member.node.mvcc.currentRevision))
        #expect(member.installed.count == 1)
    }
}
