import Apply
import EtcdMessages
import Node
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

@testable import OfflineTools

@Suite struct SchemaMigrationTests {
    private let disk: SimulatedDisk

    init() throws {
        disk = try SampleSnapshot.disk()
        let member = InitialMember(name: "default", peerURLs: ["http://a:2380"])
        try SnapshotRestore(snapshotPath: SampleSnapshot.path, dataDirectory: "/data", members: [member]).run(on: disk)
    }

    private func migrate(to target: EtcdVersion, isForced: Bool = false) throws -> SchemaMigration.Outcome {
        var migration = SchemaMigration(dataDirectory: "/data", target: target)
        migration.isForced = isForced
        return try migration.run(on: disk)
    }

    private var version: String {
        get throws { try BackendFile(disk: disk, path: "/data/member/snap/db").status().version.text }
    }

    @Test func theSchemaCanBeLoweredAndRaised() throws {
        #expect(try migrate(to: .etcd36) == .upToDate)
        #expect(try migrate(to: .etcd35) == .migrated)
        #expect(try version == "")
        #expect(try migrate(to: .etcd35) == .upToDate)
        #expect(try migrate(to: EtcdVersion(major: 3, minor: 7)) == .migrated)
        #expect(try version == "3.7.0")
    }

    @Test func unknownVersionsAreRejected() throws {
        let future = EtcdVersion(major: 3, minor: 9)
        let text = "cannot create migration plan: version \"3.9.0\" is not supported"
        #expect(throws: OfflineError(text)) { try migrate(to: future) }
        #expect(throws: OfflineError.self) { try migrate(to: EtcdVersion(major: 4, minor: 0)) }
        #expect(try version == "3.6.0")
        #expect(try migrate(to: future, isForced: true) == .forced(text))
        #expect(try version == "3.9.0")
    }

    private func append(_ request: InternalRaftRequest, type: RaftEntryType = .normal) throws {
        let directory = "/data/member/wal"
        let snapshot = try WALReader.validSnapshots(disk: disk, directory: directory).last
        let contents = try WALReader.readToAppend(disk: disk, directory: directory, from: snapshot)
        let writer = try WALWriter.open(continuing: contents, disk: disk)
        var entry = RaftEntry()
        entry.index = 2
        entry.term = 1
        entry.type = type
        entry.data = request.encoded()
        try writer.append(state: nil, entries: [entry])
        try writer.sync()
        writer.close()
    }

    @Test func theClusterVersionInTheLogPermitsADowngrade() throws {
        var request = InternalRaftRequest()
        request.clusterVersionSet = ClusterVersionSetRequest()
        request.clusterVersionSet?.ver = Bytes(text: "3.6.0")
        try append(request)
        #expect(try migrate(to: .etcd35) == .migrated)
    }

    @Test func newEntriesInTheLogPreventADowngrade() throws {
        var request = InternalRaftRequest()
        request.downgradeVersionTest = DowngradeVersionTestRequest()
        request.downgradeVersionTest?.ver = Bytes(text: "3.6.0")
        try append(request)
        let error = #expect(throws: OfflineError.self) { try migrate(to: .etcd35) }
        #expect(error?.description.hasPrefix("cannot downgrade storage, WAL contains newer entries") == true)
        #expect(try version == "3.6.0")
    }

    @Test func aConfigurationChangeIsNotReadAsARequest() throws {
        var request = InternalRaftRequest()
        request.downgradeVersionTest = DowngradeVersionTestRequest()
        request.downgradeVersionTest?.ver = Bytes(text: "3.6.0")
        try append(request, type: .confChange)
        #expect(try migrate(to: .etcd35) == .migrated)
    }

    @Test func anInvalidStorageVersionIsRejected() throws {
        let store = try Store.open(disk: disk, path: "/data/member/snap/db")
        store.put(.meta, key: MetaKey.storageVersion, value: Bytes(text: "three"))
        try store.commitChanges()
        store.close()
        #expect(throws: OfflineError("the storage version is invalid: three")) { try migrate(to: .etcd35) }
    }
}
