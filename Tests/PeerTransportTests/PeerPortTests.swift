import Apply
import EtcdMessages
import HTTP
import HTTPMessages
import Node
import Platform
import Primitives
import RawSockets
import Replica
import Testing

@testable import PeerTransport

/// Responses of the peer port to hand-written requests, and requests between members.
@Suite(.serialized) struct PeerPortTests {
    private func peer() throws -> TestPeer {
        let peer = try TestPeer(0xA1)
        peer.transport.setPeers(
            [Peer(id: MemberID(0xA2), peerURLs: [Bytes(text: "http://127.0.0.1:1")])], removed: [MemberID(0xA9)])
        return peer
    }

    @Test func invalidRequestsDoNotAffectOthers() throws {
        let a = try peer()
        for text in [
            "\0\0\0\0", "GET\r\n\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "\u{16}\u{3}\u{1}", "GET / HTTP/1.1\r\n",
        ] {
            let raw = RawConnection(port: a.port)
            raw.write(text)
        }
        let raw = RawConnection(port: a.port)
        raw.write("GET /" + String(repeating: "x", count: 100_000) + " HTTP/1.1\r\n\r\n")
        #expect(raw.isClosedAtLast())
        let long = RawConnection(port: a.port)
        long.write("GET / HTTP/1.1\r\nHost: a\r\nX: " + String(repeating: "x", count: 100_000) + "\r\n\r\n")
        #expect(long.message()?.line == "HTTP/1.1 431 Request Header Fields Too Large")
        let good = RawConnection(port: a.port)
        good.write("GET /raft/probing HTTP/1.1\r\nHost: a\r\n\r\n")
        let response = good.message()
        #expect(response?.line == "HTTP/1.1 200 OK" && response?.body.hasPrefix(#"{"OK":true,"Now":""#) == true)
        a.stop()
    }

    @Test func consecutiveRequestsShareAConnection() throws {
        let a = try peer()
        let raw = RawConnection(port: a.port)
        raw.request("GET", "/raft/stream/msgapp/a3")
        #expect(raw.verdict() == "404 error sender not found\n")
        raw.request("GET", "/raft/stream/msgapp/a9")
        #expect(raw.verdict() == "410 removed member\n")
        raw.request("POST", "/raft", cluster: "c2", body: [1, 2, 3])
        #expect(raw.verdict() == "412 cluster ID mismatch\n")
        raw.request("POST", "/raft", body: [1, 2, 3])
        #expect(raw.verdict() == "400 error unmarshalling raft message\n")
        var message = RaftMessage()
        message.type = .heartbeat
        message.from = 0xA2
        message.to = 0xA1
        raw.request("POST", "/raft", body: message.encoded())
        let taken = raw.message()
        #expect(taken?.line == "HTTP/1.1 204 No Content" && taken?.fields["x-etcd-cluster-id"] == "c1")
        #expect(a.wait { a.record.messages == [message] })
        message.to = 0xA7
        raw.request("POST", "/raft", body: message.encoded())
        #expect(raw.verdict() == "500 error processing raft message\n")
        #expect(raw.isClosedAtLast(), "as etcd does")
        a.stop()
    }

    @Test func bodiesAreLimited() throws {
        let a = try TestPeer(0xA1) { $0.server.maxBufferedByteCount = 1000 }
        let raw = RawConnection(port: a.port)
        raw.request("POST", "/raft", bodyByteCount: 1 << 40, body: Bytes(repeating: 0, count: 2000))
        #expect(raw.verdict().hasPrefix("413"))
        a.stop()
        let b = try TestPeer(0xB2)
        let other = RawConnection(port: b.port)
        other.request("POST", "/leases", bodyByteCount: 1 << 40, body: Bytes(repeating: 0, count: 100_000))
        #expect(other.verdict().hasPrefix("413"))
        b.stop()
    }

    @Test func allBodiesTogetherAreLimited() throws {
        let a = try TestPeer(0xA1) { $0.server.maxBufferedByteCount = 1000 }
        let first = RawConnection(port: a.port)
        first.request("POST", "/raft", bodyByteCount: 900, body: Bytes(repeating: 0, count: 700))
        #expect(first.isSilent(forMilliseconds: 300))
        let second = RawConnection(port: a.port)
        second.request("POST", "/raft", bodyByteCount: 700, body: Bytes(repeating: 0, count: 700))
        #expect(second.verdict().hasPrefix("503"))
        first.close()
        #expect(
            a.wait {
                let third = RawConnection(port: a.port)
                third.request("POST", "/raft", body: Bytes(repeating: 0, count: 700))
                return third.verdict().hasPrefix("400")
            })
        a.stop()
    }

    /// The limit for unprocessed data also applies to messages in separate requests.
    @Test func unprocessedSingleMessagesAreLimited() throws {
        let a = try TestPeer(0xA1, processesMessages: false) { $0.maxUnprocessedByteCount = 5000 }
        var message = RaftMessage()
        (message.type, message.from, message.to, message.context) = (
            .heartbeat, 0xA2, 0xA1, Bytes(repeating: 1, count: 1000)
        )
        let raw = RawConnection(port: a.port)
        var verdicts: [String] = []
        for _ in 0..<10 {
            raw.request("POST", "/raft", body: message.encoded())
            verdicts.append(raw.verdict())
        }
        #expect(verdicts.prefix(5).allSatisfy { $0.hasPrefix("204") } && verdicts.last?.hasPrefix("503") == true)
        a.transport.processed(byteCount: a.record.messageByteCount)
        #expect(
            a.wait {
                raw.request("POST", "/raft", body: message.encoded())
                return raw.verdict().hasPrefix("204")
            })
        a.stop()
    }

    @Test func connectionsAreLimitedAndIdleOnesClosed() throws {
        let a = try TestPeer(0xA1) { settings in
            settings.server.maxConnectionCount = 2
            settings.server.requestTimeoutMilliseconds = 400
        }
        let raws = (0..<3).map { _ in RawConnection(port: a.port) }
        for raw in raws {
            raw.write("GET /raft/probing HTTP/1.1\r\nHost: a\r\n\r\n")
            #expect(raw.verdict().hasPrefix("200"))
        }
        #expect(raws[0].isClosedAtLast(withinMilliseconds: 300), "one too many")
        #expect(raws[1].isClosedAtLast(withinMilliseconds: 3000) && raws[2].isClosedAtLast(withinMilliseconds: 3000))
        a.stop()
    }

    // MARK: Peer requests

    private func send(_ client: TestPeer, _ server: TestPeer, _ kind: PeerRequest.Kind) -> String {
        let number = UInt64(client.record.events.count) + 1000
        let urls = [Bytes(text: "http://127.0.0.1:1"), server.url]
        client.transport.send(PeerRequest(number: number, to: server.id, peerURLs: urls, kind: kind))
        var result = ""
        _ = client.wait {
            for case .responded(number, let response) in client.record.events {
                switch response {
                case .success(let response): result = "\(response)"
                case .failure(let error): result = "\(error)"
                }
            }
            return !result.isEmpty
        }
        return result
    }

    @Test func membersSendRequests() throws {
        let client = try TestPeer(0xA1)
        let server = try TestPeer(
            0xA2,
            respond: { call in
                switch call.request.path {
                case "/version":
                    call.respond(VersionReport(server: .presented, cluster: nil, storage: nil).response)
                case "/members/hashkv":
                    var hash = KeyspaceHash()
                    hash.headerRevision = (PeerReports.readHashRequest(call.request.body) ?? 0) + 1
                    hash.hash = 5
                    call.respond(HTTPResponse(200, body: PeerReports.hash(hash)))
                case "/leases":
                    var response = LeaseKeepAliveResponse()
                    response.id = (try? LeaseKeepAliveRequest(decoding: call.request.body))?.id ?? 0
                    response.ttl = 60
                    call.respond(HTTPResponse(200, body: response.encoded()))
                case "/leases/internal": call.respond(.error(404, "lease not found"))
                case "/members/promote/1": call.respond(HTTPResponse(200, body: PeerReports.members([])))
                default: call.respond(.notFound)
                }
            })
        #expect(
            send(client, server, .version).contains(#"server: "\#(EtcdVersion.presented)", cluster: "not_decided""#))
        #expect(send(client, server, .hashKV(revision: 8)).contains("headerRevision: 9"))
        #expect(send(client, server, .renewLease(LeaseID(3))) == "leaseRenewed(ttlSeconds: 60)")
        #expect(send(client, server, .leaseTimeToLive(LeaseTimeToLiveRequest())) == "404: lease not found")
        #expect(send(client, server, .promote(MemberID(1))) == "promoted([])")
        let withoutURLs = PeerRequest(number: 5, to: server.id, peerURLs: [], kind: .version)
        client.transport.send(withoutURLs)
        #expect(client.wait { client.count { if case .responded(5, .failure) = $0 { true } else { false } } == 1 })
        // The error is that of the last URL.
        for (number, url, reason) in [
            (6, "http://127.0.0.1:1", "dial tcp 127.0.0.1:1: connect: connection refused"),
            (8, "http://localhost:1", ":1: connect: connection refused"),
            (9, "https://127.0.0.1:1", "https://127.0.0.1:1: TLS is not configured"),
        ] as [(UInt64, String, String)] {
            client.transport.send(
                PeerRequest(number: number, to: server.id, peerURLs: [Bytes(text: url)], kind: .version))
            #expect(
                client.wait {
                    client.record.events.contains {
                        if case .responded(number, .failure(.unreachable(let text))) = $0 {
                            text.hasSuffix(reason)
                        } else {
                            false
                        }
                    }
                }, "\(reason)")
        }
        client.stop()
        server.stop()
    }

    @Test func aClusterIsQueriedBeforeJoining() throws {
        let members = [ClusterMember(id: MemberID(0xA2), peerURLs: [Bytes(text: "http://a:1")])]
        let server = try TestPeer(
            0xA2,
            respond: { call in
                let cluster = HTTPField(PeerHeader.clusterID, "c1")
                let versions = VersionReport(
                    server: .presented, cluster: EtcdVersion(major: 3, minor: 5), storage: nil)
                call.respond(
                    call.request.path == "/members"
                        ? HTTPResponse(200, fields: [cluster], body: PeerReports.members(members))
                        : versions.response)
            })
        let settings = PeerTransportSettings(disk: server.disk, snapshotDirectory: "/snap", clock: RealClock())
        func get(_ url: String) -> HTTPResponse? {
            try? ClusterQuery.get("/members", from: url, timeoutNanoseconds: 10_000_000_000, settings: settings).get()
        }
        #expect(get(server.url.text)?.body == PeerReports.members(members))
        #expect(get(server.url.text)?.fields.value(of: PeerHeader.clusterID) == "c1")
        #expect(get("http://127.0.0.1:1") == nil)
        server.stop()
    }
}
