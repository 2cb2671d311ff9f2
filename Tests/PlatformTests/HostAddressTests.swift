import Platform
import Testing

@Suite struct HostAddressTests {
    @Test(arguments: [
        ("127.0.0.1", true), ("::1", true), ("0.0.0.0", true), ("localhost", false), ("a.b", false), ("", false),
        ("1.2.3", false),
    ])
    func addressesAndNames(host: String, isNumeric: Bool) {
        #expect(HostAddress.isNumeric(host) == isNumeric)
    }

    @Test func spellings() {
        let addresses = ["2001:0DB8:0:0::5", "::ffff:127.0.0.1", "FE80::1%lo", "localhost"].map(HostAddress.canonical)
        #expect(addresses == ["2001:db8::5", "127.0.0.1", "fe80::1%lo", nil])
    }
}
