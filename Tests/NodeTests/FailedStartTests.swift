import Apply
import Environment
import EtcdMessages
import MVCC
import Node
import Primitives
import Raft
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// Failures of starts that must first repair the data directory.
@Suite struct FailedStartTests {
    private func open(_ disk: SimulatedDisk, _ settings: NodeSettings = TestMember.settings) throws -> Node.Opened {
        try Node.open(disk: disk, settings: settings, monotonicNanoseconds: 0, unixNanoseconds: 0)
    }

    /// Fails each disk operation of a start in turn, and passes the node of the next start to `check`.
    private func failEachOperation(
        on original: SimulatedDisk, _ settings: NodeSettings = TestMember.settings, check: (Node) -> Void
    ) throws {
        var failureCount = 0
        for number in 1... {
            let disk = original.processCrashClone()
            disk.inject(.fail(.inputOutput), at: number)
            do {
                try open(disk, settings).node.close()
                if disk.operationCount < number { break }
            } catch {
                failureCount += 1
                #expect("\(error)".contains("input/output error"), "operation \(number)")
            }
            let node = try open(disk.processCrashClone(), settings).node
            check(node)
            node.close()
        }
        #expect(failureCount > 10)
    }

    private func source() throws -> TestMember {
        let member = try TestMember.ready()
        for number in 1...5 { member.put("key \(number)") }
        member.settle()
        return member
    }

    /// A member that took the error for a missing log would create a new cluster.
    @Test func anUnreadableLogDoesNotCountAsMissing() throws {
        let disk = try source().crashed()
        disk.inject(.fail(.inputOutput), at: 1)
        #expect(throws: NodeError.self) { try Node.hasLog(disk: disk, settings: TestMember.settings) }
        #expect(try Node.hasLog(disk: disk, settings: TestMember.settings))
    }

    // MARK: Restored directories

    @Test(arguments: [true, false]) func aRestoredMemberSurvivesEachDiskError(recordsConfiguration: Bool) throws {
        var restored = RestoredDirectory(names: ["a", "b", "c"])
        restored.recordsConfiguration = recordsConfiguration
        var settings = TestMember.settings
        settings.forcesNewCluster = recordsConfiguration
        let voters = restored.members.members.prefix(settings.forcesNewCluster ? 1 : 3).map(\.id.rawValue)
        try failEachOperation(on: try restored.disk(from: try source()), settings) { node in
            #expect(node.mvcc.currentRevision == 6 && node.state.raft.configuration.voters.sorted() == voters.sorted())
        }
    }

    /// A forced cluster lacks this member if another member already has the same peer URL.
    @Test func aNewClusterWithoutItsMemberIsRejected() throws {
        let disk = try RestoredDirectory(names: ["a", "b"]).disk(from: try source(), outsider: MemberID(9))
        var settings = TestMember.settings
        (settings.forcesNewCluster, settings.peerURLs) = (true, ["http://10.0.1.0:2380"])
        #expect { try open(disk, settings) } throws: { "\($0)".contains("the other members cannot be removed") }
    }

    // MARK: Interrupted installations

    /// Returns a disk whose log contains the record of a snapshot, but whose store is still the old one.
    private func interruptedInstallation() throws -> (SimulatedDisk, TestSnapshot) {
        let member = try source()
        let snapshot = try TestSnapshot(ahead: member) { $0.put("later") }
        var clones: [SimulatedDisk] = []
        member.disk.beforeOperation = { [unowned member] _, operation in
            if operation == .rename { clones.append(member.crashed()) }
        }
        member.receive(snapshot)
        member.settle()
        member.disk.beforeOperation = nil
        let disk = try clones.first { try open($0.processCrashClone()).notes.contains { $0.contains("installation") } }
        return (try #require(disk), snapshot)
    }

    @Test func anInstallationIsCompletedAfterEachDiskError() throws {
        let (disk, snapshot) = try interruptedInstallation()
        try failEachOperation(on: disk) { #expect($0.mvcc.currentRevision == snapshot.revision) }
    }

    /// - Parameter isEmpty: False for the intact file of an earlier snapshot.
    @Test(arguments: [false, true]) func anUnusableReceivedFileDoesNotReplaceTheStore(isEmpty: Bool) throws {
        let (disk, snapshot) = try interruptedInstallation()
        let received = SnapshotName.database(index: snapshot.index)
        let store = disk.contents(of: TestMember.settings.storePath)
        for name in try disk.list("/data/member/snap") where name.contains(".snap.db") {
            disk.lose("/data/member/snap/\(name)")
        }
        let bytes = isEmpty ? [] : try TestSnapshot(ahead: try source()) { _ in }.bytes
        disk.place(bytes, at: "/data/member/snap/\(received)")
        #expect { try open(disk) } throws: { "\($0)".contains("\(received) \(isEmpty ? "is damaged" : "ends at")") }
        #expect(disk.contents(of: TestMember.settings.storePath) == store)
        #expect(throws: Never.self, "the file is unlocked") { try TestMember.withStore(on: disk) { _ in } }
    }

    // MARK: The v2 API

    /// The start finds the entry either while it applies the log, or while it recovers the members of etcd 3.5.
    @Test(arguments: [false, true]) func aRequestOfAV2ClientIsRejectedUnlessItIsIgnored(isApplied: Bool) throws {
        var settings = TestMember.settings
        (settings.etcdVersion, settings.ignoresV2Data) = (.etcd35, true)
        var disk = try TestMember.ready(settings: settings).crashed()
        let log = try WALReader.readToAppend(disk: disk, directory: "/data/member/wal")
        let writer = try WALWriter.open(continuing: log, disk: disk, settings: settings.logSettings)
        var (entry, state) = (RaftEntry(), log.hardState)
        (entry.index, entry.term, entry.data) = (log.lastIndex.next.rawValue, state.term, .v2ClientRequest)
        state.commit = entry.index
        try writer.append(state: state, entries: [entry])
        try writer.sync()
        writer.close()
        let member = try TestMember.ready(disk: disk.processCrashClone(), settings: settings)
        member.commit()
        if isApplied { disk = member.crashed() }
        settings.ignoresV2Data = false
        #expect { try open(disk, settings) } throws: { "\($0)" == "\(ApplyError.clientV2Request)" }
    }
}

extension Bytes {
    /// An `InternalRaftRequest` whose field `v2` is a request with the ID 1 and the method `POST`.
    static let v2ClientRequest: Bytes = [0x12, 8, 0x08, 1, 0x12, 4] + Bytes(text: "POST")
}
