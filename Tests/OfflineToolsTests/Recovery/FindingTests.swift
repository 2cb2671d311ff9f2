import Apply
import Environment
import EtcdMessages
import Node
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

@testable import OfflineTools

/// The findings for files that have valid checksums, but wrong or contradictory contents.
@Suite struct FindingTests {
    private let directory: RestoredDirectory
    private let database = "member/snap/db"
    private var disk: SimulatedDisk { directory.disk }

    init() throws {
        directory = try RestoredDirectory()
    }

    @Test func aMissingLogIsReportedInJSON() throws {
        #expect(try directory.findings() == [])
        try disk.removeTree(RestoredDirectory.logDirectory)
        let expected = """
            [{"severity":"error","file":"member/wal","position":"","problem":"there is no log",\
            "recovery":"the database"}]
            """
        #expect(try DirectoryCheckTests.check(disk).json[field: "findings"]?.encoded().text == expected)
    }

    @Test func anInaccessibleDirectoryIsAnError() {
        disk.inject(.fail(.inputOutput), atNext: .status)
        let error = DiskError(.inputOutput, operation: "status", path: RestoredDirectory.databasePath)
        #expect(throws: RecoveryError.disk(error)) { try directory.findings() }
    }

    // MARK: Database

    @Test func aMalformedRecordIsAnError() throws {
        try directory.changeDatabase { $0.put(.alarm, key: [0xff], value: []) }
        let problem = "the alarms cannot be read: a record in bucket alarm is malformed"
        let expected = Finding(.error, database, problem, recovery: "the records of the other buckets")
        #expect(try directory.findings() == [expected])
    }

    @Test func aMissingLeaseIsAWarning() throws {
        try directory.addKey(lease: 5)
        let expected = Finding(
            .warning, database, at: "bucket key", "1 keys belong to leases that do not exist",
            recovery: "the keys are complete, but never expire")
        #expect(try directory.findings() == [expected])
    }

    @Test func aDatabaseWithoutATermIsAWarning() throws {
        try directory.changeDatabase { $0.delete(.meta, key: MetaKey.term) }
        let expected = Finding(
            .warning, database, "the database was written by etcd 3.4 or earlier",
            recovery: "all data; start it with etcd 3.5 before Martlet")
        #expect(try directory.findings() == [expected])
    }

    /// The log of a repaired directory can begin with a snapshot, without any earlier entry.
    @Test func anEmptyDatabaseIsNotRepairedFromALogWithoutRequests() throws {
        let first = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { first.close() }
        _ = try DirectoryRepair(of: first, to: "/repaired").run()
        disk.lose("/repaired/member/snap/db")
        try Store.open(disk: disk, path: "/repaired/member/snap/db").close()
        let second = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/repaired"))
        defer { second.close() }
        #expect(throws: RecoveryError.nothingToRecover("the database is empty, and the log has no readable requests")) {
            try DirectoryRepair(of: second, to: "/again").run()
        }
    }

    @Test func anEmptyDatabaseAfterARestoreIsAnError() throws {
        disk.lose(RestoredDirectory.databasePath)
        try directory.changeDatabase { _ in }
        let expected = Finding(
            .error, database, "the database is empty, but a snapshot was restored into it; restore it again",
            recovery: "nothing")
        #expect(try directory.findings() == [expected])
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        #expect(throws: RecoveryError.nothingToRecover("the database is empty; restore its snapshot again")) {
            try DirectoryRepair(of: check, to: "/repaired").run()
        }
    }

    @Test func anUnusableReceivedDatabaseLeavesTheOlderOne() throws {
        disk.place([1], at: "/data/member/snap/\(SnapshotName.database(index: LogIndex(1)))")
        try directory.changeDatabase { $0.delete(.meta, key: MetaKey.consistentIndex) }
        #expect(try directory.findings().last?.recovery == "this older database, if you move the received file away")
    }

    @Test func aReceivedDatabaseThatEndsBeforeItsSnapshotIsAnError() throws {
        let records = try WALReader.validSnapshots(disk: disk, directory: RestoredDirectory.logDirectory)
        var record = try #require(records.last)
        var state = HardState()
        (record.index, state.term, state.commit) = (2, 1, 2)
        try directory.appendEntries(2...2)
        try directory.changeLog { log in
            try log.append(state: state, entries: [])
            try log.saveSnapshot(record)
        }
        let file = "member/snap/\(SnapshotName.database(index: LogIndex(2)))"
        disk.place(try #require(disk.contents(of: RestoredDirectory.databasePath)), at: "/data/\(file)")
        let errors = try directory.findings().filter { $0.severity == .error && $0.file == file }
        #expect(errors.map(\.problem) == ["the file ends before its snapshot, at entry 1"])
    }

    /// Only the file that the next start uses is verified. The other one would be an error.
    @Test(arguments: [false, true]) func aReceivedDatabaseIsVerifiedIfItIsNewer(isNewer: Bool) throws {
        let file = "member/snap/\(SnapshotName.database(index: LogIndex(1)))"
        disk.place(isNewer ? try #require(disk.contents(of: RestoredDirectory.databasePath)) : [1], at: "/data/\(file)")
        if isNewer { try directory.changeDatabase { $0.delete(.meta, key: MetaKey.consistentIndex) } }
        let expected = Finding(
            .warning, file, "the file was received from the leader and has not replaced the database",
            recovery: isNewer ? "the next start uses it" : "the next start removes it")
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
        defer { check.close() }
        #expect(check.findings == [expected])
        #expect(throws: StoreError.locked(path: RestoredDirectory.databasePath)) {
            try Store.open(disk: disk, path: RestoredDirectory.databasePath).close()
        }
    }

    @Test(arguments: [
        (Bucket.meta, MetaKey.scheduledCompactRevision, [1]),
        (.meta, MetaKey.finishedCompactRevision, Revision(main: .max, sub: 0).bucketKey()),
        (.meta, MetaKey.storageVersion, Bytes(text: "9.0.0")),
        (.key, Revision(main: 2, sub: .max).bucketKey(), []),
    ])
    func aRecordThatPreventsTheStartIsAnError(bucket: Bucket, key: Bytes, value: Bytes) throws {
        try directory.changeDatabase { $0.put(bucket, key: key, value: value) }
        #expect(try directory.findings().map(\.severity) == [.error])
        #expect(throws: NodeError.self) { _ = try SampleMember(disk: disk) }
    }

    // MARK: Members

    private let other = ClusterMember(bootstrapName: [1], peerURLs: [Bytes(text: "http://b:2380")], clusterToken: [])

    /// The ID of the member according to the log.
    private var own: MemberID {
        get throws {
            MemberID(try WALReader.read(disk: disk, directory: RestoredDirectory.logDirectory).metadata.nodeID)
        }
    }

    @Test(arguments: [(true, "was removed from the cluster"), (false, "of the log is not a member of the cluster")])
    func aMemberOutsideTheClusterIsAWarning(isRemoved: Bool, problem: String) throws {
        let own = try own
        let image = MembershipImage(members: [other], removed: isRemoved ? [own] : [])
        try directory.changeDatabase { try Cluster(store: $0).replace(by: image) }
        let expected = Finding(.warning, database, "member \(own) \(problem)", recovery: "all data")
        #expect(try directory.findings() == [expected])
    }

    /// The database is at the snapshot of the log, at one of its entries, or after them.
    @Test(arguments: [1, 2, 9] as [UInt64]) func otherMembersAreAnErrorOnceTheLogWasUsed(applied: UInt64) throws {
        try directory.appendEntries(2...3)
        try directory.changeDatabase { store in
            try Cluster(store: store).replace(by: MembershipImage(members: [other], version: .etcd36))
            store.put(.meta, key: MetaKey.storageVersion, value: Bytes(text: "3.6.0"))
            store.put(.meta, key: MetaKey.consistentIndex, value: Bytes(bigEndian: applied))
        }
        let problem = LogMismatch.otherCluster.description
        #expect(try directory.findings().first == Finding(.error, database, problem, recovery: "nothing"))
        #expect(throws: RecoveryError.nothingToRecover(problem)) { try directory.repair() }
    }

    /// etcd 3.4 writes the configuration only to the `.snap` file.
    @Test(arguments: [true, false]) func anotherConfigurationIsAWarning(isInLog: Bool) throws {
        var record = WALSnapshot()
        (record.index, record.term) = (1, 1)
        if !isInLog { try directory.changeLog { try $0.saveSnapshot(record) } }
        var state = ConfState()
        state.voters = [other.id.rawValue]
        try directory.changeDatabase { store in
            let cluster = try Cluster(store: store)
            cluster.replace(by: MembershipImage(members: cluster.members, confState: state))
        }
        let problem = "the Raft configuration (voters \(other.id)) differs from that in the log (voters \(try own))"
        let expected = Finding(
            .warning, database, problem,
            recovery: "the next start uses the log; this is normal after a restore from a snapshot")
        #expect(try directory.findings() == [expected])
    }

    // MARK: Log and snapshots

    @Test func aGapBetweenEntriesIsAnError() throws {
        let end = try WALReader.read(disk: disk, directory: RestoredDirectory.logDirectory).end
        try directory.appendEntries(3...3)
        let expected = Finding(
            .error, "member/wal/\(end.segment)", at: "byte \(end.offset)", "entry 3 of term 1 instead of entry 2",
            recovery: "the entries before this position, and the database")
        #expect(try directory.findings() == [expected])
    }

    @Test func aSnapFileWithAnotherNameIsAWarning() throws {
        let file = "member/snap/\(SnapshotName(term: Term(1), index: LogIndex(5)))"
        disk.place(try #require(disk.contents(of: "/data/member/snap/\(directory.snapshotName)")), at: "/data/\(file)")
        let findings = try directory.findings()
        let problems = [
            "the file contains the snapshot at entry 1, term 1", "the log ends before the newest snapshot, at entry 1",
        ]
        #expect(findings.map(\.problem) == problems)
        #expect(findings.first?.file == file && findings.allSatisfy { $0.severity == .warning })
    }

    @Test func keysOfTheV2APIAreAnError() throws {
        var snapshot = try directory.snapshots.load(directory.snapshotName)
        snapshot.data = Bytes(text: #"{"Root":{"Children":{"1":{"Children":{"key":{"Value":"v"}}}}}}"#)
        try directory.snapshots.save(snapshot)
        let expected = Finding(
            .error, "member/snap/\(directory.snapshotName)", "the snapshot contains keys of the v2 API",
            recovery: "etcd 3.5 or earlier can read them; Martlet does not start with them")
        #expect(try directory.findings() == [expected])
    }

    @Test func anUnreadableSnapDirectoryIsAnError() throws {
        let path = directory.snapshots.path
        disk.beforeOperation = { [unowned disk] _, _ in disk.inject(.fail(.inputOutput), atNext: .list, under: path) }
        let problem = "snapshot: \(DiskError(.inputOutput, operation: "list", path: path))"
        let expected = Finding(.error, "member/snap", problem, recovery: "the log and the database")
        let failure = Finding(
            .error, path, "list failed: input/output error",
            recovery: "possibly more; remove the cause, or copy the directory to another disk, and try again")
        #expect(try directory.findings() == [expected, failure])
    }
}
