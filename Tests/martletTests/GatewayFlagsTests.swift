import DNS
import Testing

@testable import Server
@testable import martlet

/// Command lines of `gateway start`. The expected messages are those of etcd 3.5.1.
@Suite struct GatewayFlagsTests {
    private func read(_ arguments: [String], records: [String: [ServiceRecord]] = [:]) throws -> GatewayFlags {
        var flags = FlagSet(GatewayFlags.table)
        try flags.parse(arguments)
        return try GatewayFlags(
            flags,
            lookUp: { (name) throws(LookupError) in
                guard let found = records[name] else { throw LookupError(name, .noSuchHost) }
                return found
            },
            resolve: { (host) throws(LookupError) in
                if host == "nowhere" { throw LookupError(host, .noSuchHost) }
                return host == "localhost" ? ["127.0.0.1", "::1"] : [host]
            }, verify: { $0.host == "bad.x.test." ? "EOF" : nil })
    }

    @Test func defaultsAreEtcds() throws {
        let flags = try read([])
        #expect(flags.endpoints == [GatewayEndpoint(host: "127.0.0.1", port: 2379)])
        #expect(flags.listenHost == "127.0.0.1" && flags.listenPort == 23790)
        #expect(flags.retryNanoseconds == 60_000_000_000)
    }

    @Test func endpointsCanBeURLsWithoutAPort() throws {
        let flags = try read(["--endpoints=http://a:1,b,[::1]:3,https://u:p@c:4?d=/", "--retry-delay=5s"])
        #expect(flags.endpoints.map(\.description) == ["a:1", "b:2379", "[::1]:3", "c:4"])
        #expect(flags.retryNanoseconds == 5_000_000_000)
    }

    @Test func repeatedEndpointsAccumulate() throws {
        let flags = try read(["--endpoints=a:1", "--endpoints=", #"--endpoints="b:2",c:3"#, "--retry-delay=0"])
        #expect(
            flags.endpoints.map(\.description) == ["a:1", "b:2", "c:3"] && flags.retryNanoseconds == 300_000_000_000)
    }

    @Test func theFlagReplacesInvalidDiscoveredEndpoints() throws {
        let names = ["_etcd-client._tcp.x.test": [ServiceRecord(priority: 0, weight: 0, port: 1, target: "a.x.test")]]
        #expect(
            try read(["--discovery-srv=x.test", "--endpoints=b:2"], records: names).endpoints.map(\.description) == [
                "b:2"
            ])
    }

    @Test func endpointsComeFromDNS() throws {
        let record = ServiceRecord(priority: 1, weight: 2, port: 3, target: "m1.x.test")
        let flags = try read(
            ["--discovery-srv=x.test", "--discovery-srv-name=y", "--insecure-discovery"],
            records: ["_etcd-client-y._tcp.x.test": [record]])
        #expect(flags.endpoints == [GatewayEndpoint(host: "m1.x.test.", port: 3, priority: 1, weight: 2)])
    }

    @Test func onlySecureEndpointsAreUsed() throws {
        let records = ["a", "bad"].map { ServiceRecord(priority: 0, weight: 0, port: 1, target: "\($0).x.test") }
        let names = ["_etcd-client-ssl._tcp.x.test": records, "_etcd-client._tcp.x.test": [records[0]]]
        let flags = try read(["--discovery-srv=x.test"], records: names)
        #expect(flags.endpoints.map(\.description) == ["a.x.test.:1"])
        #expect(flags.rejections == ["bad.x.test.:1: EOF", "a.x.test.:1: no TLS"])
        #expect(try read(["--discovery-srv=x.test", "--insecure-discovery"], records: names).endpoints.count == 3)
    }

    @Test(arguments: [
        (["--listen-addr=foo"], "failed to validate listen address: foo"), (["--endpoints="], "no endpoints found"),
        (["--listen-addr=nowhere:1"], "failed to resolve listen host: nowhere"),
        (["--endpoints=nowhere:1"], "failed to resolve endpoint host: nowhere"),
        (
            ["--endpoints=localhost:7", "--listen-addr=127.0.0.1:7"],
            "SRV or endpoint (localhost:7->127.0.0.1:7) should not resolve to the gateway listen addr (127.0.0.1:7)"
        ),
        (
            ["--endpoints=localhost:7", "--listen-addr=[::1]:7"],
            "SRV or endpoint (localhost:7->::1:7) should not resolve to the gateway listen addr ([::1]:7)"
        ),
        (
            ["--endpoints=[::1]:7", "--listen-addr=localhost:7"],
            "SRV or endpoint ([::1]:7->::1:7) should not resolve to the gateway listen addr (localhost:7)"
        ),
        (
            ["--discovery-srv=x.test", "--insecure-discovery"],
            "dns lookup errors: lookup _etcd-client-ssl._tcp.x.test: no such host and "
                + "lookup _etcd-client._tcp.x.test: no such host"
        ),
    ])
    func invalidGatewayFlags(arguments: [String], message: String) {
        #expect(throws: ConfigurationError(message)) { try read(arguments) }
    }

    @Test func exitCodes() {
        #expect(Command.run(["gateway"], environment: [:]) == 0)
        #expect(Command.run(["gateway", "start", "--help"], environment: [:]) == 0)
        #expect(Command.run(["gateway", "start", "--foo"], environment: [:]) == 1)
        #expect(Command.run(["gateway", "--endpoints=", "start"], environment: [:]) == 1)
        #expect(Command.run(["gateway", "--endpoints", "start"], environment: [:]) == 1)
        #expect(Command.run(["grpc-proxy", "start"], environment: [:]) == 1)
    }
}
