import HTTPMessages
import Testing

@Suite struct HTTPRequestTests {
    private func path(_ target: String) -> String? { HTTPRequest(method: "GET", target: target)?.path }

    @Test func targetsArePathsOrURLs() {
        #expect(path("/version") == "/version")
        #expect(path("/version?x=/health") == "/version")
        #expect(path("/%76ersion") == "/version")
        #expect(path("/a%2Fb+c") == "/a/b+c")
        #expect(path("http://b:2379/version") == "/version")
        #expect(path("HTTPS://b/version?x") == "/version")
        #expect(path("http://b") == "/")
        #expect(path("http://b?x=1") == "/")
        #expect(path("//version") == "//version")
        for bad in ["", "version", "*", "b:80", "/%", "/%7", "/%zz", "/%7g", "?x", "ftp://b/version"] {
            #expect(path(bad) == nil, "\(bad)")
        }
    }

    @Test(arguments: [
        ("/", nil), ("/a/", nil), ("/.../..a/.b", nil), ("/a?//", nil), ("//a", "/a"), ("/a//", "/a/"), ("/a/.", "/a"),
        ("/a/b/../c/./?x", "/a/c/?x"), ("/../..", "/"), ("/a/..?", "/"), ("/%41//[", "/%2541/%5B"),
        ("http://b//a", "/a"),
    ])
    func pathsAreCleanedLikeInGo(target: String, expected: String?) throws {
        #expect(try #require(HTTPRequest(method: "GET", target: target)).canonicalTarget == expected)
    }

    @Test(arguments: ["http://b:1", "http://b:1/a@c", "http://b:1?a@c", "http://user@b:1/", "http://a:p@c@b:1/"])
    func theHostOfAURLExcludesItsUser(target: String) throws {
        #expect(try #require(HTTPRequest(method: "GET", target: target)).targetHost == "b:1")
    }

    @Test func invalidUTF8IsReplaced() {
        #expect(path("/%ff%00version") == "/\u{fffd}\0version")
    }

    @Test func fieldNamesAreNotCaseSensitive() {
        let fields = [HTTPField("X-Raft-To", "1"), HTTPField("x-raft-to", "2"), HTTPField("X-Raft_To", "3")]
        let request = HTTPRequest(method: "GET", path: "/", fields: fields)
        #expect(request.values(of: "X-RAFT-TO") == ["1", "2"])
        #expect(request.value(of: "x-Raft-To") == "1")
        #expect(request.value(of: "X-Raft") == "" && fields.value(of: "X-Raft") == nil)
    }

    @Test func queriesAreParsedLikeInGo() {
        let query = HTTPQuery(ArraySlice("exclude=A&x&exclude=b%20c+d&=y&%zz=1&v=%q&a;b=2&k=1=2&&e=".utf8))
        #expect(query.values(of: "exclude") == ["A", "b c d"])
        #expect(query.contains("x") && query.values(of: "x") == [""])
        #expect(query.values(of: "") == ["y"])
        #expect(!query.contains("v"))
        #expect(!query.contains("a;b") && !query.contains("%zz") && !query.contains("zz"))
        #expect(query.values(of: "k") == ["1=2"])
        #expect(query.values(of: "e") == [""])
        #expect(!HTTPQuery([]).contains(""))
        #expect(HTTPQuery(ArraySlice(String(repeating: "a&", count: 1000).utf8)).values(of: "a").count == 64)
    }
}
