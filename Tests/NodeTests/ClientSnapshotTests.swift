import EtcdMessages
import MVCC
import Node
import Primitives
import SimulatedPlatform
import Store
import Testing

/// Snapshots of the backend for clients (`Maintenance/Snapshot`).
@Suite struct ClientSnapshotTests {
    /// Returns the records in a snapshot, which is a complete backend file.
    private func records(_ snapshot: StoreSnapshot, chunkByteCount: Int = 5000) throws -> [String: Bytes] {
        var bytes = Bytes()
        while bytes.count < snapshot.byteCount {
            bytes += try snapshot.read(offset: bytes.count, count: chunkByteCount)
        }
        #expect(bytes.count == snapshot.byteCount && bytes.count % 4096 == 0)
        let disk = SimulatedDisk()
        disk.placeDirectory("/data")
        disk.place(bytes, at: "/data/db")
        let store = try Store.open(disk: disk, path: "/data/db")
        defer { store.close() }
        try store.check()
        var records: [String: Bytes] = [:]
        try store.scan(.key, from: [], to: nil) { _, value in
            guard let record = try? KeyValue(decoding: Bytes(copying: value)) else { return false }
            records[record.key.text] = record.value
            return true
        }
        return records
    }

    private func open(_ member: TestMember) -> RequestToken {
        let token = member.token()
        member.node.clientSnapshots.open(token)
        member.pump()
        return token
    }

    @Test func aSnapshotContainsAllChangesAppliedBeforeTheRequest() throws {
        let member = try TestMember.ready()
        member.put("before", [1])
        member.settle()
        let token = open(member)
        // The snapshot waits until the put is committed to the backend. It does not contain later changes.
        #expect(member.snapshots.isEmpty)
        member.settle()
        let opened = try #require(member.snapshots.first)
        #expect(opened.token == token)
        #expect(opened.snapshot.storageVersion == Bytes(text: "3.6.0"))
        for number in 0..<40 {
            member.put("after \(number)", Bytes(repeating: 7, count: 3000))
            member.commit()
        }
        #expect(try records(opened.snapshot) == ["before": [1]])
        member.node.clientSnapshots.close(token)
    }

    @Test func aSnapshotOfACommittedBackendOpensImmediately() throws {
        let member = try TestMember.ready()
        member.put("a", [1])
        member.commit()
        // All changes are already in the backend, so no commit is needed.
        let token = open(member)
        #expect(member.snapshots.map(\.token) == [token] && member.commitJob == nil)
    }

    @Test func aSnapshotPinsItsPagesUntilItIsClosed() throws {
        func size(closing: Bool) throws -> Int {
            let member = try TestMember.ready()
            for round in 0..<40 {
                member.put("key", Bytes(repeating: UInt8(round), count: 20_000))
                let revision = member.node.mvcc.currentRevision
                if round > 1 { _ = member.compact(revision) }
                let token = open(member)
                member.commit()
                if closing { member.node.clientSnapshots.close(token) }
            }
            return member.node.store.sizeByteCount
        }
        #expect(try size(closing: true) * 2 < size(closing: false))
    }

    @Test func aCancelledSnapshotIsNotOpened() throws {
        let member = try TestMember.ready()
        member.put("a")
        member.settle()
        let token = open(member)
        member.node.clientSnapshots.close(token)
        member.settle()
        #expect(member.snapshots.isEmpty)
        member.node.clientSnapshots.close(token)
        member.node.clientSnapshots.close(RequestToken(rawValue: 99))
    }

    @Test func aSnapshotOfAClosedStoreIsAnError() throws {
        let member = try TestMember.ready()
        member.commit()
        _ = open(member)
        let snapshot = try #require(member.snapshots.first?.snapshot)
        member.close()
        #expect(throws: StoreError.self) { try snapshot.read(offset: 8192, count: 1) }
    }

    @Test func aSnapshotThatIsClosedDuringAReadIsReleasedAfterIt() throws {
        let member = try TestMember.ready()
        let viewCount = member.node.store.openViewCount
        let token = open(member)
        member.settle()
        member.node.clientSnapshots.readNext(token)
        member.pump()
        member.node.clientSnapshots.close(token)
        #expect(member.node.store.openViewCount == viewCount + 1 && member.readJobs.count == 1)
        member.settle()
        #expect(member.node.store.openViewCount == viewCount && member.chunks.isEmpty)
    }
}
