import Edge
import EtcdMessages
import Glibc
import NIOCore
import Node
import Primitives
import RawSockets
import Replica
import Testing

@testable import PeerTransport

/// Messages between two transports with real sockets.
@Suite(.serialized) struct MessageTests {
    @Test func messagesArriveInOrder() throws {
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        TestPeer.join(a, b)
        #expect(a.waitForConnection(to: b))
        #expect(a.count { if case .connected(b.id) = $0 { true } else { false } } > 0)
        let appends = (1...3000).map { a.append(to: b, after: UInt64($0)) }
        for start in stride(from: 0, to: appends.count, by: 100) {
            a.transport.send(Array(appends[start..<start + 100]))
        }
        b.transport.send([b.message(.heartbeatResp, to: a), b.message(.appResp, to: a)])
        #expect(b.wait { b.record.messages.count == appends.count })
        let isAll = b.record.messages == appends
        #expect(isAll)
        #expect(a.wait { a.record.messages.map(\.type) == [.heartbeatResp, .appResp] })
        let (sent, received) = (a.transport.counts.state.peers[b.id], b.transport.counts.state.peers[a.id])
        #expect((sent?.sentByteCount ?? 0) > 3000 * 30 && sent?.isActive == true)
        #expect((received?.receivedByteCount ?? 0) > 3000 * 30)
        #expect(a.wait { (a.transport.counts.state.peers[b.id]?.roundTrips.count ?? 0) > 0 })
        a.stop()
        b.stop()
    }

    @Test func messagesOfAllLengthsArrive() throws {
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        TestPeer.join(a, b)
        #expect(a.waitForConnection(to: b))
        let appends = [0, 1, 300, 5000, 70_000, 3 << 20, 10].enumerated().map { index, byteCount in
            a.append(to: b, after: UInt64(index), byteCount: byteCount)
        }
        a.transport.send(appends)
        #expect(b.wait { b.record.messages.count == appends.count })
        let isAll = b.record.messages == appends
        #expect(isAll)
        a.stop()
        b.stop()
    }

    /// The transport drops messages for other members, messages from removed members, and snapshot messages without a
    /// file.
    @Test func invalidMessagesAreDropped() throws {
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        TestPeer.join(a, b)
        #expect(a.waitForConnection(to: b))
        b.transport.setPeers([a.peer], removed: [MemberID(0xA9)])
        // Waits until the transport has updated its members.
        try b.thread.poller.submit {}.wait()
        var removed = a.message(.vote, to: b)
        removed.from = 0xA9
        a.transport.send([removed, a.message(.snap, to: b), a.message(.vote, to: b)])
        #expect(b.wait { b.record.messages.count == 1 })
        #expect(b.record.messages.map(\.from) == [0xA1])
        a.stop()
        b.stop()
    }

    @Test func aRestartedPeerIsReconnected() throws {
        let a = try TestPeer(0xA1)
        let b = try TestPeer(0xA2)
        let port = b.port
        TestPeer.join(a, b)
        #expect(a.waitForConnection(to: b))
        b.stop()
        #expect(a.wait { a.count { if case .disconnected = $0 { true } else { false } } > 0 })
        // Without a stream, each message is sent in its own request, which fails.
        a.transport.send([a.message(.heartbeat, to: b)])
        #expect(a.wait { a.count { if case .unreachable = $0 { true } else { false } } > 0 })
        let again = try TestPeer(0xA2, port: port)
        again.transport.setPeers([a.peer], removed: [])
        #expect(a.wait { a.count { if case .connected = $0 { true } else { false } } >= 2 })
        #expect(
            again.wait {
                a.transport.send([a.message(.heartbeat, to: b)])
                return again.record.messages.contains { $0.type == .heartbeat }
            })
        #expect((a.transport.counts.state.peers[b.id]?.disconnectionCount ?? 0) > 0)
        a.stop()
        again.stop()
    }

    @Test func allURLsAreTried() throws {
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        let dead = Bytes(text: "http://127.0.0.1:1")
        a.transport.setPeers([Peer(id: b.id, peerURLs: [Bytes(text: "zz"), dead, b.url])], removed: [])
        b.transport.setPeers([Peer(id: a.id, peerURLs: [Bytes(text: "https://127.0.0.1:1"), a.url])], removed: [])
        #expect(a.waitForConnection(to: b))
        a.stop()
        b.stop()
    }

    /// An unknown sender cannot open streams, but receives responses in separate requests.
    @Test func anUnknownSenderReceivesResponses() throws {
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        a.transport.setPeers([b.peer], removed: [])
        #expect(b.wait { b.record.lines("failed to find remote peer in cluster") > 0 })
        b.transport.send([b.message(.appResp, to: a)])
        #expect(a.wait { a.record.messages.count == 1 })
        a.transport.send([a.message(.heartbeat, to: b)])
        #expect(b.wait { b.record.messages.count == 1 })
        // No messages are sent to a removed member.
        b.transport.setPeers([], removed: [a.id])
        b.transport.send([b.message(.appResp, to: a)])
        b.transport.setPeers([], removed: [])
        #expect(b.wait { b.record.lines("failed to find remote peer in cluster") > 3 })
        #expect(a.record.messages.count == 1)
        // After the member was added, its streams are accepted.
        b.transport.setPeers([a.peer], removed: [])
        #expect(a.waitForConnection(to: b))
        a.stop()
        b.stop()
    }

    @Test func aRemovedMemberIsNotified() throws {
        let (a, b) = (try TestPeer(0xA1), try TestPeer(0xA2))
        b.transport.setPeers([], removed: [a.id])
        a.transport.setPeers([b.peer], removed: [])
        #expect(a.wait { a.count { if case .removed = $0 { true } else { false } } > 0 })
        usleep(300_000)
        #expect(a.count { if case .removed = $0 { true } else { false } } == 1, "reported once")
        a.stop()
        b.stop()
    }

    @Test func anotherClusterIsLoggedOnce() throws {
        let (a, b) = (try TestPeer(0xA1, cluster: ClusterID(0xC2)), try TestPeer(0xA2))
        TestPeer.join(a, b)
        let line = "request sent was ignored by remote peer due to cluster ID mismatch"
        #expect(a.wait { a.record.lines(line) > 0 && b.record.lines(line) > 0 })
        usleep(500_000)
        #expect(a.record.lines(line) == 1 && b.record.lines(line) == 1)
        #expect(a.record.messages.isEmpty)
        a.stop()
        b.stop()
    }

    /// A peer that opens streams but does not read must not exhaust the memory: messages are dropped and reported as
    /// unreachable, and finally the connection is closed.
    @Test func messagesToAPeerThatDoesNotReadAreDropped() throws {
        let a = try TestPeer(0xA1) { settings in
            settings.maxQueuedMessageCount = 50
            settings.heartbeatMilliseconds = 300
        }
        a.transport.setPeers([Peer(id: MemberID(0xA2), peerURLs: [Bytes(text: "http://127.0.0.1:1")])], removed: [])
        let raw = RawConnection(port: a.port, receiveBufferByteCount: 4096)
        raw.request("GET", "/raft/stream/msgapp/a2")
        #expect(a.wait { a.record.lines("established TCP streaming connection with remote peer") == 1 })
        var message = RaftMessage()
        message.type = .app
        message.from = 0xA1
        message.to = 0xA2
        var entry = RaftEntry()
        entry.data = Bytes(repeating: 1, count: 100_000)
        message.entries = [entry]
        for _ in 0..<400 { a.transport.send([message]) }
        #expect(a.wait { a.count { if case .unreachable = $0 { true } else { false } } > 200 })
        #expect((a.transport.counts.state.peers[MemberID(0xA2)]?.sentByteCount ?? 0) < 10 << 20)
        #expect(a.wait { a.record.lines("lost TCP streaming connection with remote peer") == 1 })
        a.stop()
    }

    @Test func aPeerThatReadsSlowlyKeepsItsStream() throws {
        let a = try TestPeer(0xA1) { $0.heartbeatMilliseconds = 1000 }
        a.transport.setPeers([Peer(id: MemberID(0xA2), peerURLs: [Bytes(text: "http://127.0.0.1:1")])], removed: [])
        let raw = RawConnection(port: a.port, receiveBufferByteCount: 4096)
        raw.request("GET", "/raft/stream/msgapp/a2")
        #expect(a.wait { a.record.lines("established TCP streaming connection with remote peer") == 1 })
        var message = RaftMessage()
        (message.type, message.from, message.to) = (.app, 0xA1, 0xA2)
        var entry = RaftEntry()
        entry.data = Bytes(repeating: 1, count: 10 << 20)
        message.entries = [entry]
        a.transport.send([message])
        for _ in 0..<100 {
            #expect(raw.skipData())
            usleep(50_000)
        }
        #expect(a.record.lines("lost TCP streaming connection with remote peer") == 0)
        a.stop()
    }

    /// If the node does not process its messages, the sender must wait, so that the memory is not exhausted.
    @Test func unprocessedMessagesAreLimited() throws {
        let a = try TestPeer(0xA1)
        let b = try TestPeer(0xA2, processesMessages: false) { $0.maxUnprocessedByteCount = 1 << 20 }
        TestPeer.join(a, b)
        #expect(a.waitForConnection(to: b))
        let appends = (0..<200).map { a.append(to: b, after: UInt64($0), byteCount: 100_000) }
        for append in appends { a.transport.send([append]) }
        usleep(700_000)
        #expect(b.record.messageByteCount < 6 << 20, "may exceed the limit by a few chunks")
        #expect(
            b.wait {
                let byteCount = b.record.messageByteCount
                b.transport.processed(byteCount: byteCount - taken.value)
                taken.value = byteCount
                return b.record.messages.count == appends.count
            })
        let isAll = b.record.messages == appends
        #expect(isAll)
        a.stop()
        b.stop()
    }

    private let taken = Counter()

    private final class Counter { var value = 0 }

    @Test func aNewStreamReplacesThePreviousOne() throws {
        let a = try TestPeer(0xA1)
        a.transport.setPeers([Peer(id: MemberID(0xA2), peerURLs: [Bytes(text: "http://127.0.0.1:1")])], removed: [])
        let (first, second) = (RawConnection(port: a.port), RawConnection(port: a.port))
        first.request("GET", "/raft/stream/message/a2")
        #expect(first.message()?.fields["x-etcd-cluster-id"] == "c1")
        second.request("GET", "/raft/stream/message/a2")
        let head = second.message()
        #expect(head?.line == "HTTP/1.1 200 OK" && head?.fields["x-server-version"] == "\(EtcdVersion.presented)")
        #expect(head?.fields["transfer-encoding"] == "chunked")
        #expect(first.isClosedAtLast(withinMilliseconds: 3000))
        #expect(
            a.wait { a.count { if case .unreachable = $0 { true } else { false } } == 1 }, "messages in flight are lost"
        )
        a.stop()
    }
}
