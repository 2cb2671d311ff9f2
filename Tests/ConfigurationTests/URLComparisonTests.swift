import Configuration
import Platform
import Testing

@Suite struct URLComparisonTests {
    /// etcd 3.6.14 regards the first five pairs as equal, the pairs with a name depending on the routes of the machine.
    @Test(arguments: [
        ("[2001:DB8:0:0::5]:1", "[2001:db8::5]:1", true), ("[::ffff:10.0.0.5]:1", "10.0.0.5:01", true),
        ("both:1", "10.0.0.5:1", true), ("both:1", "[2001:db8:0::5]:1", true), ("both:01", "both:1", true),
        ("both:1", "10.0.0.6:1", false), ("both:1", "10.0.0.5:2", false), ("localhost:1", "127.0.0.1:1", false),
    ])
    func equivalentURLs(left: String, right: String, isEqual: Bool) throws {
        let resolver = PatientResolver()
        let comparison = URLComparison { host in
            host == "both" ? ["2001:db8::5", "10.0.0.5", "10.0.0.6"] : (try? resolver.addresses(of: host)) ?? []
        }
        let difference = try comparison.difference([ServerURL("http://" + left)], [ServerURL("http://" + right)])
        #expect((difference == nil) == isEqual)
    }

    /// The cluster lists the URL that etcd has written, and the flags have the original one.
    @Test func theEscapesOfASocketDoNotMatter() throws {
        let comparison = URLComparison { _ in [] }
        #expect(try comparison.difference([ServerURL("unix:///a%20b")], [ServerURL("unix:///a b")]) == nil)
    }
}
