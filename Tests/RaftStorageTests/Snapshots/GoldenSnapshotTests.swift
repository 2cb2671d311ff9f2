import EtcdMessages
import Foundation
import GoldenData
import Primitives
import SimulatedPlatform
import Testing

@testable import RaftStorage

/// A snapshot of etcd 3.6.14.
@Suite struct GoldenSnapshotTests {
    private static let name = "0000000000000002-0000000000000065.snap"

    @Test func aSnapshotOfARealEtcdIsReadAndReproduced() throws {
        let bytes = try Golden.memberFile("snap/\(Self.name)")
        let disk = SimulatedDisk()
        disk.place(bytes, at: "/snap/\(Self.name)")
        let directory = SnapshotDirectory(disk: disk, path: "/snap")
        var record = WALSnapshot()
        record.index = 0x65
        record.term = 2
        let snapshot = try #require(try directory.loadNewest(matching: [record]))
        let membership = try V2StoreMembership(decoding: snapshot.data ?? [])
        let member = V2StoreMember(
            id: MemberID(3_153_101_805_118_352_275), peerURLs: [Bytes(text: "http://127.0.0.1:24791")],
            name: Bytes(text: "golden"), clientURLs: [Bytes(text: "http://127.0.0.1:24790")])
        #expect(membership == V2StoreMembership(members: [member], clusterVersion: Bytes(text: "3.6.0")))

        let contents = SnapshotContents(
            index: LogIndex(snapshot.metadata.index), term: Term(snapshot.metadata.term),
            confState: snapshot.metadata.confState, membership: membership)
        #expect(contents.record.index == 0x65)
        #expect(contents.record.confState?.voters == [member.id.rawValue])
        disk.placeDirectory("/again")
        try SnapshotDirectory(disk: disk, path: "/again").save(contents.raftSnapshot)
        #expect(disk.contents(of: "/again/\(Self.name)") == bytes)
    }
}
