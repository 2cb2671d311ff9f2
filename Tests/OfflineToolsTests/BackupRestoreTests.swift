import Environment
import EtcdMessages
import Node
import Primitives
import SimulatedPlatform
import Store
import Testing

@testable import OfflineTools

/// `NodeTests/BackupTests` restores the backups of a running member.
@Suite struct BackupRestoreTests {
    @Test func aDrillDetectsALostKey() throws {
        let disk = SimulatedDisk()
        disk.place(try SampleSnapshot.database(), at: "/db")
        let source = try Store.open(disk: disk, path: "/db")
        defer { source.close() }
        let manifest = BackupManifest(
            clusterID: ClusterID(1), index: 900, revision: SampleSnapshot.revision, unixNanoseconds: 7_000_000_000)
        try BackupWriter(disk: disk, directory: "/backups").start(source.openSnapshot(), manifest)
        let restore = try BackupRestore(directory: "/backups", to: .latest, on: disk)
        #expect(try restore.drill(in: "/drill").keyCount == SampleSnapshot.keyCount)

        var isChanged = false
        disk.beforeOperation = { [unowned disk] _, _ in
            // The restore is complete, and the member is not open yet.
            guard !isChanged, disk.names(in: "/drill") == ["member"] else { return }
            isChanged = true
            let store = try? Store.open(disk: disk, path: "/drill/member/snap/db")
            store?.delete(.key, key: Revision(main: 5, sub: 0).bucketKey())
            try? store?.commitChanges()
            store?.close()
        }
        let error = #expect(throws: BackupError.self) { try restore.drill(in: "/drill") }
        #expect(error?.description == "the restored member differs from the backup")
        #expect(!disk.names(in: "/").contains("drill"))
    }
}
