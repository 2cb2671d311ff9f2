import HTTPMessages
import Node
import Primitives
import Testing

@testable import Replica

/// The choice among the URLs of a member.
@Suite final class PeerAttemptsTests {
    private var detour = PeerDetour()
    private var now: UInt64 = 100_000_000_000
    /// The time between the start of a request and the results of its attempts.
    private var requestNanoseconds: UInt64 = 0
    private var isLeaseKnown = false

    /// Runs a request to the hosts a, b and c. Returns the hosts of the attempts, and the final status.
    ///
    /// - Parameter statuses: The status of each host's response; 0 for an error, and 1 for a timeout.
    private func run(
        _ statuses: [Int], _ kind: PeerRequest.Kind = .renewLease(LeaseID(1)), text: String = "", isTrial: Bool = false
    ) throws
        -> String
    {
        let urls = ["a", "b", "c"].prefix(statuses.count).map { Bytes(text: "http://\($0):1") }
        let route = isTrial ? .trial : detour.route(now: now)
        let request = PeerRequest(number: 1, to: MemberID(2), peerURLs: urls, kind: kind, isLeaseKnown: isLeaseKnown)
        var attempts = PeerAttempts(request, at: PeerEndpoints(urls), route: route, now: now - requestNanoseconds)
        var hosts = ""
        while let endpoint = attempts.endpoint {
            hosts += endpoint.authority.prefix(1)
            let status = statuses[try #require(urls.firstIndex { HTTPEndpoint($0) == endpoint })]
            let result: Result<PeerResponse, PeerRequestError> =
                switch status {
                case 0: .failure(.unreachable("0"))
                case 200: .success(.leaseRenewed(ttlSeconds: 1))
                default: .failure(.rejected(status: status, text: text))
                }
            if status == 1 { attempts.timedOut(now: now) } else { attempts.completed(result, &detour, now: now) }
        }
        switch attempts.result {
        case .success: return "\(hosts) 200"
        case .failure(let error): return "\(hosts) \(error.description.prefix(3))"
        }
    }

    @Test(arguments: [
        ([200, 404, 404], "a 200"), ([404, 200, 200], "a 404"), ([503, 0, 200], "abc 200"),
        ([412, 404, 200], "ab 404"), ([0, 503, 400], "abc 400"), ([1, 404, 200], "abc 200"), ([1, 404], "ab i/o"),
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

    /// Runs requests whose failures take two seconds, until a detour begins. Returns their number.
    @discardableResult
    private func beginDetour(_ statuses: [Int]) throws -> Int? {
        requestNanoseconds = 2 * PeerDetour.intervalNanoseconds
        defer { requestNanoseconds = 0 }
        return try (1...1000).first { _ in
            _ = try run(statuses)
            return detour.route(now: now) != .direct
        }
    }

    private func takeTrial() -> Bool { detour.takeTrial(now: now) }

    @Test(arguments: [200, 404]) func manySlowFailuresBeginADetour(status: Int) throws {
        #expect(try beginDetour([0, 0, status]) == 16)
        #expect(try run([0, 0, 404]) == "c 404")
        #expect(try [run([200, 0, 0]), run([200, 200, 200])] == ["ca 200", "a 200"])
        try beginDetour([0, 0, status])
        #expect(try run([0, 200]) == "ab 200", "the member has lost a URL")
    }

    /// It would report all leases as missing, even after the first URL works again.
    @Test func aURLThatDeniesKnownLeasesGetsNoDetour() throws {
        isLeaseKnown = true
        #expect(try beginDetour([0, 404]) == nil)
        #expect(try [run([0, 404]), run([200, 404])] == ["ab 404", "a 200"])
    }

    @Test(arguments: [200, 404]) func theFirstURLOverridesADetourThatDeniesAKnownLease(status: Int) throws {
        try beginDetour([0, 404])
        isLeaseKnown = true
        #expect(try run([0, 404]) == "ba 0")
        #expect(try [run([status, 404]), run([status, 404])] == ["ba \(status)", "a \(status)"])
    }

    @Test func aDetourMovesFromAnOutdatedURLToAnEarlierOne() throws {
        isLeaseKnown = true
        try beginDetour([0, 0, 200])
        #expect(try [run([0, 200, 404]), run([0, 200, 404])] == ["cab 200", "b 200"])
    }

    @Test func fastFailuresAndRejectionsAfterTimeoutsBeginNoDetour() throws {
        for _ in 0..<1000 { #expect(try run([0, 200]) == "ab 200") }
        #expect(try beginDetour([1, 404]) == nil)
    }

    @Test func aDetourNeedsAFifthOfTheRecentRequests() throws {
        for _ in 0..<1000 { _ = try run([200, 200]) }
        now += PeerDetour.intervalNanoseconds
        for _ in 0..<400 { _ = try run([200, 200]) }
        #expect(try beginDetour([0, 200]) == 100)
    }

    @Test(arguments: [200, 404]) func aDetourEndsWhenATrialHasAResponse(status: Int) throws {
        try beginDetour([0, 200])
        for _ in 0..<3 {
            now += PeerDetour.intervalNanoseconds - 1
            #expect(!takeTrial())
            now += 1
            #expect(takeTrial() && !takeTrial())
            #expect(try [run([0, 200], isTrial: true), run([0, status])] == ["a 0", "b \(status)"])
        }
        #expect(try [run([status, 200], isTrial: true), run([status, 200])] == ["a \(status)", "a \(status)"])
    }

    @Test func anUnusedDetourEnds() throws {
        try beginDetour([0, 200])
        now += 10 * PeerDetour.intervalNanoseconds
        #expect(!takeTrial() && detour.route(now: now) == .direct)
    }

    @Test func aSuccessfulDetourOutlastsThePausesBetweenBursts() throws {
        try beginDetour([0, 200])
        for _ in 0..<3 {
            now += 10 * PeerDetour.intervalNanoseconds - 1
            #expect(takeTrial())
            #expect(try run([0, 200]) == "b 200")
        }
    }
}
