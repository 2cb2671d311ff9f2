import Environment
import EtcdMessages
import HTTP
import Node
import Primitives
import RawSockets
import Replica
import SimulatedPlatform
import Testing

@testable import PeerTransport

/// Snapshots between two transports, and incomplete ones.
@Suite(.serialized) struct SnapshotTests {
    private func message(from: UInt64 = 0xA1, to: UInt64 = 0xA2, index: UInt64 = 9) -> RaftMessage {
        var message = RaftMessage()
        message.type = .snap
        message.from = from
        message.to = to
        message.term = 3
        var snapshot = RaftSnapshot()
        snapshot.data = Bytes(text: "{}")
        snapshot.metadata.index = index
        snapshot.metadata.term = 3
        message.snapshot = snapshot
        return message
    }

    private func send(_ store: TestStore, _ a: TestPeer, _ b: TestPeer, token: UInt64 = 1) -> Bool? {
        a.transport.sendSnapshot(to: b.id, message(), store.snapshot, RequestToken(rawValue: token))
        var result: Bool?
        _ = a.wait(seconds: 20) {
            for case .snapshotSent(let completed, b.id, let succeeded) in a.record.events
            where completed.rawValue == token {
                result = succeeded
            }
            return result != nil
        }
        return result
    }

    private func received(_ peer: TestPeer) -> [(RaftMessage, String)] {
        peer.record.events.compactMap {
            if case .snapshotReceived(let message, let path) = $0 { (message, path) } else { nil }
        }
    }

    private func names(_ peer: TestPeer) throws -> [String] {
        peer.stop()
        return try peer.disk.list(TestPeer.snapshots)
    }

    @Test func aSnapshotIsSent() throws {
        let store = try TestStore(valueByteCount: 10_000, count: 600)
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        TestPeer.join(a, b)
        #expect(send(store, a, b) == true)
        let arrived = received(b)
        #expect(arrived.count == 1 && arrived.first?.0 == message())
        #expect(arrived.first?.1 == "/snap/0000000000000009.snap.db")
        let counts = (a.transport.counts.state.peers[b.id], b.transport.counts.state.peers[a.id])
        #expect(counts.0?.sentSnapshots.successCount == 1 && counts.0?.sentSnapshots.inProgressCount == 0)
        #expect(counts.1?.receivedSnapshots.successCount == 1 && counts.1?.receivedSnapshots.inProgressCount == 0)
        a.stop()
        #expect(try names(b) == ["0000000000000009.snap.db"])
        // The received file is durable.
        var entropy = SeededEntropy(seed: 1)
        let disk = b.disk.crashClone(.loseAllUnsynced, entropy: &entropy)
        let file = try disk.open("/snap/0000000000000009.snap.db", .readOnly)
        #expect(try file.read(at: 0, count: 1 << 30) == store.bytes())
    }

    @Test func aFullDiskRejectsASnapshot() throws {
        let store = try TestStore(valueByteCount: 10_000, count: 200)
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        b.disk.capacityByteCount = 500_000
        TestPeer.join(a, b)
        #expect(send(store, a, b) == false)
        #expect(received(b).isEmpty)
        #expect(b.transport.counts.state.peers[a.id]?.receivedSnapshots.failureCount == 1)
        #expect(a.transport.counts.state.peers[b.id]?.sentSnapshots.failureCount == 1)
        a.stop()
        #expect(try names(b).isEmpty)
    }

    /// Martlet sends a checksum after the file, etcd does not.
    @Test func aChangedFileIsRejected() throws {
        let b = try TestPeer(0xA2)
        b.transport.setPeers([Peer(id: MemberID(0xA1), peerURLs: [Bytes(text: "http://127.0.0.1:1")])], removed: [])
        let file = Bytes(repeating: 7, count: 50_000)
        func post(_ index: UInt64, trailer: String) -> String {
            let raw = RawConnection(port: b.port)
            let body = SnapshotBodyDecoder.head(message(index: index)) + file
            raw.request("POST", "/raft/snapshot", from: 0xA1, chunked: body, trailer: trailer)
            return raw.verdict()
        }
        let right = String(CRC32C.checksum(file), radix: 16)
        let wrong = String(CRC32C.checksum(file) ^ 1, radix: 16)
        #expect(post(1, trailer: "").hasPrefix("204"))
        #expect(post(2, trailer: "X-Martlet-Snapshot-CRC32C: \(right)\r\n").hasPrefix("204"))
        #expect(
            post(3, trailer: "X-Martlet-Snapshot-CRC32C: \(wrong)\r\n")
                == "500 failed to save KV snapshot (snapshot: file corrupted in transfer)\n")
        #expect(post(4, trailer: "X-Martlet-Snapshot-CRC32C: what\r\n").hasPrefix("400 malformed checksum"))
        #expect(received(b).map { $0.0.snapshot?.metadata.index } == [1, 2])
        #expect(b.transport.counts.state.peers[MemberID(0xA1)]?.receivedSnapshots.failureCount == 2)
        #expect(b.transport.counts.state.peers[MemberID(0xA1)]?.receivedSnapshots.inProgressCount == 0)
        #expect(try names(b) == ["0000000000000001.snap.db", "0000000000000002.snap.db"])
    }

    @Test func aCorruptPageIsNotSent() throws {
        let store = try TestStore(valueByteCount: 10_000, count: 600)
        let bytes = try store.bytes()
        // In the middle of the file, within a value.
        let offset = try #require((bytes.count / 2..<bytes.count).first { bytes[$0..<$0 + 100].allSatisfy { $0 == 7 } })
        store.disk.flipBit(0, at: offset + 50, of: "/data/db")
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        TestPeer.join(a, b)
        #expect(send(store, a, b) == false)
        #expect(received(b).isEmpty)
        let failures = a.record.lines.filter { $0.message == "failed to send database snapshot" }
        #expect(failures.count == 1)
        #expect(failures.first?.fields.contains { $0.1.contains("checksum mismatch") } == true)
        #expect(a.transport.counts.state.peers[b.id]?.sentSnapshots.failureCount == 1)
        // Raft requests another snapshot, which fails again.
        #expect(send(store, a, b, token: 2) == false)
        a.stop()
        #expect(try names(b).isEmpty)
    }

    @Test func anUnreachablePeerIsReported() throws {
        let store = try TestStore(valueByteCount: 10, count: 1)
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        #expect(send(store, a, b) == false, "not known")
        b.stop()
        a.transport.setPeers([Peer(id: b.id, peerURLs: [b.url])], removed: [])
        #expect(send(store, a, b, token: 2) == false, "not reached")
        a.stop()
    }

    @Test func anOversizedFileIsRejected() throws {
        let store = try TestStore(valueByteCount: 10_000, count: 200)
        let a = try TestPeer(0xA1)
        let b = try TestPeer(0xA2) { $0.maxSnapshotByteCount = 100_000 }
        TestPeer.join(a, b)
        #expect(send(store, a, b) == false)
        a.stop()
        #expect(try names(b).isEmpty)
    }

    @Test func aStopRemovesTheFileOfAConnectedSender() throws {
        let b = try TestPeer(0xA2)
        b.transport.setPeers([Peer(id: MemberID(0xA1), peerURLs: [Bytes(text: "http://127.0.0.1:1")])], removed: [])
        let body = SnapshotBodyDecoder.head(message()) + Bytes(repeating: 1, count: 3_000_000)
        let raw = RawConnection(port: b.port)
        raw.request("POST", "/raft/snapshot", from: 0xA1, bodyByteCount: body.count + 1, body: body)
        #expect(b.wait { b.record.lines("receiving database snapshot") == 1 })
        #expect(try names(b).isEmpty)
        withExtendedLifetime(raw) {}
    }

    @Test func incompleteFilesAreLimited() throws {
        let b = try TestPeer(0xA2)
        let body = SnapshotBodyDecoder.head(message()) + [1]
        func post(missingByteCount: Int) -> RawConnection {
            let raw = RawConnection(port: b.port)
            raw.request("POST", "/raft/snapshot", from: 0xA1, bodyByteCount: body.count + missingByteCount, body: body)
            return raw
        }
        let senders = (0..<SnapshotReception.maxCount).map { _ in post(missingByteCount: 1) }
        #expect(b.wait { b.record.lines("receiving database snapshot") == senders.count })
        #expect(post(missingByteCount: 0).verdict().hasPrefix("503"))
        senders[0].write([1])
        #expect(senders[0].verdict().hasPrefix("204") && post(missingByteCount: 0).verdict().hasPrefix("204"))
        #expect(try names(b) == ["0000000000000009.snap.db"])
    }

    /// The memory is released when a request ends. No chunk of the file would fit beside the message.
    @Test func onlyTheMessageUsesTheMemoryForRequests() throws {
        let b = try TestPeer(0xA2) {
            ($0.server.maxBufferedByteCount, $0.maxUnwrittenByteCount) = (201_000, 1)
            $0.server.lingerMilliseconds = 30_000
        }
        func post(messageByteCount: Int) -> String {
            var message = message()
            message.snapshot?.data = Bytes(repeating: 1, count: messageByteCount)
            let (raw, file) = (RawConnection(port: b.port), Bytes(repeating: 1, count: 1 << 20))
            raw.request("POST", "/raft/snapshot", from: 0xA1, body: SnapshotBodyDecoder.head(message) + file)
            return String(raw.verdict().prefix(3))
        }
        #expect([200_000, 400_000, 200_000].map(post) == ["204", "503", "204"])
    }

    /// Truncated, corrupt and misdirected snapshots are rejected, and their files are removed.
    @Test func incompleteSnapshotsAreRejected() throws {
        let b = try TestPeer(0xA2)
        b.transport.setPeers([Peer(id: MemberID(0xA1), peerURLs: [Bytes(text: "http://127.0.0.1:1")])], removed: [])
        func post(_ body: Bytes, announced: Int? = nil) -> RawConnection {
            let raw = RawConnection(port: b.port)
            raw.request("POST", "/raft/snapshot", from: 0xA1, bodyByteCount: announced, body: body)
            return raw
        }
        let head = SnapshotBodyDecoder.head(message())
        #expect(post([]).verdict() == "400 failed to decode raft message (EOF)\n")
        #expect(post([0, 0, 0]).verdict() == "400 failed to decode raft message (unexpected EOF)\n")
        #expect(
            post(Bytes(repeating: 255, count: 9)).verdict().hasPrefix("400 failed to decode raft message (rafthttp"))
        var other = message()
        other.type = .app
        #expect(post(SnapshotBodyDecoder.head(other)).verdict() == "400 wrong raft message type\n")
        #expect(post(head).verdict() == "500 failed to save KV snapshot (unexpected EOF)\n")
        #expect(post(SnapshotBodyDecoder.head(message(to: 0xA7))).verdict().hasPrefix("500 failed to process"))
        do {
            // The sender disconnects during the transfer.
            let raw = post(head + Bytes(repeating: 1, count: 300_000), announced: head.count + 400_000)
            #expect(b.wait { b.record.lines("receiving database snapshot") == 2 })
            _ = raw
        }
        #expect(b.wait { b.transport.counts.state.peers[MemberID(0xA1)]?.receivedSnapshots.inProgressCount == 0 })
        #expect(received(b).isEmpty)
        #expect(try names(b).isEmpty)
    }
}
