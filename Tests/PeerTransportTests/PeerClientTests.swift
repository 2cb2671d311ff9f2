import Edge
import EtcdMessages
import HTTPMessages
import NIOCore
import Node
import Primitives
import RawSockets
import Replica
import SimulatedPlatform
import Testing

@testable import PeerTransport

/// Requests to a peer with hand-written responses.
@Suite(.serialized) struct PeerClientTests {
    private let listener = RawListener()
    private let other = RawListener()
    private let clock = SimulatedClock(unixNanoseconds: 0)
    private let client: TestPeer

    init() throws {
        client = try TestPeer(0xA1) { [clock] in
            ($0.maxIdleConnectionCount, $0.formerLeaderMilliseconds, $0.clock) = (4, 10, clock)
        }
    }

    private var url: Bytes { Bytes(text: "http://127.0.0.1:\(listener.port)") }
    private var otherURL: Bytes { Bytes(text: "http://127.0.0.1:\(other.port)") }

    private func send(
        _ number: UInt64, _ kind: PeerRequest.Kind = .version, to id: UInt64 = 0xA2, at urls: [Bytes]? = nil
    ) {
        client.transport.send(PeerRequest(number: number, to: MemberID(id), peerURLs: urls ?? [url], kind: kind))
    }

    /// Returns a new connection that has received a request.
    private func busyConnection(of listener: RawListener) throws -> RawConnection {
        let connection = try #require(listener.accept())
        try #require(connection.message() != nil)
        return connection
    }

    private func hasResponse(_ number: UInt64) -> Bool {
        client.wait(seconds: 10) {
            client.count { if case .responded(number, .success) = $0 { true } else { false } } == 1
        }
    }

    private func respond(_ connection: RawConnection, _ body: String = #"{"etcdserver":"3.6.0"}"#, fields: String = "")
    {
        connection.write("HTTP/1.1 200 OK\r\n\(fields)Content-Length: \(body.utf8.count)\r\n\r\n\(body)")
    }

    @Test func aChangeOfTheLeaderEndsOnlyTheRenewalsAtTheFormerOne() throws {
        send(1, .renewLease(LeaseID(1)), at: [url, otherURL])
        let renewal = try busyConnection(of: listener)
        send(2, .promote(MemberID(1)))
        let promotion = try busyConnection(of: listener)
        send(3, .renewLease(LeaseID(1)), to: 0xA3, at: [otherURL])
        let next = try busyConnection(of: other)
        respond(next, "")
        #expect(client.wait { client.record.events.count == 1 })
        client.transport.leaderChanged(to: MemberID(0xA3))
        #expect(renewal.isClosed(withinMilliseconds: 5000) && promotion.isSilent() && next.isSilent())
        #expect(
            client.wait(seconds: 5) {
                client.count { if case .responded(1, .failure) = $0 { true } else { false } } == 1
            })
    }

    /// With a distant leader, new handshakes would take longer than a short term.
    @Test func aLeaderThatReturnsKeepsItsConnections() throws {
        send(1, .renewLease(LeaseID(1)))
        let connection = try busyConnection(of: listener)
        try client.thread.poller.submit { [transport = client.transport] in
            for id: UInt64 in [0xA3, 0xA2] { transport.leaderChanged(to: MemberID(id)) }
        }.wait()
        #expect(connection.isSilent(forMilliseconds: 300))
    }

    /// The peer is a remote, so that no stream connects.
    @Test func aDetourLastsFromItsSuccessUntilThatOfANewConnection() throws {
        let raw = RawConnection(port: client.port)
        raw.request("POST", "/raft", urls: "\(url.text),\(otherURL.text)")
        #expect(raw.message() != nil && client.record.lines("added new remote peer") == 1)
        send(1, at: [url, otherURL])
        let failing = try busyConnection(of: listener)
        // One failure of this duration weighs as much as many ordinary ones.
        clock.advance(nanoseconds: 32_000_000_000)
        failing.close()
        let connection = try busyConnection(of: other)
        send(2, at: [url, otherURL])
        let first = try busyConnection(of: listener)
        respond(connection)
        #expect(hasResponse(1))
        respond(first)
        #expect(hasResponse(2))
        send(3, at: [url, otherURL])
        #expect(connection.message() != nil && first.isSilent())
        respond(connection)
        #expect(hasResponse(3))
        clock.advance(nanoseconds: 1_000_000_000)
        send(4, at: [url, otherURL])
        let trial = try busyConnection(of: listener)
        try #require(connection.message() != nil)
        respond(connection)
        #expect(hasResponse(4), "the request does not wait for the trial")
        respond(trial, fields: "Connection: close\r\n")
        #expect(trial.isClosed())
        send(5, at: [url, otherURL])
        #expect(first.message() != nil && hasResponse(4))
    }

    /// Probes keep their connection open, even if the peer's name led to another server when it was dialed.
    @Test func requestsDoNotUseTheConnectionOfProbes() throws {
        client.transport.setPeers([Peer(id: MemberID(0xA2), peerURLs: [url])], removed: [])
        let probes = try #require(connection(for: "GET /raft/probing"))
        for (number, kind) in [(1, .renewLease(LeaseID(1))), (2, .version)] as [(UInt64, PeerRequest.Kind)] {
            // The connection is idle when the response has been logged.
            let count = client.record.lines("prober detected unhealthy status")
            respond(probes)
            #expect(client.wait { client.record.lines("prober detected unhealthy status") > count })
            send(number, kind)
            #expect(probes.message()?.line == "GET /raft/probing HTTP/1.1")
        }
    }

    /// A proxy responds for a member that it cannot reach.
    @Test func aRejectedRenewalContinuesAtTheNextURL() throws {
        send(1, .renewLease(LeaseID(1)), at: [url, otherURL])
        try busyConnection(of: listener).write("HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n")
        _ = try busyConnection(of: other)
    }

    @Test func consecutiveRequestsShareAConnection() throws {
        send(1)
        let connection = try #require(listener.accept())
        for number: UInt64 in 1...5 {
            if number > 1 { send(number) }
            #expect(connection.message(withinMilliseconds: 3000)?.line == "GET /version HTTP/1.1")
            respond(connection)
            #expect(hasResponse(number))
        }
        #expect(listener.accept(withinMilliseconds: 0) == nil)
        client.stop()
        #expect(connection.isClosed())
    }

    @Test func concurrentRequestsUseSeparateConnections() throws {
        for number: UInt64 in 1...6 { send(number) }
        // After an earlier response, a request could use that connection instead of its own.
        let connections = try (1...6).map { _ in try busyConnection(of: listener) }
        for connection in connections { respond(connection) }
        for number: UInt64 in 1...6 { #expect(hasResponse(number)) }
        let kept = connections.count { !$0.isClosed(withinMilliseconds: 100) }
        #expect(kept == 4)
        client.stop()
    }

    /// If a reused connection is closed while it is used, the request is retried. Requests that must not be repeated
    /// always use a new connection.
    @Test func aRequestOnALostConnectionIsRetried() throws {
        send(1)
        var connection = try #require(listener.accept())
        #expect(connection.message() != nil)
        respond(connection)
        #expect(hasResponse(1))
        send(2)
        #expect(connection.message() != nil)
        connection.resetAtEnd()
        connection.close()
        connection = try #require(listener.accept(withinMilliseconds: 3000))
        #expect(connection.message() != nil)
        respond(connection)
        #expect(hasResponse(2))
        send(3, .promote(MemberID(7)))
        let own = try #require(listener.accept(withinMilliseconds: 3000))
        #expect(own.message()?.line == "POST /members/promote/7 HTTP/1.1")
        own.close()
        #expect(
            client.wait {
                client.count { if case .responded(3, .failure(.unreachable("EOF"))) = $0 { true } else { false } } == 1
            })
        client.stop()
    }

    @Test func fewRequestsAlwaysBeginAtTheFirstURL() throws {
        let version = HTTPResponse(200, body: Bytes(text: #"{"etcdserver":"3.6.0"}"#))
        let other = try TestPeer(0xA2, respond: { $0.respond(version) })
        let member = try TestPeer(0xA3) { $0.responseTimeoutMilliseconds = 1000 }
        let urls = [url, other.url]
        member.transport.setPeers([Peer(id: other.id, peerURLs: urls)], removed: [])
        for number: UInt64 in 1...2 {
            member.transport.send(PeerRequest(number: number, to: other.id, peerURLs: urls, kind: .version))
            #expect(
                member.wait { member.count { if case .responded(number, .success) = $0 { true } else { false } } == 1 })
        }
        member.stop()
        var lines: [String?] = []
        while let connection = listener.accept(withinMilliseconds: 0) { lines.append(connection.message()?.line) }
        #expect(lines.count { $0 == "GET /version HTTP/1.1" } == 2)
    }

    @Test func aStopEndsARequestWithManyURLs() throws {
        let urls = Array(repeating: url, count: 20_000)
        client.transport.send(PeerRequest(number: 1, to: MemberID(0xA2), peerURLs: urls, kind: .version))
        let connection = try #require(listener.accept())
        #expect(connection.message(withinMilliseconds: 3000) != nil)
        client.stop()
        #expect(client.wait { client.count { if case .responded(1, .failure) = $0 { true } else { false } } == 1 })
        #expect(connection.isClosed())
    }

    /// Parsed JSON can need 33 times the memory of its text.
    @Test(arguments: [60_000, 70_000]) func responsesAreLimited(byteCount: Int) throws {
        send(1)
        let connection = try #require(listener.accept())
        #expect(connection.message() != nil)
        respond(connection, #"{"etcdserver":"3.6.0"}"# + String(repeating: " ", count: byteCount))
        #expect(client.wait(seconds: 10) { client.count { if case .responded = $0 { true } else { false } } == 1 })
        #expect(
            client.count { if case .responded(1, .success) = $0 { true } else { false } }
                == (byteCount < 65_536 ? 1 : 0))
        client.stop()
    }

    @Test func unusableConnectionsAreNotReused() throws {
        send(1)
        let first = try #require(listener.accept())
        #expect(first.message() != nil)
        respond(first, fields: "Connection: close\r\n")
        #expect(hasResponse(1) && first.isClosed())
        // A connection with unexpected data is not reused either.
        send(2)
        let second = try #require(listener.accept())
        #expect(second.message() != nil)
        respond(second)
        #expect(hasResponse(2))
        respond(second)
        #expect(second.isClosed())
        send(3)
        let third = try #require(listener.accept())
        #expect(third.message() != nil)
        client.stop()
    }

    private func post(_ type: RaftMessageType) {
        var message = RaftMessage()
        (message.type, message.from, message.to) = (type, 0xA1, 0xA2)
        client.transport.send([message])
    }

    /// Returns a connection that has delivered a message of the pipeline.
    private func idlePipeline() throws -> RawConnection {
        client.transport.setPeers([Peer(id: MemberID(0xA2), peerURLs: [url])], removed: [])
        post(.heartbeat)
        let idle = try #require(connection(for: "POST /raft"))
        idle.write("HTTP/1.1 204 No Content\r\n\r\n")
        #expect(client.wait { client.transport.counts.state.peers[MemberID(0xA2)]?.sentByteCount ?? 0 > 0 })
        return idle
    }

    @Test func messagesShareAConnection() throws {
        let connection = try idlePipeline()
        post(.heartbeat)
        #expect(connection.message()?.line == "POST /raft HTTP/1.1")
        client.stop()
    }

    /// A proposal that is forwarded twice could be applied twice, the second time after other changes.
    @Test func aProposalIsNotRetried() throws {
        let idle = try idlePipeline()
        post(.prop)
        #expect(idle.isSilent())
        var count = 0
        while let connection = listener.accept(withinMilliseconds: 1000) {
            if connection.message()?.line == "POST /raft HTTP/1.1" {
                count += 1
                client.transport.setPeers([], removed: [])
            }
            connection.close()
        }
        #expect(count == 1)
        client.stop()
    }

    /// Returns the first connection with a request. Closes the earlier ones, such as those of streams.
    private func connection(for request: String) -> RawConnection? {
        while let connection = listener.accept() {
            if connection.message()?.line == "\(request) HTTP/1.1" { return connection }
        }
        return nil
    }

    /// The peer's clock is centuries ahead of the local one.
    @Test func aClockDifferenceIsLogged() throws {
        let early = try TestPeer(0xA1) { $0.clock = SimulatedClock(unixNanoseconds: 0) }
        early.transport.setPeers([Peer(id: MemberID(0xA2), peerURLs: [url])], removed: [])
        let probed = try #require(connection(for: "GET /raft/probing"))
        respond(probed, #"{"OK":true,"Now":"2262-04-11T23:47:16.854775807Z"}"#)
        #expect(early.wait { early.record.lines("prober found high clock drift") == 1 })
        early.stop()
        client.stop()
    }
}
