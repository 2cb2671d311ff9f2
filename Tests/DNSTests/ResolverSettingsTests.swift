import Primitives
import Testing

@testable import DNS

/// The configuration files of the resolver, and the order of addresses.
@Suite struct ResolverSettingsTests {
    @Test func defaults() {
        let settings = settings("", hostName: "node.example.test")
        #expect(settings.servers == ["127.0.0.1", "::1"] && settings.searchDomains == ["example.test"])
        #expect([settings.dotCount, settings.timeoutSeconds, settings.attemptCount] == [1, 5, 2] && settings.usesEDNS)
    }

    @Test func indentationCommentsAndCRLF() {
        let text =
            "; nameserver Z\n nameserver\tA\r\nnameserver invalid\nnameserver\nnameserver B # c\nnameserver C\nnameserver D"
        #expect(settings(text).servers == ["A", "B", "C"])
    }

    @Test func onlyAWholeLineIsAComment() {
        let settings = settings("#nameserver A\n# nameserver A\nnameserver B#5353\nnameserver C\nsearch a # b")
        #expect(settings.servers == ["C"] && settings.searchDomains == ["a", "#", "b"])
    }

    @Test func theLastSearchListCounts() {
        #expect(settings("domain a\nsearch b . c.\r\n").searchDomains == ["b", "c."])
        #expect(settings("search b c\ndomain a d\ndomain").searchDomains == ["a"])
    }

    @Test(arguments: [
        ("ndots:5 timeout:2 attempts:3", [5, 2, 3]), ("ndots:0 timeout:0 attempts:x", [0, 1, 1]),
        ("ndots:99 timeout:99999999999999999999 attempts:6x", [15, 30, 5]), ("ndots 5 timeout 3 attempts", [1, 5, 2]),
    ])
    func numbers(options: String, numbers: [Int]) {
        let settings = settings("options unknown " + options)
        #expect([settings.dotCount, settings.timeoutSeconds, settings.attemptCount] == numbers)
    }

    @Test func environment() {
        let variables = ["LOCALDOMAIN": "b c", "RES_OPTIONS": "ndots:3", "GODEBUG": "netedns0=1,netedns0=0,a=1"]
        let settings = settings("search a\noptions ndots:2 edns0", environment: variables)
        #expect(settings.searchDomains == ["b", "c"] && settings.dotCount == 3 && !settings.usesEDNS)
    }

    @Test(arguments: [
        ("", "files dns", ""), ("hosts: dns files", "dns files", ""), ("hosts:files", "files", ""),
        ("passwd: dns\n  hosts : files [NOTFOUND=return] dns\r\n", "files dns", ""),
        ("hosts: files myhostname", "files dns", "myhostname"),
        ("hosts: resolve [ !UNAVAIL=return ] files mdns4[a=b]dns # nis", "files dns", "resolve mdns4"),
    ])
    func sources(text: String, order: String, modules: String) {
        let sources = HostSources(Bytes(text: text))
        #expect(sources.order.map(\.rawValue).joined(separator: " ") == order)
        #expect(sources.modules.joined(separator: " ") == modules)
    }

    @Test func destinations() {
        func ipv6(_ prefix: UInt8...) -> Bytes { prefix + Bytes(repeating: 0, count: 15 - prefix.count) + [1] }
        let (global, local, ipv4): (_, _, Bytes) = (ipv6(0x2A), ipv6(0xFD), [10, 0, 0, 1])
        let ranks =
            [ipv6(), global, [127, 0, 0, 1], ipv4, local].map { DestinationRank($0, source: $0) }
            + [local, ipv6(0xFE, 0x80), nil].map { DestinationRank(global, source: $0) }
        #expect(zip(ranks, ranks.dropFirst()).allSatisfy(<))
    }
}
