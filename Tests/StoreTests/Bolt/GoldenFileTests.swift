import Environment
import Foundation
import GoldenData
import Primitives
import SimulatedPlatform
import Testing

@testable import Store

/// Files that etcd 3.6.14 created.
@Suite struct GoldenFileTests {
    static let bucketNames = [
        "alarm", "auth", "authRoles", "authUsers", "cluster", "key", "lease", "members", "members_removed", "meta",
    ]

    @Test(arguments: [true, false]) func aFileOfARealEtcdIsReadAndWritten(isSnapshot: Bool) throws {
        let disk = makeDisk()
        disk.place(try isSnapshot ? Golden.unpacked("3.6.14/snapshot.db.gz") : Golden.memberFile("snap/db"), at: path)
        let settings = BoltSettings(reservedByteCount: 1 << 30, growthByteCount: 0)
        var file = try BoltFile.open(disk: disk, path: path, settings: settings)
        try file.check()
        var contents = try file.contents()
        #expect(contents.keys.map(\.text).sorted() == Self.bucketNames)
        #expect(contents[Bytes(text: "meta")]?[Bytes(text: "storageVersion")] == Bytes(text: "3.6.0"))
        #expect(contents[Bytes(text: "cluster")]?[Bytes(text: "clusterVersion")] == Bytes(text: "3.6.0"))
        let records = contents[Bytes(text: "key")] ?? [:]
        #expect(records.count > 50)
        for key in records.keys { #expect(Revision.parse(bucketKey: key) != nil) }

        // Commit changes like those of a compaction and a lease.
        let old = records.keys.sorted { $0.precedes($1) }.dropLast(10)
        let lease = BoltChange(key: [1, 2], value: [3])
        try file.commit([
            BoltBucketChanges(bucket: Bytes(text: "key"), changes: old.map { BoltChange(key: $0, value: nil) }),
            BoltBucketChanges(bucket: Bytes(text: "lease"), changes: [lease]),
        ])
        for key in old { contents[Bytes(text: "key")]?[key] = nil }
        contents[Bytes(text: "lease")]?[lease.key] = lease.value
        #expect(try file.contents() == contents)
        try file.check()
        file.close()
        file = try BoltFile.open(disk: disk, path: path, settings: settings)
        #expect(try file.contents() == contents)
        file.close()
    }

    /// Compares a snapshot with the output of `etcdutl snapshot status` of the same release. The snapshot ends with a
    /// digest of the file.
    @Test func theSnapshotMatchesItsStatus() throws {
        struct Status: Decodable {
            let hash: UInt32
            let revision: Int64
        }
        let status = try JSONDecoder().decode(
            Status.self, from: Data(Golden.json("snapshot-status").encoded()))
        let snapshot = try Golden.unpacked("3.6.14/snapshot.db.gz")
        #expect(SHA256.digest(Bytes(snapshot.dropLast(32))) == Bytes(snapshot.suffix(32)))

        let disk = makeDisk()
        disk.place(snapshot, at: path)
        let file = try BoltFile.open(disk: disk, path: path, settings: BoltSettings(reservedByteCount: 1 << 30))
        let view = file.pin()
        var crc = CRC32C()
        for bucket in try view.bucketNames() {
            crc.update(bucket)
            try view.scan(bucket: bucket, from: [], to: nil) { key, value in
                crc.update(Bytes(copying: key))
                crc.update(Bytes(copying: value))
                return true
            }
        }
        #expect(crc.value == status.hash)
        let records = try file.contents()[Bytes(text: "key")] ?? [:]
        #expect(records.keys.compactMap { Revision.parse(bucketKey: $0)?.revision.main }.max() == status.revision)
        file.release(view)
        file.close()
    }
}
