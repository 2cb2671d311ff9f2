import HTTPMessages
import Primitives
import Server
import Testing

/// The routes of the console. `test_console.py` tests its pages.
@Suite struct ConsoleTests {
    private func response(_ path: String, origin: String = "") -> HTTPResponse? {
        Console.response(
            to: HTTPRequest(method: "GET", path: path, fields: [HTTPField("Host", "a:1"), HTTPField("Origin", origin)]))
    }

    @Test func everyReferencedFileIsServedWithThePolicy() throws {
        var (names, seen) = ([""], Set<String>())
        while let name = names.popLast() {
            let file = try #require(response("/console/" + name))
            #expect(file.status == 200 && file.fields.value(of: "Content-Security-Policy") != nil, "\(name)")
            names += file.body.text.matches(of: #/(\w+\.(?:js|css))['"]/#).map { String($0.1) }.filter {
                seen.insert($0).inserted
            }
        }
        #expect(seen.contains("values.js"))
    }

    @Test func onlyReadsOfTheOwnOriginReachTheAPI() {
        #expect(response("/v3/kv/range", origin: "https://a:1") == nil)
        for origin in ["http://a:2", "http://a:1.example.com", "null"] {
            #expect(response("/v3/kv/range", origin: origin)?.status == 403)
        }
        #expect(response("/v3/kv/put") == .notFound)
    }
}
