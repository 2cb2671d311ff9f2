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

@testable import OfflineTools

@Suite struct SnapshotRestoreTests {
    private static let members = ["a", "b", "c"].map { InitialMember(name: $0, peerURLs: ["http://\($0):2380"]) }

    private func restore(named name: String = "b") -> SnapshotRestore {
        var restore = SnapshotRestore(snapshotPath: SampleSnapshot.path, dataDirectory: "/data", members: Self.members)
        restore.name = name
        return restore
    }

    /// Starts a member on a data directory, passes it to `visit` and closes it.
    private func start(_ disk: SimulatedDisk, log: String? = nil, _ visit: (Node.Opened) throws -> Void) throws {
        var settings = NodeSettings(dataDirectory: "/data")
        settings.walDirectory = log
        let opened = try Node.open(disk: disk, settings: settings, monotonicNanoseconds: 1, unixNanoseconds: 1)
        defer {
            opened.writer.close()
            opened.node.close()
        }
        try visit(opened)
    }

    @Test func aRestoredMemberHasAllKeysAndTheNewCluster() throws {
        let bootstrap = ClusterBootstrap(members: Self.members, clusterToken: "etcd-cluster")
        for name in ["a", "c"] {
            let disk = try SampleSnapshot.disk()
            try restore(named: name).run(on: disk)
            #expect(disk.names(in: "/data") == ["member"])
            try start(disk) { opened in
                let node = opened.node
                #expect(opened.notes.isEmpty, "the log and the database are consistent")
                #expect(node.mvcc.keyCount == SampleSnapshot.keyCount)
                #expect(node.mvcc.currentRevision == SampleSnapshot.revision)
                #expect(node.clusterID == bootstrap.clusterID)
                #expect(node.memberID == bootstrap.members.first { $0.name.text == name }?.id)
                #expect(node.applier.cluster.members == bootstrap.members)
                #expect(node.applier.cluster.removedMembers.isEmpty)
                #expect(node.state.raft.term == Term(1))
            }
        }
    }

    @Test(arguments: ["/data/member/other", "/data/log"])
    func theLogCanBeInTheDataDirectory(log: String) throws {
        let disk = try SampleSnapshot.disk()
        var restore = restore()
        restore.logDirectory = log
        try restore.run(on: disk)
        try start(disk, log: log) { #expect($0.node.mvcc.keyCount == SampleSnapshot.keyCount) }
    }

    @Test func anIncreasedRevisionCompactsTheHistory() throws {
        let disk = try SampleSnapshot.disk()
        var restore = restore()
        restore.revisionIncrease = 1_000_000
        try restore.run(on: disk)
        try start(disk) { opened in
            let mvcc = opened.node.mvcc
            #expect(mvcc.currentRevision == SampleSnapshot.revision + 1_000_000)
            #expect(mvcc.compactedRevision == mvcc.currentRevision)
        }
        restore.dataDirectory = "/other"
        restore.revisionIncrease = .max
        #expect(throws: OfflineError.self) { try restore.run(on: disk) }
        #expect(disk.names(in: "/other") == ["restore.tmp"])
    }

    @Test func filesWithoutAValidDigestAreRejected() throws {
        let disk = try SampleSnapshot.disk()
        disk.place(try SampleSnapshot.database(), at: "/copy")
        var copy = restore()
        copy.snapshotPath = "/copy"
        #expect(throws: OfflineError("snapshot missing hash but --skip-hash-check=false")) { try copy.run(on: disk) }
        disk.flipBit(0, at: 0, of: SampleSnapshot.path)
        #expect(throws: OfflineError.self) { try restore().run(on: disk) }
        #expect(disk.names(in: "/data") == ["restore.tmp"])
        copy.skipsHashCheck = true
        try copy.run(on: disk)
        try start(disk) { #expect($0.node.mvcc.keyCount == SampleSnapshot.keyCount) }
    }

    /// A full disk leaves such files. The second one consists of a digest.
    @Test(arguments: [0, 32]) func aFileWithoutADatabaseIsRejected(byteCount: Int) throws {
        let disk = try SampleSnapshot.disk()
        disk.place(Bytes(repeating: 0, count: byteCount), at: "/copy")
        var copy = restore()
        copy.snapshotPath = "/copy"
        copy.skipsHashCheck = true
        #expect(throws: OfflineError("snapshot \"/copy\" is empty")) { try copy.run(on: disk) }
        #expect(disk.names(in: "/data").isEmpty)
    }

    @Test func existingDataIsNotReplaced() throws {
        let disk = try SampleSnapshot.disk()
        disk.place([1], at: "/data/member/x")
        #expect(throws: OfflineError("data-dir \"/data\" not empty or could not be read")) {
            try restore().run(on: disk)
        }
        var separate = restore()
        separate.dataDirectory = "/other"
        separate.logDirectory = "/data"
        #expect(throws: OfflineError("wal-dir \"/data\" exists")) { try separate.run(on: disk) }
        #expect(disk.contents(of: "/data/member/x") == [1])
    }

    @Test(arguments: ["/data/restore.tmp", "/data/restore.tmp/snapshot.db", "/data/other"])
    func foreignFilesAreNotRemoved(path: String) throws {
        let disk = try SampleSnapshot.disk()
        disk.place([1], at: path)
        #expect(throws: OfflineError.self) { try restore().run(on: disk) }
        #expect(disk.contents(of: path) == [1])
    }

    @Test func aSecondRestoreDoesNotDisturbARunningOne() throws {
        let disk = try SampleSnapshot.disk()
        var first = restore()
        first.update = { _ in
            #expect(throws: OfflineError("data-dir \"/data\" is used by another restore")) {
                try restore(named: "d").run(on: disk)
            }
            return 0
        }
        try first.run(on: disk)
        try start(disk) { #expect($0.node.mvcc.keyCount == SampleSnapshot.keyCount) }
    }

    /// After a crash at any disk operation, the data directory contains either a complete member or none, and the
    /// restore can be repeated.
    @Test(arguments: [nil, "/log"])
    func aCrashLeavesNoIncompleteMember(log: String?) throws {
        var restore = restore()
        restore.logDirectory = log
        var number = 1
        var isComplete = false
        var entropy = SeededEntropy(seed: 1)
        while !isComplete {
            let disk = try SampleSnapshot.disk()
            disk.inject(.crash, at: disk.operationCount + number)
            isComplete = (try? { _ = try restore.run(on: disk) }()) != nil
            number += 1
            try #require(number < 1000, "the restore never completes")
            for policy in [CrashPolicy.loseAllUnsynced, .keepAll, .latestOnly, .random(survivalPercent: 50)] {
                let clone = disk.crashClone(policy, entropy: &entropy)
                if clone.names(in: "/data").contains("member") {
                    // A database without its separate log is rejected.
                    if log == nil || clone.names(in: "/").contains("log") || isComplete {
                        try start(clone, log: log) { #expect($0.node.mvcc.keyCount == SampleSnapshot.keyCount) }
                    } else {
                        #expect(throws: NodeError.self) { try start(clone, log: log) { _ in } }
                    }
                } else {
                    #expect(!clone.names(in: "/").contains("log"), "a log without a database would start empty")
                    try restore.run(on: clone)
                }
            }
        }
        #expect(number > 40)
    }

    /// A member that starts with `--wal-dir`, and with other members than those of the restore.
    private var separate: NodeSettings {
        var settings = NodeSettings(dataDirectory: "/data")
        settings.walDirectory = "/log"
        settings.name = "a"
        settings.clusterToken = "other"
        settings.clusterStart = .newCluster(Array(Self.members.prefix(2)))
        return settings
    }

    @Test func theGreatestRestoredRevisionLeavesRoomForWrites() throws {
        let disk = try SampleSnapshot.disk()
        var restore = restore(named: "a")
        restore.members = [Self.members[0]]
        restore.revisionIncrease = UInt64(MVCCStore.greatestRestoredRevision - SampleSnapshot.revision)
        try restore.run(on: disk)
        let member = try SampleMember(disk: disk)
        try member.put("key", [1])
        try member.wait(milliseconds: 100)
        #expect(
            try SampleMember(disk: SampleMember.stoppedDisk(disk)).state().revision > MVCCStore.greatestRestoredRevision
        )
    }

    @Test func aSeparateLogIsCreatedDespiteCrashes() throws {
        let bootstrap = ClusterBootstrap(members: Array(Self.members.prefix(2)), clusterToken: "other")
        var entropy = SeededEntropy(seed: 1)
        var (number, isComplete) = (1, false)
        while !isComplete {
            let disk = try SampleSnapshot.disk()
            try restore().run(on: disk)
            try DataDirectory.make("/log/lost+found", disk)
            disk.inject(.crash, at: disk.operationCount + number)
            isComplete = (try? SnapshotRestore.createSeparateLog(for: separate, on: disk)) != nil
            number += 1
            try #require(number < 1000, "the log is never created")
            for policy in [CrashPolicy.loseAllUnsynced, .random(survivalPercent: 50)] {
                let clone = disk.crashClone(policy, entropy: &entropy)
                if try !Node.hasLog(disk: clone, settings: separate) {
                    #expect(try SnapshotRestore.createSeparateLog(for: separate, on: clone) && !isComplete)
                }
                try start(clone, log: "/log") { opened in
                    #expect(opened.node.mvcc.keyCount == SampleSnapshot.keyCount)
                    #expect(opened.node.clusterID == bootstrap.clusterID)
                    #expect(opened.node.applier.cluster.members == bootstrap.members)
                }
            }
        }
        #expect(number > 20)
    }

    /// The log of such a member may contain votes and entries that the database lacks.
    @Test(arguments: [false, true])
    func aMemberThatHasRunGetsNoNewLog(isInDatabase: Bool) throws {
        let disk = try SampleSnapshot.disk()
        try restore().run(on: disk)
        if isInDatabase {
            let store = try BackendFile(disk: disk, path: separate.storePath).openExisting()
            defer { store.close() }
            store.put(.meta, key: MetaKey.term, value: Bytes(bigEndian: UInt64(2)))
            try store.commitChanges()
        } else {
            var state = HardState()
            (state.term, state.commit) = (2, 3)
            try start(disk) { opened in
                try opened.writer.append(state: state, entries: [])
                try opened.writer.sync()
            }
        }
        #expect(try !SnapshotRestore.createSeparateLog(for: separate, on: disk))
        #expect(throws: NodeError.self) { try start(disk, log: "/log") { _ in } }
    }

    /// Once the restore has created its directory, no member may start with an empty store there.
    @Test func aFailedOperationIsReported() throws {
        var (number, markedCount) = (1, 0)
        while true {
            let disk = try SampleSnapshot.disk()
            disk.inject(.fail(.noSpace), at: disk.operationCount + number)
            do throws(OfflineError) {
                try restore().run(on: disk)
            } catch {
                #expect(!disk.names(in: "/data/restore.tmp").contains("member"), "the incomplete copy is removed")
                #expect(markedCount == 0 || !disk.names(in: "/data").isEmpty, "operation \(number)")
                if disk.names(in: "/data") == ["restore.tmp"] { markedCount += 1 }
                number += 1
                continue
            }
            if disk.hasFaults { break }
            number += 1
        }
        #expect(number > 40 && markedCount > 20)
    }

    @Test func anUnknownNameIsRejected() throws {
        let disk = try SampleSnapshot.disk()
        #expect(throws: OfflineError("couldn't find local name \"d\" in the initial cluster configuration")) {
            try restore(named: "d").run(on: disk)
        }
        #expect(disk.names(in: "/data") == ["restore.tmp"])
    }

    /// Some deployments restore a snapshot if there is one, and otherwise start a new cluster.
    @Test(arguments: [[], ["restore.tmp"]]) func aMissingSnapshotChangesNothing(names: [String]) throws {
        let disk = SimulatedDisk()
        for name in names { disk.placeDirectory("/data/\(name)") }
        #expect(throws: OfflineError.self) { try restore().run(on: disk) }
        #expect(disk.names(in: "/data") == names)
    }

    @Test func anUnfinishedRestorePreventsAStartUntilItIsRepeated() throws {
        let disk = try SampleSnapshot.disk()
        disk.placeDirectory("/data/restore.tmp/member")
        // A rejected start with `--auto-tls` creates this directory.
        disk.placeDirectory("/data/fixtures")
        let settings = NodeSettings(dataDirectory: "/data")
        let text =
            #"the restore of "/data" is incomplete: repeat it, or remove "/data/restore.tmp" to start without it"#
        #expect(throws: OfflineError(text)) { try SnapshotRestore.checkNoneIsUnfinished(for: settings, on: disk) }
        try restore().run(on: disk)
        try SnapshotRestore.checkNoneIsUnfinished(for: settings, on: disk)
    }
}
