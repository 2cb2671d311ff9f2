import Apply
import EtcdMessages
import HTTPMessages
import Node
import Primitives
import Synchronization
import Testing

@testable import Replica

/// The HTTP responses to peers for each result of the member.
@Suite struct PeerAPITests {
    /// A fake member that responds when the test calls for it.
    private final class TestMember: PeerMember {
        var clusterID = ClusterID(0xC1)
        var isDowngrading = false
        var clusterMembers = [ClusterMember(id: MemberID(7), peerURLs: [Bytes(text: "http://a:1")])]
        var versions = VersionReport(server: .presented, cluster: nil, storage: nil)
        var requests: [(String, RequestToken)] = []

        func memberList(isLinearizable: Bool, _ token: RequestToken) {
            requests.append(("read \(isLinearizable)", token))
        }
        func permitsMemberChanges(userToken: Bytes?) -> Bool { true }
        func promoteMember(_ id: MemberID, userToken: Bytes?, _ token: RequestToken) {
            requests.append(("promote \(id)", token))
        }
        func hashKV(revision: Int64, _ token: RequestToken) { requests.append(("hash \(revision)", token)) }
        func keepLeaseAliveForPeer(_ id: LeaseID, _ token: RequestToken) {
            requests.append(("renew \(id.rawValue)", token))
        }
        func leaseTimeToLiveForPeer(_ request: LeaseTimeToLiveRequest, _ token: RequestToken) {
            requests.append(("time \(request.id) \(request.keys)", token))
        }
    }

    private final class Responses: Sendable {
        let received = Mutex<[HTTPResponse]>([])
    }

    private let member = TestMember()
    private let responses = Responses()
    private let api: PeerAPI

    init() {
        api = PeerAPI(member: member)
    }

    /// Sends a request, lets the member respond, and returns a summary of the HTTP response.
    private func send(
        _ method: String, _ path: String, _ body: Bytes = [], _ result: Result<EncodedResponse, EtcdError>? = nil
    ) -> String {
        let responses = responses
        let request = HTTPRequest(method: method, path: path, body: body)
        api.handle(HTTPCall(request) { make in responses.received.withLock { $0.append(make()) } })
        if let result, let token = member.requests.last?.1 {
            #expect(token.requester == .peer)
            api.complete(token, result)
        }
        guard let response = responses.received.withLock({ $0.popLast() }) else { return "nothing" }
        let hasCluster = response.fields.contains(HTTPField(PeerHeader.clusterID, "c1"))
        return "\(response.status) \(response.body.text)\(hasCluster ? " of c1" : "")"
    }

    private func promote(_ id: String, _ result: Result<EncodedResponse, EtcdError>? = nil) -> String {
        send("POST", "/members/promote/\(id)", [], result)
    }

    private func hash(_ body: String, _ result: Result<EncodedResponse, EtcdError>? = nil) -> String {
        send("GET", "/members/hashkv", Bytes(text: body), result)
    }

    private func renew(_ result: Result<EncodedResponse, EtcdError>) -> String {
        var request = LeaseKeepAliveRequest()
        request.id = 3
        return send("POST", "/leases", request.encoded(), result)
    }

    private func timeToLive(_ result: Result<EncodedResponse, EtcdError>) -> String {
        var request = LeaseInternalRequest()
        var inner = LeaseTimeToLiveRequest()
        inner.id = 3
        inner.keys = true
        request.leaseTimeToLiveRequest = inner
        return send("POST", "/leases/internal", request.encoded(), result)
    }

    private var empty: Result<EncodedResponse, EtcdError> { .success(EncodedResponse(revision: 0, body: [])) }

    private func reply(_ message: some EtcdMessage, revision: Int64 = 0) -> Result<EncodedResponse, EtcdError> {
        .success(EncodedResponse(revision: revision, body: message.encoded()))
    }

    private let members = #"200 [{"id":7,"peerURLs":["http://a:1"]}]"# + "\n of c1"

    @Test func someRequestsHaveAnImmediateResponse() {
        #expect(send("GET", "/version") == "200 " + member.versions.response.body.text)
        #expect(send("GET", "/members") == members)
        #expect(send("POST", "/members").hasPrefix("405") && send("GET", "/raft/probing").hasPrefix("404"))
        #expect(member.requests.isEmpty)
    }

    @Test func promotionsHaveEtcdsResponses() {
        #expect(promote("7", empty) == members)
        #expect(member.requests.map(\.0) == ["promote 7"])
        #expect(promote("9", .failure(.memberNotFound)) == "404 membership: ID not found\n of c1")
        #expect(
            promote("7", .failure(.memberNotLearner)) == "412 membership: can only promote a learner member\n of c1")
        #expect(promote("7", .failure(.learnerNotReady)).hasPrefix("412 etcdserver: can only promote"))
        #expect(promote("7", .failure(.timeout)) == #"500 {"message":"Internal Server Error"}"# + " of c1")
        member.requests = []
        #expect(promote("a1") == "404 member a1 not found in cluster\n of c1")
        #expect(promote("") == "404 member  not found in cluster\n of c1")
        #expect(member.requests.isEmpty)
    }

    @Test func aPromotionContainsTheUsersToken() {
        func fields(_ token: String?) -> [HTTPField] {
            PeerRequest.Kind.promote(MemberID(7), userToken: token.map { Bytes(text: $0) })
                .httpRequest(clusterID: ClusterID(1)).fields
        }
        #expect(fields("abc.7") == [HTTPField("Authorization", "abc.7")] && fields(nil).isEmpty)
    }

    @Test func hashesHaveEtcdsResponses() {
        var response = HashKVResponse()
        response.hash = 5
        response.compactRevision = -1
        response.hashRevision = 3
        #expect(
            hash(#"{"revision":3}"#, reply(response, revision: 4))
                == #"200 {"header":{"revision":4},"hash":5,"compact_revision":-1,"hash_revision":3} of c1"#)
        #expect(member.requests.last?.0 == "hash 3")
        #expect(hash("{}", .failure(.futureRev)).hasPrefix("400 mvcc: required revision is a future"))
        #expect(member.requests.last?.0 == "hash 0")
        #expect(hash("{}", .failure(.compacted)).hasPrefix("400 mvcc: required revision has been"))
    }

    @Test func leaseRequestsHaveEtcdsResponses() {
        var renewed = LeaseKeepAliveResponse()
        renewed.id = 3
        #expect(renew(.failure(.leaseNotFound)) == "404 lease not found\n")
        #expect(member.requests.last?.0 == "renew 3")
        renewed.ttl = 60
        #expect(renew(reply(renewed)) == "200 \(renewed.encoded().text)")
        var time = LeaseTimeToLiveResponse()
        time.id = 3
        #expect(timeToLive(.failure(.leaseNotFound)) == "404 lease not found\n")
        #expect(member.requests.last?.0 == "time 3 true")
        time.ttl = 5
        time.grantedTTL = 9
        var outer = LeaseInternalResponse()
        outer.leaseTimeToLiveResponse = time
        outer.leaseTimeToLiveResponse?.header = ResponseHeader()
        #expect(timeToLive(reply(time)) == "200 \(outer.encoded().text)")
        #expect(timeToLive(.failure(.timeout)).hasPrefix("408 waiting for node to catch up"))
    }

    @Test func theRenewalOfAnotherLeaseIsAnInvalidResponse() {
        var renewed = LeaseKeepAliveResponse()
        (renewed.id, renewed.ttl) = (3, 60)
        func response(toRenewalOf id: Int64) throws -> PeerResponse {
            try PeerRequest.Kind.renewLease(LeaseID(id)).result(status: 200, body: renewed.encoded()).get()
        }
        #expect(throws: Never.self) { try response(toRenewalOf: 3) }
        #expect(throws: PeerRequestError.unreachable("invalid response")) { try response(toRenewalOf: 4) }
    }

    @Test func onlyTheBeginningOfAnErrorIsKept() {
        let body = Bytes(repeating: UInt8(ascii: "x"), count: 100_000)
        #expect(throws: PeerRequestError.rejected(status: 500, text: String(repeating: "x", count: 1024))) {
            try PeerRequest.Kind.renewLease(LeaseID(1)).result(status: 500, body: body).get()
        }
    }

    @Test func onlyALeaderKnowsLeases() {
        #expect(renew(.failure(.notPrimary)) == "400 not a primary lessor\n")
        #expect(timeToLive(.failure(.notPrimary)) == "500 not a primary lessor\n")
        #expect(timeToLive(.failure(.leaderChanged)) == "500 not a primary lessor\n")
    }

    @Test func invalidBodiesAreRejected() {
        let rejection = "400 error unmarshalling request\n"
        for body in ["", "7", #"{"revision":"7"}"#] { #expect(hash(body) == rejection) }
        #expect(send("POST", "/leases", [0x08]) == rejection)
        #expect(send("POST", "/leases/internal", []) == rejection)
        #expect(send("POST", "/leases/internal", [0x0A]) == rejection)
        #expect(member.requests.isEmpty)
        // An empty body is a lease with ID 0.
        #expect(send("POST", "/leases") == "nothing" && member.requests.last?.0 == "renew 0")
    }

    @Test func pendingRequestsAreLimited() {
        for _ in 0..<PeerAPI.maxPendingCount { #expect(hash("{}") == "nothing") }
        #expect(hash("{}") == "503 too many requests\n" && send("GET", "/version").hasPrefix("200"))
        #expect(member.requests.count == PeerAPI.maxPendingCount)
        api.complete(member.requests[0].1, .failure(.timeout))
        _ = responses.received.withLock { $0.popLast() }
        #expect(hash("{}") == "nothing")
    }

    @Test func downgradesHaveEtcdsResponses() {
        let path = "/downgrade/enabled"
        #expect(send("GET", path, [], empty) == "200 false of c1")
        member.isDowngrading = true
        #expect(send("GET", path, [], empty) == "200 true of c1")
        #expect(member.requests.last?.0 == "read true")
        #expect(send("GET", path, [], .failure(.timeout)).hasPrefix("500 failed linearized read: "))
    }
}
