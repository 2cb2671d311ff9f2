import Testing

@testable import Configuration

@Suite struct ServerURLTests {
    @Test(arguments: [
        "http://a", "http://a:x", "http://a:1:2", "http:a:1", "a:1", "", "http://", "http://[::1", "//a:1",
    ])
    func invalidURLs(text: String) {
        #expect(throws: ConfigurationError.self) { try ServerURL(text) }
    }

    /// etcd 3.6.14 starts with a placeholder in an advertised URL.
    @Test(arguments: ["<ip>", "\"a\""]) func aHostCanBeAPlaceholder(host: String) throws {
        #expect(try ServerURL("http://\(host):1").host == host)
    }

    @Test func portZeroIsReplacedByTheActualPort() throws {
        #expect(try ServerURL("http://[::1]:0").withPort(7).text == "http://[::1]:7")
        #expect(try ServerURL("http://a:1").withPort(7).text == "http://a:1")
        #expect(try ServerURL("unix://a").withPort(0).text == "unix://a")
    }

    /// etcd 3.6.14 listens on these files.
    @Test(arguments: [
        "unix://@a:0": "a:0", "unixs://u:p@c": "c", "unix://@/run/a": "/run/a", "unix:///a@b%20c": "/a@b c",
    ])
    func socketFiles(text: String, path: String) throws {
        #expect(try ServerURL(text).host == path)
    }
}
