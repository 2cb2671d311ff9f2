import DNS
import Testing

@testable import Platform

@Suite struct HostAddressTests {
    @Test(arguments: [
        ("127.0.0.1", true), ("::1", true), ("0.0.0.0", true), ("localhost", false), ("a.b", false), ("", false),
        ("1.2.3", false),
    ])
    func addressesAndNames(host: String, isNumeric: Bool) {
        #expect(HostAddress.isNumeric(host) == isNumeric)
    }

    @Test func familiesAlternate() {
        #expect(HostAddress.interleaved(["::1", "::2", "::3", "a", "b"]) == ["::1", "a", "::2", "b", "::3"])
        #expect(HostAddress.interleaved(["a", "::1", "::2"]) == ["a", "::1", "::2"])
    }

    @Test func numericAddressesNeedNoLookup() throws {
        #expect(try NameResolver.address(of: "127.0.0.1") == "127.0.0.1")
        #expect(try NameResolver.address(of: "::1") == "::1")
        #expect(throws: LookupError("no such name", .noSuchHost)) { try NameResolver.address(of: "no such name") }
        for name in ["127.0.0.1\0.test", "127.0.0.1%test"] {
            #expect(!NameResolver.host(name, hasAddress: "127.0.0.1"))
        }
    }

    @Test func onlyLinkLocalAddressesNeedTheirZones() {
        let addresses = ["fe80::1%lo", "FEBF::1%2", "fec0::1%lo", "::1%lo", "254.128.0.1", "a%b"]
        let expected = ["fe80::1%lo", "FEBF::1%2", "fec0::1", "::1", "254.128.0.1", "a%b"]
        #expect(addresses.map(HostAddress.withoutUnusedZone) == expected)
    }

    @Test func spellings() {
        let addresses = ["2001:0DB8:0:0::5", "::ffff:127.0.0.1", "FE80::1%lo", "localhost"].map(HostAddress.canonical)
        #expect(addresses == ["2001:db8::5", "127.0.0.1", "fe80::1%lo", nil])
    }
}
