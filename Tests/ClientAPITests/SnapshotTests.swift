import EtcdMessages
import GRPCCore
import Node
import Primitives
import SimulatedPlatform
import Store
import Testing

@Suite struct SnapshotTests {
    private static let path = "/etcdserverpb.Maintenance/Snapshot"

    private func fill(_ member: TestMember) throws {
        for number in 0..<20 { try member.put("key/\(number)", String(repeating: "v", count: 100_000)) }
    }

    @Test func aSnapshotConsistsOfTheFileAndItsDigest() throws {
        try TestMember.with(.gRPC) { member in
            try fill(member)
            let call = member.client.startServerStream(Self.path, message: [])
            #expect(try member.end(of: call).isSuccess)
            let messages = try member.takeMessages(of: call).map { try SnapshotResponse(decoding: $0) }
            let file = messages.dropLast().flatMap(\.blob)
            #expect(file.count > 2_000_000 && file.count % 4096 == 0)
            #expect(messages.last?.blob == SHA256.digest(file))
            #expect(messages.dropLast(2).allSatisfy { $0.blob.count == 32 * 1024 })
            #expect(messages.allSatisfy { $0.header == nil && $0.version == Bytes(text: "3.6.0") })
            var remaining = file.count
            for message in messages.dropLast() {
                remaining -= message.blob.count
                #expect(message.remainingBytes == UInt64(remaining))
            }
            #expect(messages.last?.remainingBytes == 0)
            #expect(member.node.clientSnapshots.openCount == 0)
        }
    }

    /// A corrupt page ends the call with an error, so that the client does not accept the snapshot.
    @Test func aCorruptPageEndsTheCall() throws {
        try TestMember.with { member in
            try fill(member)
            let whole = member.client.startServerStream(Self.path, message: [])
            #expect(try member.end(of: whole).isSuccess)
            let file = try #require(member.disk.contents(of: "/data/member/snap/db"))
            let value = Bytes(repeating: UInt8(ascii: "v"), count: 4096)
            let pages = stride(from: 0, to: file.count, by: 4096)
            let page = try #require(pages.first { file[$0..<$0 + 4096] == value[...] })
            member.disk.flipBit(3, at: page + 2000, of: "/data/member/snap/db")
            let call = member.client.startServerStream(Self.path, message: [])
            let error = try member.end(of: call).error
            #expect(error.code == .unknown)
            #expect(error.message.hasPrefix("the snapshot cannot be read: corrupt store: page "))
            #expect(error.message.hasSuffix(": checksum mismatch"))
            let blobs = try member.takeMessages(of: call).map { try SnapshotResponse(decoding: $0).blob.count }
            #expect(blobs.reduce(0, +) <= page)
            #expect(member.node.clientSnapshots.openCount == 0)
        }
    }

    /// The pages of a snapshot are only pinned until its client disconnects.
    @Test func aCancelledCallReleasesThePages() throws {
        try TestMember.with { member in
            try fill(member)
            let call = member.client.startServerStream(Self.path, message: [], readsAutomatically: false)
            member.runUntilIdle()
            #expect(member.node.clientSnapshots.openCount == 1)
            member.client.cancel(call)
            member.runUntilIdle()
            #expect(member.node.clientSnapshots.openCount == 0)
        }
    }
}
