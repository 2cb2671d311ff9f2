import HTTPMessages
import Node
import Primitives
import Testing

@testable import Replica

/// The choice among the URLs of a member.
@Suite struct PeerAttemptsTests {
    /// Runs a request to the hosts a, b and c. Returns the hosts of the attempts, the final status, and the
    /// host that replaces the working one.
    ///
    /// - Parameter statuses: The status of each host's response; 0 for none.
    private func run(_ statuses: [Int], working: String = "a", _ kind: PeerRequest.Kind = .renewLease(LeaseID(1)))
        throws -> String
    {
        let urls = ["a", "b", "c"].map { Bytes(text: "http://\($0):1") }
        let request = PeerRequest(number: 1, to: MemberID(2), peerURLs: urls, kind: kind)
        var attempts = PeerAttempts(request, working: HTTPEndpoint(Bytes(text: "http://\(working):1")))
        var hosts = ""
        while let endpoint = attempts.endpoint {
            hosts += endpoint.authority.prefix(1)
            switch statuses[try #require(urls.firstIndex { HTTPEndpoint($0) == endpoint })] {
            case 0: attempts.completed(.failure(.unreachable("0")))
            case 200: attempts.completed(.success(.leaseRenewed(ttlSeconds: 1)))
            case let status: attempts.completed(.failure(.rejected(status: status, text: "")))
            }
        }
        let status =
            switch attempts.result {
            case .success: "200"
            case .failure(let error): String(error.description.prefix(3))
            }
        return "\(hosts) \(status) \(attempts.replacement?.authority.prefix(1) ?? "-")"
    }

    @Test func theFirstConclusiveResponseDecides() throws {
        #expect(try run([200, 404, 404]) == "a 200 -")
        #expect(try run([404, 200, 200]) == "a 404 -")
        #expect(try run([503, 0, 200]) == "abc 200 c")
        #expect(try run([412, 404, 200]) == "ab 404 -")
        #expect(try run([0, 503, 400]) == "abc 400 -")
        #expect(try run([404, 412, 200], .version) == "abc 200 c")
    }

    @Test func onlyTheSuccessOfAWorkingURLCounts() throws {
        #expect(try run([0, 0, 200], working: "c") == "c 200 -")
        #expect(try run([200, 404, 0], working: "b") == "ba 200 a")
        #expect(try run([0, 404, 200], working: "b") == "bab 404 -")
        #expect(try run([200, 0, 0], working: "d") == "a 200 -")
    }

    /// A second delivery would be rejected, because the member is no longer a learner.
    @Test func aPromotionTriesEachURLOnce() throws {
        #expect(try run([0, 0, 0], working: "b", .promote(MemberID(3))) == "abc 0 -")
        #expect(try run([503, 412, 200], .promote(MemberID(3))) == "ab 412 -")
    }
}
