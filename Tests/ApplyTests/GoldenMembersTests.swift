import Apply
import EtcdMessages
import Foundation
import GoldenData
import MVCC
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// The log of an etcd 3.5.1 cluster with several membership changes. etcd 3.5 writes member attributes and the cluster
/// version as requests to the v2 API, encodes scalars with the value 0, and rejects some changes only when it applies
/// them.
@Suite struct GoldenMembersTests {
    private static func log() throws -> [RaftEntry] {
        let disk = SimulatedDisk()
        disk.place(try Golden.unpacked("3.5.1/members.wal.gz"), at: "/wal/0000000000000000-0000000000000000.wal")
        return try WALReader.read(disk: disk, directory: "/wal").entries
    }

    private func fixture() throws -> (fixture: ApplyFixture, rejections: [EtcdError]) {
        let fixture = try ApplyFixture()
        var rejections: [EtcdError] = []
        for entry in try Self.log() {
            if let rejection = try fixture.apply(entry).rejection { rejections.append(rejection) }
        }
        return (fixture, rejections)
    }

    @Test func theLogContainsV2Requests() throws {
        let entries = try Self.log()
        let old = entries.filter { entry in
            guard entry.type == .normal, let data = entry.data, !data.isEmpty else { return false }
            return (try? V2Request(decoding: data))?.method == Bytes(text: "PUT")
        }
        // Four members published their attributes (one of them twice), and the leader set the cluster version twice.
        #expect(old.count >= 5)
        #expect(entries.filter { $0.type == .confChange }.count >= 8)
    }

    @Test func theMembersEqualThoseOfARealEtcd() throws {
        let (fixture, rejections) = try fixture()
        let cluster = fixture.applier.cluster
        let real = try #require(try Golden.json("members", version: "3.5.1")[field: "members"]?.arrayValue).map {
            json in
            ClusterMember(
                id: MemberID(try #require(json[field: "ID"]?.uint64Value)),
                name: json[field: "name"]?.stringValue ?? [], peerURLs: json[field: "peerURLs"]?.stringsValue ?? [],
                clientURLs: json[field: "clientURLs"]?.stringsValue ?? [],
                isLearner: json[field: "isLearner"]?.boolValue ?? false)
        }
        #expect(cluster.members == real.sorted { $0.id < $1.id })
        #expect(cluster.confState.voters == cluster.members.map(\.id.rawValue) && cluster.confState.learners.isEmpty)
        #expect(cluster.removedMembers == [MemberID(0x3dfa_311f_ed42_c860)])
        #expect(cluster.version == .etcd35 && cluster.storageVersion == nil && cluster.downgrade == .none)
        // The errors that etcd returned to its clients.
        #expect(rejections == [.peerURLExist, .tooManyLearners, .memberNotLearner])
    }

    /// The records of the members are excluded. In etcd's store, they lack the changes by v2 requests and the
    /// promotion, because these are written to another store (etcd issue 19557).
    @Test func allOtherBucketsAreIdentical() throws {
        let (fixture, _) = try fixture()
        let real = try ApplyFixture(file: Self.store())
        func records(_ fixture: ApplyFixture) throws -> [String] {
            try fixture.state().filter { record in
                // The index and the term depend on the time of the copy.
                !record.hasPrefix("members ")
                    && ![MetaKey.consistentIndex, MetaKey.term].contains { record.hasPrefix("meta \($0)") }
            }
        }
        let expected = try records(real)
        #expect(expected.count > 20)
        #expect(Set(try records(fixture)).symmetricDifference(expected) == [])
        #expect(real.applier.cluster.members.contains { $0.isLearner }, "the golden file contains such requests")
    }

    /// The log corrects the outdated records of the members in such a store.
    @Test func theMembersAreRebuiltFromTheLog() throws {
        let real = try ApplyFixture(file: Self.store())
        let keys = try records(of: real)
        real.applier.cluster.replace(by: MembershipImage())
        for entry in try Self.log() { try real.applier.applyMembershipAgain(entry) }
        let (fixture, _) = try fixture()
        let (cluster, expected) = (real.applier.cluster, fixture.applier.cluster)
        #expect(cluster.members == expected.members && cluster.removedMembers == expected.removedMembers)
        #expect(cluster.confState == expected.confState && cluster.version == expected.version)
        try real.restart()
        #expect(real.applier.cluster.members == expected.members)
        #expect(real.applier.cluster.removedMembers == expected.removedMembers)
        #expect(try records(of: real) == keys, "nothing else changes")
    }

    private func records(of fixture: ApplyFixture) throws -> [String] {
        try fixture.state().filter { !$0.hasPrefix("members ") && !$0.hasPrefix("members_removed ") }
    }

    private static func store() throws -> Bytes {
        // The file ends with a digest of 32 bytes.
        Bytes(try Golden.unpacked("3.5.1/members.db.gz").dropLast(32))
    }
}
