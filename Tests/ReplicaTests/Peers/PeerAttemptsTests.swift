import HTTPMessages
import Node
import Primitives
import Testing

@testable import Replica

/// The choice among the URLs of a member.
@Suite final class PeerAttemptsTests {
    private var detour = PeerDetour()
    private var now: UInt64 = 0
    private var attemptNanoseconds: UInt64 = 0

    /// Runs a request to the hosts a, b and c. Returns the hosts of the attempts, and the final status.
    ///
    /// - Parameter statuses: The status of each host's response; 0 for none.
    private func run(
        _ statuses: [Int], _ kind: PeerRequest.Kind = .renewLease(LeaseID(1)), text: String = "", isTrial: Bool = false,
        meanwhile: () throws -> Void = {}
    ) throws
        -> String
    {
        let urls = ["a", "b", "c"].prefix(statuses.count).map { Bytes(text: "http://\($0):1") }
        let request = PeerRequest(number: 1, to: MemberID(2), peerURLs: urls, kind: kind)
        var attempts = PeerAttempts(request, route: isTrial ? .trial : detour.route(now: now), now: now)
        try meanwhile()
        var hosts = ""
        while let endpoint = attempts.endpoint {
            hosts += endpoint.authority.prefix(1)
            let result: Result<PeerResponse, PeerRequestError> =
                switch statuses[try #require(urls.firstIndex { HTTPEndpoint($0) == endpoint })] {
                case 0: .failure(.unreachable("0"))
                case 200: .success(.leaseRenewed(ttlSeconds: 1))
                case let status: .failure(.rejected(status: status, text: text))
                }
            now += attemptNanoseconds
            attempts.completed(result, &detour, now: now)
        }
        switch attempts.result {
        case .success: return "\(hosts) 200"
        case .failure(let error): return "\(hosts) \(error.description.prefix(3))"
        }
    }

    @Test(arguments: [
        ([200, 404, 404], "a 200"), ([404, 200, 200], "a 404"), ([503, 0, 200], "abc 200"),
        ([412, 404, 200], "ab 404"), ([0, 503, 400], "abc 400"),
    ])
    func theFirstConclusiveResponseDecides(statuses: [Int], expected: String) throws {
        #expect(try run(statuses) == expected)
    }

    @Test func theConclusiveRejectionsDependOnTheRequest() throws {
        #expect(try run([503, 412, 200], .promote(MemberID(3))) == "ab 412")
        #expect(try run([404, 412, 200], .version) == "abc 200")
    }

    @Test func aBusyMemberIsNotAskedAtItsNextURL() throws {
        #expect(try run([503, 0], text: PeerAPI.overloadText) == "a 503")
    }

    @Test func afterAFastFailureOnlyASuccessBeginsADetour() throws {
        for _ in 0..<2 { #expect(try run([0, 404, 200]) == "ab 404") }
        #expect(try run([0, 0, 200]) == "abc 200")
        #expect(try run([0, 0, 404]) == "c 404")
        #expect(try run([0, 200]) == "ab 200", "the member has lost a URL")
        #expect(try run([200, 0]) == "ba 200")
        #expect(try run([200, 200]) == "a 200")
    }

    @Test(arguments: [200, 404]) func aDetourEndsWhenATrialHasAResponse(status: Int) throws {
        #expect(try run([0, 200]) == "ab 200")
        for _ in 0..<3 {
            now += PeerDetour.intervalNanoseconds - 1
            #expect(!takeTrial())
            now += 1
            #expect(takeTrial() && !takeTrial())
            #expect(try [run([0, 200], isTrial: true), run([0, status])] == ["a 0", "b \(status)"])
        }
        #expect(try [run([status, 200], isTrial: true), run([status, 200])] == ["a \(status)", "a \(status)"])
    }

    private func takeTrial() -> Bool { detour.takeTrial(now: now) }

    @Test func oneLostRequestBeginsNoDetourWithARejection() throws {
        attemptNanoseconds = PeerDetour.intervalNanoseconds
        #expect(try run([0, 404], meanwhile: { _ = try run([200, 404]) }) == "ab 404")
        #expect(try run([200, 404]) == "a 200")
    }

    @Test func afterASlowFailureARejectionBeginsADetour() throws {
        attemptNanoseconds = PeerDetour.intervalNanoseconds
        #expect(try [run([0, 404]), run([0, 404])] == ["ab 404", "b 404"])
    }

    @Test func anUnusedDetourEnds() throws {
        #expect(try run([0, 200]) == "ab 200")
        now += 2 * PeerDetour.intervalNanoseconds
        #expect(!takeTrial() && detour.route(now: now) == .direct)
    }
}
