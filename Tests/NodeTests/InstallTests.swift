import Apply
import Environment
import EtcdMessages
import Foundation
import GoldenData
import MVCC
import Node
import Primitives
import Raft
import RaftStorage
import SimulatedPlatform
import Store
import Testing
import Watch

/// Replacing a member's store by a snapshot from the leader.
@Suite struct InstallTests {
    /// Returns a member with twelve keys, some of which are only in the log.
    private func behind(_ settings: NodeSettings = TestMember.settings) throws -> TestMember {
        let member = try TestMember.ready(settings: settings)
        for number in 1...8 { member.put("key \(number)", Bytes(repeating: 1, count: 200)) }
        member.commit()
        for number in 9...12 { member.put("key \(number)") }
        while !member.logJobs.isEmpty { member.runLog() }
        return member
    }

    private func write(_ member: TestMember, _ count: Int = 20) {
        for number in 1...count { member.put("later \(number % 7)", Bytes(repeating: UInt8(number), count: 300)) }
        member.settle()
    }

    private func expect(_ member: TestMember, has snapshot: TestSnapshot) throws {
        #expect(member.stops.isEmpty && member.rejections.isEmpty)
        #expect(member.node.store.appliedIndex == snapshot.index)
        #expect(member.node.state.raft.log.appliedIndex == snapshot.index)
        #expect(member.node.mvcc.currentRevision == snapshot.revision)
        #expect(try member.hashNow().hash == snapshot.hash)
        try member.node.store.check()
    }

    @Test func aMemberInstallsASnapshot() throws {
        let member = try behind()
        let snapshot = try TestSnapshot(ahead: member) { future in
            var grant = LeaseGrantRequest()
            grant.id = 5
            grant.ttl = 100
            _ = future.propose(Proposal(.leaseGrant, grant))
            future.put("leased", lease: 5)
            var alarm = AlarmRequest()
            alarm.action = .activate
            alarm.alarm = .noSpace
            alarm.memberID = 9
            self.write(future)
            _ = future.propose(Proposal(.alarm, alarm))
            future.node.members.add(peerURLs: [Bytes(text: "http://127.0.0.1:1")], isLearner: true, future.token())
            future.pump()
            future.settle()
        }
        let before = member.node.mvcc.currentRevision
        member.receive(snapshot)
        // The old store stays in use until the snapshot is open.
        #expect(member.preparations.count == 1 && member.node.state.raft.role == .leader)
        #expect(member.node.mvcc.currentRevision == before)
        member.settle()
        try expect(member, has: snapshot)
        #expect(member.installed == [snapshot.index])
        #expect(
            member.node.state.raft.term.rawValue == snapshot.message.term && member.node.state.raft.role == .follower)
        #expect(member.node.applier.leases.lease(LeaseID(5))?.sortedKeys == [Bytes(text: "leased")])
        #expect(member.node.applier.alarms.hasNoSpace)
        #expect(member.node.applier.cluster.members.count == 2 && member.peers.count == 1)
        #expect(member.node.state.raft.configuration.learners.count == 1)
        #expect(try member.snapshotFiles().filter { $0.hasPrefix("db") } == ["db", "db.checksums"])
        #expect(try member.snapshotFiles().filter { $0.contains(".snap.db") } == [])
        // A restart uses the new store.
        let again = try TestMember(disk: member.crashed(), isStarted: false)
        #expect(again.node.mvcc.currentRevision == snapshot.revision)
        #expect(again.node.state.raft.log.compactedIndex == snapshot.index)
        again.close()
    }

    /// Returns a member whose Raft log has accepted a snapshot that the store has not installed yet.
    private func installing() throws -> (member: TestMember, snapshot: TestSnapshot) {
        let member = try behind()
        let snapshot = try TestSnapshot(ahead: member) { self.write($0) }
        member.receive(snapshot)
        member.runInstaller()
        #expect(member.node.state.raft.log.isInstalling)
        return (member, snapshot)
    }

    /// Changes that are not committed to the backend when the snapshot arrives are discarded, so no commit is
    /// scheduled.
    @Test func noCommitIsScheduledDuringInstallation() throws {
        let (member, _) = try installing()
        #expect(member.node.store.pendingChangeCount > 0)
        member.advance(milliseconds: 1000)
        #expect(member.node.nanosecondsToNextWork(max: 1000) == 1000)
    }

    @Test func closingReleasesTheFileOfAnUnfinishedInstallation() throws {
        let (member, _) = try installing()
        let directory = "/data/member/snap"
        let name = try #require(member.disk.list(directory).first { $0.hasSuffix(".snap.db") })
        let file = try member.disk.open("\(directory)/\(name)", .create)
        #expect(throws: (any Error).self) { try file.lock(.flock) }
        member.close()
        try file.lock(.flock)
    }

    /// A defragmentation in progress waits for the new backend without polling.
    @Test func defragmentationPausesDuringInstallation() throws {
        let (member, snapshot) = try installing()
        let pendingRequests = member.token()
        member.node.defragmentation.run(pendingRequests)
        member.pump()
        member.advance(milliseconds: 1000)
        #expect(member.node.defragmentation.isRunning && !member.hasResponse(pendingRequests))
        #expect(member.node.nanosecondsToNextWork(max: 1000) == 1000)
        for _ in 0..<500 where !member.hasResponse(pendingRequests) {
            member.settle()
            member.advance(milliseconds: 5)
        }
        #expect(member.hasResponse(pendingRequests) && member.installed == [snapshot.index])
    }

    @Test func theMemberAcceptsWritesAfterwards() throws {
        let member = try behind()
        let snapshot = try TestSnapshot(ahead: member) { self.write($0) }
        member.receive(snapshot)
        member.settle()
        member.node.start()
        member.pump()
        member.settle()
        let token = member.put("next")
        member.commit()
        #expect(try #require(member.reply(to: token)).get().revision == snapshot.revision + 1)
        let again = try TestMember.ready(disk: member.crashed())
        #expect(again.node.mvcc.currentRevision == snapshot.revision + 1)
    }

    /// Installs a snapshot that etcd 3.6.14 sent, including its free list.
    @Test func aMemberInstallsASnapshotOfARealEtcd() throws {
        var settings = TestMember.settings
        settings.name = "golden"
        settings.peerURLs = ["http://127.0.0.1:24791"]
        let member = try TestMember.ready(settings: settings)
        let snapshot = try TestSnapshot(
            try Golden.unpacked("3.6.14/snapshot.db.gz"), for: member, revision: 164, hash: 617451778)
        member.receive(snapshot)
        member.settle()
        try expect(member, has: snapshot)
        #expect(member.node.applier.cluster.members.map(\.id) == [member.node.memberID])
        #expect(member.node.applier.leases.leaseCount == 2)
        member.node.start()
        member.pump()
        member.settle()
        let token = member.put("next")
        member.commit()
        #expect(try #require(member.reply(to: token)).get().revision == snapshot.revision + 1)
        try member.node.store.check()
    }

    // MARK: Crashes

    /// - Parameter lag: Number of entries by which the message is behind its file.
    @Test(arguments: [CrashPolicy.loseAllUnsynced, .keepAll, .torn, .random(survivalPercent: 50)], [0, 2])
    func aCrashLeavesTheOldStoreOrTheNewOne(policy: CrashPolicy, lag: UInt64) throws {
        var settings = TestMember.settings
        settings.logSettings.segmentByteCount = 3_000
        settings.maxWALCount = 1
        let member = try behind(settings)
        let before = member.node.mvcc.currentRevision
        let snapshot = try TestSnapshot(ahead: member, settings: settings) { self.write($0) }
        var clones: [(disk: SimulatedDisk, isSynced: Bool)] = []
        var isSynced = false
        member.disk.beforeOperation = { [unowned member] _, _ in clones.append((member.crashed(policy), isSynced)) }
        member.receive(snapshot.announced(earlierBy: lag))
        while !member.logJobs.isEmpty || !member.preparations.isEmpty || member.commitJob != nil {
            if !member.preparations.isEmpty {
                member.runInstaller()
            } else if member.commitJob != nil {
                member.runStore()
            } else {
                member.runLog()
            }
            // The leader may have received an acknowledgement of the snapshot from this point on.
            isSynced = member.node.store.appliedIndex == snapshot.index
        }
        member.settle()
        member.disk.beforeOperation = nil
        clones.append((member.crashed(policy), true))
        try expect(member, has: snapshot)
        #expect(clones.count > 30)
        var recovered = 0
        let snapName = "\(snapshot.index.rawValue.fixedHexadecimal).snap"
        for (disk, isSynced) in clones {
            let again = try TestMember.ready(disk: disk, settings: settings)
            let revision = again.node.mvcc.currentRevision
            #expect(revision == snapshot.revision || (revision == before && !isSynced))
            try again.node.store.check()
            let isKept = try revision == before && again.snapshotFiles().contains { $0.hasSuffix(snapName) }
            #expect(try again.snapshotFiles().count { $0.contains(".snap.db") } == (isKept ? 1 : 0))
            if revision == before {
                // The leader sends the snapshot again.
                again.receive(snapshot)
                again.settle()
                try expect(again, has: snapshot)
                #expect(try again.snapshotFiles().allSatisfy { !$0.contains(".snap.db") })
                again.node.start()
                again.pump()
                again.settle()
            } else if !isSynced {
                recovered += 1
            }
            let token = again.put("next")
            again.settle()
            #expect(try #require(again.reply(to: token)).get().revision == snapshot.revision + 1)
            again.close()
        }
        #expect(recovered > 0, "some crashes occur between the snapshot record and the renaming")
    }

    @Test func diskErrorsStopTheMemberOrRejectTheSnapshot() throws {
        var number = 1
        var stops = 0
        var rejections = 0
        while true {
            let member = try behind()
            let before = member.node.mvcc.currentRevision
            let snapshot = try TestSnapshot(ahead: member) { self.write($0, 5) }
            let path = "/data/member/snap/\(snapshot.index.rawValue.fixedHexadecimal).snap.db"
            member.disk.place(snapshot.bytes, at: path)
            let first = member.disk.operationCount
            member.disk.inject(.fail(.inputOutput), at: first + number)
            member.node.snapshotInstaller.received(snapshot.message, databasePath: path)
            member.pump()
            member.settle()
            if member.disk.operationCount < first + number { break }
            let again = try TestMember.ready(disk: member.disk.processCrashClone())
            let revision = again.node.mvcc.currentRevision
            if !member.stops.isEmpty {
                stops += 1
            } else if !member.rejections.isEmpty {
                rejections += 1
                #expect(revision == before && member.node.mvcc.currentRevision == before)
            }
            #expect(revision == before || revision == snapshot.revision)
            again.close()
            number += 1
        }
        #expect(stops > 10 && rejections > 5)
    }

    // MARK: Rejections

    enum Damage: CaseIterable {
        case cutShort, metas, page, index, term, confState, members, memberRecords, noStore, missing, revision
    }

    @Test(arguments: Damage.allCases) func invalidSnapshotsAreRejectedWithoutDataLoss(damage: Damage) throws {
        let member = try behind()
        var snapshot = try TestSnapshot(ahead: member) { self.write($0) }
        switch damage {
        case .cutShort: snapshot.bytes.removeLast(4096)
        case .metas: for position in 0..<8192 { snapshot.bytes[position] ^= 0x55 }
        case .page:
            for position in stride(from: 8192, to: snapshot.bytes.count, by: 64) { snapshot.bytes[position] ^= 1 }
        case .index: snapshot.message.snapshot?.metadata.index += 1
        case .term: snapshot.message.snapshot?.metadata.term -= 1
        case .confState: snapshot.message.snapshot?.metadata.confState.voters.append(9)
        case .members: snapshot.bytes = try withoutMembers(snapshot.bytes)
        case .memberRecords: snapshot.bytes = try changed(snapshot.bytes, .members, to: [0xff])
        case .noStore: snapshot.bytes = Bytes(text: "invalid")
        case .missing: break
        case .revision: snapshot.bytes = try withoutKeys(snapshot.bytes)
        }
        let (term, before) = (member.node.state.raft.term, member.node.mvcc.currentRevision)
        let path = "/data/member/snap/\(snapshot.index.rawValue.fixedHexadecimal).snap.db"
        if damage == .missing {
            member.node.snapshotInstaller.received(snapshot.message, databasePath: path)
            member.pump()
        } else {
            member.receive(snapshot)
        }
        let token = member.put("meanwhile")
        member.settle()
        #expect(member.rejections.count == 1 && member.installed.isEmpty && member.stops.isEmpty)
        #expect(member.node.state.raft.term == term && member.node.state.raft.role == .leader)
        #expect(try #require(member.reply(to: token)).get().revision == before + 1)
        #expect(try member.snapshotFiles().allSatisfy { !$0.contains(".snap.db") })
        // A valid snapshot is accepted afterwards.
        let sound = try TestSnapshot(ahead: member) { self.write($0, 3) }
        member.receive(sound)
        member.settle()
        #expect(member.rejections.count == 1 && member.node.mvcc.currentRevision == sound.revision)
    }

    /// Returns the file with one value in all records of a bucket, or with an empty bucket.
    private func changed(_ bytes: Bytes, _ bucket: Bucket, to value: Bytes? = nil) throws -> Bytes {
        let disk = SimulatedDisk()
        disk.placeDirectory("/data")
        disk.place(bytes, at: "/data/db")
        let store = try Store.open(disk: disk, path: "/data/db")
        defer { store.close() }
        var keys: [Bytes] = []
        try store.scan(bucket, from: [], to: nil) { key, _ in
            keys.append(Bytes(copying: key))
            return true
        }
        for key in keys {
            if let value { store.put(bucket, key: key, value: value) } else { store.delete(bucket, key: key) }
        }
        store.freeze()
        var committer = try #require(store.beginCommit(syncedIndex: store.appliedIndex))
        store.finishCommit(try committer.run())
        let snapshot = try store.openSnapshot()
        defer { store.release(snapshot) }
        return try snapshot.read(offset: 0, count: snapshot.byteCount)
    }

    private func withoutMembers(_ bytes: Bytes) throws -> Bytes { try changed(bytes, .members) }
    private func withoutKeys(_ bytes: Bytes) throws -> Bytes { try changed(bytes, .key) }

    @Test func anOldSnapshotIsIgnored() throws {
        let member = try behind()
        let snapshot = try TestSnapshot(ahead: member) { _ in }
        member.put("more")
        member.settle()
        for _ in 1...6 { member.put("more") }
        member.settle()
        #expect(snapshot.index <= member.node.state.raft.log.committedIndex)
        let before = member.node.mvcc.currentRevision
        member.receive(snapshot)
        member.settle()
        #expect(member.installed.isEmpty && member.rejections.isEmpty && member.node.mvcc.currentRevision == before)
        #expect(try member.snapshotFiles().allSatisfy { !$0.contains(".snap.db") })
    }

    /// A snapshot arrives again while the file of the rejected first one is waiting for its removal. It is removed too,
    /// and the next snapshot is installed.
    @Test func aFileWaitingForRemovalIsNotInstalled() throws {
        let member = try behind()
        let snapshot = try TestSnapshot(ahead: member) { self.write($0) }
        var late = snapshot
        late.message.term = member.node.state.raft.term.rawValue - 1
        member.receive(late)
        let path = "/data/member/snap/\(snapshot.index.rawValue.fixedHexadecimal).snap.db"
        #expect(member.disk.contents(of: path) != nil)
        member.node.snapshotInstaller.received(snapshot.message, databasePath: path)
        member.pump()
        #expect(member.disposals.count == 1 && member.preparations.count == 1)
        // In the order of the requests.
        member.runDisposal()
        member.settle()
        #expect(member.rejections.count == 1 && member.installed.isEmpty)
        member.receive(snapshot)
        member.settle()
        #expect(member.installed == [snapshot.index] && member.node.mvcc.currentRevision == snapshot.revision)
    }

    @Test(arguments: [[3, 9, 6], [3, 6, 9]]) func theNewestQueuedSnapshotIsInstalledNext(counts: [Int]) throws {
        let member = try behind()
        let snapshots = try counts.map { count in try TestSnapshot(ahead: member) { self.write($0, count) } }
        let newest = try #require(snapshots.max { $0.index < $1.index })
        for snapshot in snapshots { member.receive(snapshot) }
        // The first snapshot arrives again while its file is in use.
        member.node.snapshotInstaller.received(
            snapshots[0].message,
            databasePath: "/data/member/snap/\(snapshots[0].index.rawValue.fixedHexadecimal).snap.db")
        member.pump()
        #expect(member.preparations.count == 1)
        // Useless files are removed immediately, but not the file that is being opened.
        while !member.disposals.isEmpty { member.runDisposal() }
        member.settle()
        #expect(member.installed == [snapshots[0].index, newest.index])
        #expect(member.node.mvcc.currentRevision == newest.revision)
        #expect(try member.snapshotFiles().allSatisfy { !$0.contains(".snap.db") })
    }

    // MARK: Readers

    @Test func theOldStoreIsClosedAfterItsLastReader() throws {
        let member = try behind()
        member.commit()
        let oldHash = try member.hashNow()
        let client = member.token()
        member.node.clientSnapshots.open(client)
        member.pump()
        let opened = try #require(member.snapshots.first?.snapshot)
        let size = opened.byteCount
        let read = member.hashKV()
        let late = member.readJobs
        member.readJobs = []
        // A commit of the old store is in progress, too.
        member.put("unwritten")
        member.runLog()
        member.advance(milliseconds: 100)
        #expect(member.commitJob != nil)
        member.stepStore()
        let snapshot = try TestSnapshot(ahead: member) { self.write($0) }
        member.receive(snapshot)
        while !member.preparations.isEmpty { member.runInstaller() }
        while !member.logJobs.isEmpty { member.runLog() }
        #expect(member.node.mvcc.currentRevision < snapshot.revision, "the installation waits for the commit")
        member.runStore()
        #expect(member.node.mvcc.currentRevision == snapshot.revision)
        member.settle()
        #expect(member.node.store.openViewCount > 1)
        #expect(try opened.read(offset: 0, count: size).count == size)
        for job in late { member.complete(job.run()) }
        let response = try HashKVResponse(decoding: #require(try member.reply(to: read)?.get()).body)
        #expect(response == oldHash)
        #expect(member.disposals.isEmpty)
        member.node.clientSnapshots.close(client)
        member.pump()
        #expect(member.disposals.count == 1)
        member.settle()
        #expect(member.node.store.openViewCount == 1)
        #expect(throws: StoreError.self) { try opened.read(offset: 8192, count: 1) }
        try expect(member, has: snapshot)
    }

    @Test func requestsWaitingForACommitCompleteWithTheNewStore() throws {
        let (member, snapshot) = try installing()
        let client = member.token()
        member.node.clientSnapshots.open(client)
        member.pump()
        let read = member.range("later 1")
        #expect(member.snapshots.isEmpty && member.commitJob == nil, "nothing more is written to the old file")
        while !member.logJobs.isEmpty { member.runLog() }
        let opened = try #require(member.snapshots.first?.snapshot)
        #expect(try opened.view.number(.meta, key: MetaKey.consistentIndex) == snapshot.index.rawValue)
        member.node.clientSnapshots.close(client)
        #expect(!member.hasResponse(read), "a read on a follower waits for the leader")
        member.settle()
    }

    // MARK: Watches

    private func pull(_ member: TestMember, _ stream: RequestToken) throws -> [WatchResponse] {
        var responses: [WatchResponse] = []
        while let message = member.node.watches.nextMessage(stream) {
            responses.append(try WatchResponse(decoding: message.body))
            member.pump()
        }
        return responses
    }

    @Test func watchesReceiveEachEventOnceAcrossASnapshot() throws {
        let member = try behind()
        // A current watch, one that was never read, one that catches up, and one with a future start revision.
        let all = watch(member, "a", to: "z")
        let slow = watch(member, "a", to: "z")
        let late = watch(member, "a", to: "z", from: 3)
        let future = watch(member, "a", to: "z", from: 25)
        _ = try pull(member, all)
        member.put("seen")
        member.settle()
        var revisions = try pull(member, all).flatMap(\.events).map { $0.kv?.modRevision ?? 0 }
        #expect(revisions == [14])
        let snapshot = try TestSnapshot(ahead: member) { self.write($0) }
        member.receive(snapshot)
        member.settle()
        #expect(snapshot.revision == 34)
        for _ in 1...20 { member.pump() }
        revisions += try pull(member, all).flatMap(\.events).map { $0.kv?.modRevision ?? 0 }
        #expect(revisions == Array(14...34))
        #expect(try pull(member, slow).flatMap(\.events).map { $0.kv?.modRevision ?? 0 } == Array(14...34))
        #expect(try pull(member, late).flatMap(\.events).map { $0.kv?.modRevision ?? 0 } == Array(3...34))
        #expect(try pull(member, future).flatMap(\.events).map { $0.kv?.modRevision ?? 0 } == Array(25...34))
        #expect(member.node.watches.counters.slowWatcherCount == 0)
        // The watches continue with new events.
        member.node.start()
        member.pump()
        member.settle()
        member.put("next")
        member.settle()
        for stream in [all, slow, late, future] {
            #expect(try pull(member, stream).flatMap(\.events).map { $0.kv?.modRevision } == [35])
        }
    }

    @Test func watchesOfCompactedRevisionsAreCancelled() throws {
        let member = try behind()
        let stream = watch(member, "a", to: "z")
        _ = try pull(member, stream)
        let snapshot = try TestSnapshot(ahead: member) { future in
            self.write(future)
            _ = future.compact(30, physical: true)
            future.commit()
        }
        member.receive(snapshot)
        member.settle()
        for _ in 1...5 { member.pump() }
        let responses = try pull(member, stream)
        #expect(responses.map(\.canceled) == [true] && responses.map(\.compactRevision) == [30])
    }
}
