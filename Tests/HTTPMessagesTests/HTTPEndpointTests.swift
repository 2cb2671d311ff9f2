import HTTPMessages
import Primitives
import Testing

@Suite struct HTTPEndpointTests {
    @Test func urlsAreParsed() {
        func address(_ url: String) -> HTTPEndpoint.Address? { HTTPEndpoint(Bytes(text: url))?.address }
        #expect(address("http://10.0.0.1:2380") == .host("10.0.0.1", port: 2380))
        #expect(address("HTTP://a/") == .host("a", port: 80))
        #expect(address("https://a") == .host("a", port: 443))
        #expect(address("http://:1") == .host("localhost", port: 1))
        #expect(address("http://[::1]:1") == .host("::1", port: 1))
        #expect(address("http://[fe80::1%25eth0]:1") == .host("fe80::1%eth0", port: 1))
        #expect(address("http://caf%C3%A9:") == .host("café", port: 80))
        #expect(address("unix://a.sock:2380") == .socketFile("a.sock:2380"))
        #expect(address("unix://user@/a%20b") == .socketFile("/a b"))
        #expect(HTTPEndpoint(Bytes(text: "https://a:1"))?.isSecure == true)
        for bad in [
            "zz", "", "http://", "http://a:x", "http://a:70000", "http://a:1:2", "http://[::1", "unix://", "ftp://a",
        ] {
            #expect(HTTPEndpoint(Bytes(text: bad)) == nil, "\(bad)")
        }
    }

    @Test func endpointsOfTheGRPCClient() {
        func address(_ text: String) -> HTTPEndpoint.Address? {
            HTTPEndpoint(clientEndpoint: text, isSecure: false)?.address
        }
        for text in ["a:1", "http://a:1", "HTTPS://user:secret@a:1/path?query"] {
            #expect(address(text) == .host("a", port: 1), "\(text)")
        }
        for text in ["[fe80::1%lo]:1", "http://[fe80::1%25lo]:1"] {
            #expect(address(text) == .host("fe80::1%lo", port: 1), "\(text)")
        }
        for text in [":1", "[]:1"] { #expect(address(text) == .host("localhost", port: 1), "\(text)") }
        for text in ["unix:a@b:1", "unixs://a@b:1"] { #expect(address(text) == .socketFile("a@b:1"), "\(text)") }
        for text in ["unix:///%61", "unixs:/a?b"] { #expect(address(text) == .socketFile("/a"), "\(text)") }
        for text in ["a:1", "unixs:a", "unixs:///run/a:1"] {
            #expect(HTTPEndpoint(clientEndpoint: text, isSecure: true)?.serverName == "a", "\(text)")
        }
        for text in ["", "a", "a:", "a:b", "::1", "http://a", "htps://a:1", "unix:", "unixs://"] {
            #expect(address(text) == nil, "\(text)")
        }
    }

    @Test(arguments: [false, true]) func onlySomeSchemesDecideAboutTLS(isConfigured: Bool) {
        let found = ["HTTPS://a:1", "unixs:a", "http://a:1", "unix:a", "a:1"].map {
            HTTPEndpoint.usesTLS(clientEndpoint: $0, isConfigured: isConfigured)
        }
        #expect(found == [true, true, false, isConfigured, isConfigured])
    }
}
