import Apply
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store

@testable import OfflineTools

/// A snapshot of a member that a client has saved: 40 keys, of which the first was deleted.
enum SampleSnapshot {
    static let path = "/snapshot.db"
    static let keyCount = 39
    static let revision: Int64 = 42

    /// A disk that contains the snapshot.
    static func disk() throws -> SimulatedDisk {
        let database = try database()
        let disk = SimulatedDisk()
        disk.place(database + SHA256.digest(database), at: path)
        return disk
    }

    /// The backend file.
    static func database() throws -> Bytes {
        let disk = SimulatedDisk()
        disk.placeDirectory("/old")
        let store = try Store.open(disk: disk, path: "/old/db")
        defer { store.close() }
        for number in 1..<revision - 1 {
            var record = KeyValue()
            record.key = name(number)
            record.createRevision = number + 1
            record.modRevision = number + 1
            record.version = 1
            record.value = Bytes(repeating: UInt8(number), count: 500)
            store.put(.key, key: Revision(main: number + 1, sub: 0).bucketKey(), value: record.encoded())
        }
        var deletion = KeyValue()
        deletion.key = name(1)
        store.put(.key, key: Revision(main: revision, sub: 0).bucketKey(isTombstone: true), value: deletion.encoded())
        let old = ClusterMember(
            bootstrapName: Bytes(text: "old"), peerURLs: [Bytes(text: "http://o:1")], clusterToken: [])
        var state = ConfState()
        state.voters = [old.id.rawValue]
        let cluster = try Cluster(store: store)
        cluster.replace(
            by: MembershipImage(members: [old], removed: [MemberID(7)], version: .etcd36, confState: state))
        store.put(.meta, key: MetaKey.storageVersion, value: Bytes(text: "3.6.0"))
        store.recordApplied(index: LogIndex(900), term: Term(7))
        try store.commitChanges()
        return Bytes((disk.contents(of: "/old/db") ?? []).prefix(store.sizeByteCount))
    }

    static func name(_ number: Int64) -> Bytes { Bytes(text: "key\(number)") }
}
