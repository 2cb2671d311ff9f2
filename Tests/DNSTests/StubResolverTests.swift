import Primitives
import Testing

@testable import DNS

/// Lookups at servers that a function plays.
@Suite struct StubResolverTests {
    private final class Servers: NameTransport {
        /// Returns the server's messages. A timeout follows them.
        let respond: (Query.Exchange) -> [Bytes]
        var exchanges: [Query.Exchange] = []
        var batchCounts: [Int] = []

        init(_ respond: @escaping (Query.Exchange) -> [Bytes]) { self.respond = respond }

        func randomNumber() -> UInt32 { 0x0001_0007 }

        func complete(_ queries: inout [Query], timeoutSeconds: Int) {
            batchCounts.append(queries.count)
            for index in queries.indices {
                while let exchange = queries[index].exchange {
                    exchanges.append(exchange)
                    if !respond(exchange).contains(where: { queries[index].receive($0) }) {
                        queries[index].fail(.timeout)
                    }
                }
            }
        }

        func addresses(of host: String, _ text: String) -> Result<[Bytes], LookupError> {
            Result { () throws(LookupError) in try StubResolver(settings(text), transport: self).addresses(of: host) }
        }

        /// The exchanges, with `+` for EDNS(0) and `T` for TCP.
        var log: [String] { exchanges.map { $0.server + ($0.request.usesEDNS ? "+" : "") + ($0.usesTCP ? "T" : "") } }
    }

    private static let twoServers = "nameserver A\nnameserver B\noptions no-aaaa\n"
    private static let address: Bytes = [10, 0, 0, 1]

    private static func found(_ exchange: Query.Exchange) -> [Bytes] {
        [response(to: exchange.request, exchange.request.requestsIPv4 ? [record(1, address)] : [])]
    }

    private static func failed(_ exchange: Query.Exchange, flags: Int) -> [Bytes] {
        [response(to: exchange.request, flags: flags)]
    }

    /// Errors, a lame referral, and a message that is no response.
    @Test(arguments: [0x8181, 0x8182, 0x8184, 0x8185, 0x8189, 0x8100, 0])
    func aFailedServerDoesNotHideTheNextOne(flags: Int) {
        let servers = Servers { $0.server == "A" ? Self.failed($0, flags: flags) : Self.found($0) }
        #expect(servers.addresses(of: "m.test", Self.twoServers) == .success([Self.address]))
        #expect(servers.log == ["A+", "B+"])
    }

    @Test func aMissingNameIsFinal() {
        let servers = Servers { Self.failed($0, flags: 0x8183) }
        #expect(servers.addresses(of: "m.", Self.twoServers) == .failure(LookupError("m.", server: "A", .noSuchHost)))
        #expect(servers.log == ["A+"])
    }

    @Test func eachServerHasItsAttempts() {
        let servers = Servers { _ in [] }
        #expect(throws: LookupError("m", server: "A", .timeout)) {
            try servers.addresses(of: "m", Self.twoServers + "options rotate use-vc").get()
        }
        #expect(servers.log == ["B+T", "A+T", "B+T", "A+T"])
    }

    @Test func aRejectionOfEDNSCausesOnePlainRequest() {
        let servers = Servers {
            $0.server == "B" ? [] : $0.request.usesEDNS ? Self.failed($0, flags: 0x8181) : Self.found($0)
        }
        #expect(servers.addresses(of: "m", Self.twoServers + "options attempts:1") == .success([Self.address]))
        #expect(servers.log == ["A+", "B+", "A"])
        let broken = Servers { Self.failed($0, flags: 0x8181) }
        _ = broken.addresses(of: "m", Self.twoServers + "options attempts:1")
        #expect(broken.log == ["A+", "B+", "A", "B"])
    }

    @Test func aTruncatedResponseIsRepeatedOverTCP() {
        let servers = Servers { $0.server == "A" || !$0.usesTCP ? Self.failed($0, flags: 0x8380) : Self.found($0) }
        #expect(servers.addresses(of: "m", Self.twoServers) == .failure(LookupError("m", server: "A", .noSuchHost)))
        let silent = Servers { !$0.usesTCP ? Self.failed($0, flags: 0x8380) : $0.server == "A" ? [] : Self.found($0) }
        #expect(silent.addresses(of: "m", Self.twoServers) == .success([Self.address]))
        #expect(silent.log == ["A+", "A+T", "B+", "B+T"])
    }

    @Test func forgedDatagramsAreIgnored() {
        let servers = Servers { [[], [0, 8] + Self.failed($0, flags: 0x8183)[0].dropFirst(2)] + Self.found($0) }
        #expect(servers.addresses(of: "m", Self.twoServers) == .success([Self.address]) && servers.log == ["A+"])
    }

    @Test(arguments: [
        ("m", ["m.x", "m.y", "m"]), ("m.a.b", ["m.a.b", "m.a.b.x", "m.a.b.y"]), ("m.", ["m"]), ("a..b", []),
    ])
    func theSearchContinuesAfterAnyFailure(host: String, names: [String]) {
        let servers = Servers { Self.failed($0, flags: $0.request.requestedName.hasSuffix(".x") ? 0x8185 : 0x8183) }
        let result = servers.addresses(of: host, "search x y.\noptions ndots:2 attempts:1 no-aaaa\nnameserver A")
        #expect(servers.exchanges.map(\.request.requestedName) == names)
        let reason: LookupError.Reason = names.count > 1 ? .serverFailure : .noSuchHost
        #expect(result == .failure(LookupError(host, server: names.isEmpty ? nil : "A", reason)))
    }

    @Test(arguments: [("", [2]), ("options single-request", [1, 1])])
    func oneFamilySuffices(options: String, batchCounts: [Int]) {
        let servers = Servers { $0.request.requestsIPv4 ? Self.found($0) : [] }
        #expect(servers.addresses(of: "m", "search x\n" + options) == .success([Self.address]))
        #expect(servers.batchCounts == batchCounts)
    }

    @Test func servicesAreSortedByPriorityAndWeight() throws {
        let answers = [(10, 1, "c"), (1, 5, "b"), (1, 9, "a")].map { record(33, encoded($0, $1, 2380) + encoded($2)) }
        let resolver = StubResolver(settings(""), transport: Servers { [response(to: $0.request, answers)] })
        #expect(try resolver.services("_etcd._tcp.test").map(\.target) == ["a", "b", "c"])
    }

    @Test func reverseLookups() {
        let servers = Servers { [response(to: $0.request, [record(12, encoded("a.x")), record(12, encoded("b.x"))])] }
        let resolver = StubResolver(settings("search x"), transport: servers)
        #expect(resolver.names(of: Self.address) == ["a.x", "b.x"])
        _ = resolver.names(of: [0x20] + Bytes(repeating: 0, count: 14) + [0x1F])
        let reversed = "f.1." + String(repeating: "0.", count: 29) + "2.ip6.arpa"
        #expect(servers.exchanges.map(\.request.requestedName) == ["1.0.0.10.in-addr.arpa", reversed])
    }

    @Test func errorsHaveTheTextsOfGo() {
        #expect("\(LookupError("m", server: "::1", .timeout))" == "lookup m on [::1]:53: i/o timeout")
        #expect("\(LookupError("m", server: "10.0.0.1", .noSuchHost))" == "lookup m on 10.0.0.1:53: no such host")
    }
}
