import HTTPMessages
import Primitives
import Testing

@Suite struct HTTPEndpointTests {
    @Test func urlsAreParsed() {
        func address(_ url: String) -> HTTPEndpoint.Address? { HTTPEndpoint(Bytes(text: url))?.address }
        #expect(address("http://10.0.0.1:2380") == .host("10.0.0.1", port: 2380))
        #expect(address("HTTP://a/") == .host("a", port: 80))
        #expect(address("https://a") == .host("a", port: 443))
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
}
