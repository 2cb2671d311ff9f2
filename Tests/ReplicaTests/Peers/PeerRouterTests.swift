import HTTPMessages
import Primitives
import Replica
import Testing

/// The responses of the peer port, compared with those of etcd.
@Suite struct PeerRouterTests {
    private let local = PeerIdentity(
        memberID: MemberID(0xA1), clusterID: ClusterID(0xC1), version: EtcdVersion(major: 3, minor: 6, patch: 14),
        peerURLs: [])
    private let directory = PeerDirectory(members: [MemberID(0xA2)], removed: [MemberID(0xA9)])

    private func decide(
        _ method: String, _ path: String, cluster: String = "c1", version: String = "3.5.1",
        minimum: String = "3.0.0", to: String = "a1", urls: String = ""
    ) -> PeerRouter.Decision {
        let fields = [
            ("x-server-from", "a2"), ("X-SERVER-VERSION", version), ("X-Min-Cluster-Version", minimum),
            ("X-Etcd-Cluster-ID", cluster), ("X-Raft-To", to), ("X-PeerURLs", urls),
        ]
        let request = HTTPRequest(
            method: method, path: path, fields: fields.filter { !$0.1.isEmpty }.map { HTTPField($0.0, $0.1) })
        return PeerRouter.route(request, local, directory)
    }

    /// Returns the status and the body of an immediate response.
    private func response(_ decision: PeerRouter.Decision) -> String {
        guard case .respond(let response) = decision.action else { return "\(decision.action)" }
        return "\(response.status) \(response.body.text)"
    }

    @Test func incompatibleMembersAreRejected() {
        for path in ["/raft", "/raft/snapshot"] {
            #expect(response(decide("GET", path)) == "405 Method Not Allowed\n")
            #expect(response(decide("POST", path, cluster: "c2")) == "412 cluster ID mismatch\n")
            #expect(response(decide("POST", path, version: "2.3.8")) == "412 incompatible version\n")
            #expect(response(decide("POST", path, minimum: "3.7.0")) == "412 incompatible version\n")
            #expect(response(decide("POST", path, cluster: "c2", version: "x")) == "412 incompatible version\n")
            #expect(response(decide("POST", path, version: "")) == "412 incompatible version\n", "2.0 sends no version")
        }
        #expect(decide("POST", "/raft", version: "3.7.1", minimum: "3.0.0").action == .receiveMessage)
        #expect(decide("POST", "/raft/snapshot").action == .receiveSnapshot)
        #expect(decide("POST", "/raft", minimum: "").action == .receiveMessage)
    }

    @Test func streamRequestsAreRouted() {
        #expect(decide("GET", "/raft/stream/msgapp/a2").action == .sendStream(.append, to: MemberID(0xA2)))
        #expect(decide("GET", "/raft/stream/message/00A2").action == .sendStream(.message, to: MemberID(0xA2)))
        #expect(response(decide("POST", "/raft/stream/message/a2")) == "405 Method Not Allowed\n")
        #expect(response(decide("GET", "/raft/stream/other/a2")) == "404 invalid path\n")
        #expect(response(decide("GET", "/raft/stream/msgapp/a2/b")) == "404 invalid path\n")
        #expect(response(decide("GET", "/raft/stream/msgapp/+a2")) == "404 invalid from\n")
        #expect(response(decide("GET", "/raft/stream/msgapp/")) == "404 invalid from\n")
        #expect(response(decide("GET", "/raft/stream/msgapp/11111111111111111")) == "404 invalid from\n")
        #expect(response(decide("GET", "/raft/stream/msgapp/a9")) == "410 removed member\n")
        #expect(response(decide("GET", "/raft/stream/msgapp/a2", to: "a2")) == "412 to field mismatch\n")
        #expect(response(decide("GET", "/raft/stream/msgapp/a2", to: "")) == "412 to field mismatch\n")
        #expect(response(decide("GET", "/raft/stream/other/zz", cluster: "1")) == "412 cluster ID mismatch\n")
        #expect(response(decide("GET", "/raft/stream")) == "307 <a href=\"/raft/stream/\">Temporary Redirect</a>.\n\n")
    }

    @Test func responsesToStreamsIdentifyTheMember() {
        for decision in [
            decide("GET", "/raft/stream/msgapp/a3"), decide("GET", "/raft/stream/msgapp/a2", cluster: "1"),
        ] {
            guard case .respond(let response) = decision.action else { return #expect(Bool(false)) }
            #expect(response.fields.contains(HTTPField("X-Server-Version", "3.6.14")))
            #expect(response.fields.contains(HTTPField("X-Etcd-Cluster-ID", "c1")))
        }
    }

    @Test func anUnknownSenderIsReported() {
        let decision = decide("GET", "/raft/stream/msgapp/a3", urls: "http://a:1,http://b:2")
        #expect(response(decision) == "404 error sender not found\n")
        #expect(decision.sender?.id == MemberID(0xA3))
        #expect(decision.sender?.peerURLs == [Bytes(text: "http://a:1"), Bytes(text: "http://b:2")])
        #expect(decide("GET", "/raft/stream/msgapp/a3").sender == nil)
        #expect(decide("POST", "/raft", urls: "http://a:1").sender?.id == MemberID(0xA2))
        #expect(decide("GET", "/raft/stream/msgapp/a9", urls: "http://a:1").sender == nil)
    }

    @Test func otherRequestsAreRouted() {
        #expect(decide("GET", "/version").action == .callCore(maxBodyByteCount: nil))
        #expect(decide("GET", "/members").action == .callCore(maxBodyByteCount: nil))
        #expect(response(decide("POST", "/members")) == "405 Method Not Allowed\n")
        #expect(decide("GET", "/downgrade/enabled").action == .callCore(maxBodyByteCount: nil))
        #expect(decide("POST", "/members/promote/17").action == .callCore(maxBodyByteCount: nil))
        #expect(response(decide("GET", "/members/promote/17")) == "405 Method Not Allowed\n")
        #expect(decide("GET", "/members/hashkv").action == .callCore(maxBodyByteCount: 65_536))
        #expect(response(decide("GET", "/members/hashkv", cluster: "c2")) == "412 cluster ID mismatch\n")
        #expect(decide("GET", "/members/hashkv", cluster: "").action == .callCore(maxBodyByteCount: 65_536))
        #expect(decide("POST", "/leases").action == .callCore(maxBodyByteCount: 65_536))
        #expect(decide("POST", "/leases/internal").action == .callCore(maxBodyByteCount: 65_536))
        #expect(response(decide("GET", "/leases")) == "405 Method Not Allowed\n")
        #expect(decide("PUT", "/raft/probing").action == .reportTime)
        for path in ["/", "/raft/", "/raft/x", "/health", "/members/x", "/metrics"] {
            #expect(response(decide("GET", path)) == "404 404 page not found\n")
        }
    }

    @Test func requestsIdentifyTheSender() {
        var identity = local
        identity.peerURLs = [Bytes(text: "http://a:1"), Bytes(text: "http://b:2")]
        let fields = identity.fields(to: MemberID(0xA2)).map { "\($0.name): \($0.value)" }
        #expect(
            fields == [
                "X-Server-From: a1", "X-Server-Version: 3.6.14", "X-Min-Cluster-Version: 3.0.0",
                "X-Etcd-Cluster-ID: c1", "X-Raft-To: a2", "X-PeerURLs: http://a:1,http://b:2",
            ])
    }
}
