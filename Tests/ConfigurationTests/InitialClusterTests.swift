import Node
import Testing

@testable import Configuration

@Suite struct InitialClusterTests {
    @Test func namesCanRepeatAndItemsCanBeEmpty() throws {
        let cluster = try InitialCluster(parsing: ",b=http://b:1,,a=http://a:2, a=http://a:1,a=HTTP://a:3,")
        #expect(cluster.members.map(\.name) == [" a", "a", "b"])
        #expect(cluster.urls(of: "a")?.map(\.text) == ["http://a:2", "http://a:3"])
        #expect(cluster.initialMembers[1].peerURLs == ["http://a:2", "http://a:3"], "in the format of etcd")
        #expect(cluster.urls(except: "a") == ["http://a:1", "http://b:1"])
        #expect(cluster.description == " a=http://a:1,a=http://a:2,a=http://a:3,b=http://b:1")
        #expect(!cluster.hasDuplicateURL)
        #expect(try InitialCluster(parsing: "a=http://a:1,b=http://a:1").hasDuplicateURL)
        #expect(try InitialCluster(parsing: "a=http://a:1,b=http://a:1#").hasDuplicateURL)
    }

    @Test func namesAreBytes() throws {
        let names = ["a\u{600}", "e\u{301}", "\u{e9}", "\u{301}"]
        let cluster = try InitialCluster(
            parsing: names.enumerated().map { "\($1)=http://a:\($0)" }.joined(separator: ","))
        #expect(names.map { cluster.urls(of: $0)?.map(\.port) } == [["0"], ["1"], ["2"], ["3"]])
        #expect(cluster.urls(except: "\u{e9}").count == 3)
    }
}
