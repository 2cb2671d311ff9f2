import HTTPMessages
import Primitives
import Testing

@Suite struct HTTPRouteTableTests {
    private let table = HTTPRouteTable<Int>([
        .init("/a", 1), .init("/a/b", 2, .only("POST")), .init("/c/", 3, .any), .init("/d", 4, .onlyUnreported("POST")),
    ])

    /// Returns the number of the route, or the status and the first header field of the response.
    private func match(_ path: String, _ method: String = "GET") -> String {
        switch table.match(HTTPRequest(method: method, path: path)) {
        case .route(let number): "\(number)"
        case .response(let response): "\(response.status) \(response.fields[0].name): \(response.fields[0].value)"
        }
    }

    @Test func pathsMustBeEqualOrBelowASubtree() {
        #expect(match("/a") == "1" && match("/a/b", "POST") == "2" && match("/c/") == "3" && match("/c/d/e") == "3")
        for path in ["", "/", "/a/", "/A", "//a", "/a/b/c", "/cd", "/e"] {
            #expect(match(path).hasPrefix("404"), "\(path)")
        }
    }

    @Test(arguments: [(2047, 307), (2048, 414)]) func redirectionsAreShort(length: Int, status: Int) throws {
        let request = try #require(HTTPRequest(method: "POST", target: "//" + String(repeating: "a", count: length)))
        let result = if case .response(let response) = table.match(request) { response.status } else { 200 }
        #expect(result == status)
    }

    @Test func aSubtreeWithoutSlashIsRedirected() {
        #expect(match("/c") == "307 Location: /c/")
        guard case .response(let get) = table.match(HTTPRequest(method: "GET", path: "/c")),
            case .response(let post) = table.match(HTTPRequest(method: "POST", path: "/c"))
        else { return #expect(Bool(false)) }
        #expect(get.body.text == "<a href=\"/c/\">Temporary Redirect</a>.\n\n" && post.body.isEmpty)
    }

    @Test(arguments: [
        ("//a", "/a"), ("/x/../a?q=%20&r", "/a?q=%20&r"), ("/./a/", "/a/"), ("/..", "/"), ("/a/.?", "/a"),
        ("//other.example/a", "/other.example/a"), ("//\\a%20", "/%5Ca%2520"),
    ])
    func aPathIsRedirectedToItsCanonicalForm(target: String, location: String) throws {
        guard case .response(let response) = table.match(try #require(HTTPRequest(method: "GET", target: target)))
        else {
            return #expect(Bool(false))
        }
        #expect(response.status == 307 && response.fields.value(of: "Location") == location)
    }

    @Test func otherMethodsAreRejected() {
        #expect(match("/a", "HEAD") == "405 Allow: GET" && match("/a/b") == "405 Allow: POST")
        #expect(match("/d") == "405 Content-Type: text/plain; charset=utf-8" && match("/d", "POST") == "4")
        #expect(match("/c/", "PUT") == "3")
    }
}
