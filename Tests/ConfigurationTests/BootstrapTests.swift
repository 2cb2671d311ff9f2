import Apply
import Configuration
import HTTPMessages
import Node
import Primitives
import Replica
import Testing

/// Bootstrap of a member without data, and its errors in etcd's words.
@Suite struct BootstrapTests {
    private typealias ServiceRecord = (host: String, port: UInt16)

    /// A fake cluster with responses that a test defines.
    private struct FakeCluster {
        var members: (id: ClusterID, members: [ClusterMember])?
        /// Cluster versions by URL.
        var versions: [String: String] = [:]
        var isDowngradeEnabled = false
        /// The URL of a member that has missed the starts of the others.
        var outdatedURL: String?
        /// The number of members that a joining member already knows, by its URL.
        var knownCounts: [String: Int] = [:]

        func response(_ url: String, _ path: String) -> BootstrapResponse {
            guard case (let id, var members)? = members else { return .failed("connection refused") }
            members = Array(members.prefix(knownCounts[url] ?? .max))
            if url == outdatedURL { for index in members.indices { members[index].clientURLs = [] } }
            let body =
                switch path {
                case "/members": PeerReports.members(members)
                case "/version": Bytes(text: #"{"etcdserver":"3.6.0","etcdcluster":"\#(versions[url] ?? "")"}"#)
                default: Bytes(text: "\(isDowngradeEnabled)")
                }
            return .http(HTTPResponse(200, fields: [HTTPField(PeerHeader.clusterID, "\(id)")], body: body))
        }
    }

    /// The settings of a member that bootstraps.
    private struct Member {
        var name: String
        var urls: String
        var source = Bootstrap.Source.onlyThisMember
        var isExisting = false
        var etcdVersion: EtcdVersion?
    }

    private func prepared(
        _ member: Member, _ running: FakeCluster = FakeCluster(),
        services: [String: [ServiceRecord]] = [:], addresses: [String: String] = [:]
    ) throws -> NodeSettings {
        var node = NodeSettings(dataDirectory: "/data")
        node.name = member.name
        node.clusterToken = "tok"
        node.etcdVersion = member.etcdVersion
        var bootstrap = Bootstrap(
            source: member.source, isExisting: member.isExisting, peerURLs: try ServerURL.list(member.urls), node: node)
        return try bootstrap.run { request in
            switch request {
            case .get(let url, let path, _): running.response(url, path)
            case .addresses(let host, _) where host.hasPrefix("10."): .names([host])
            case .addresses(let host, _):
                addresses[host].map { .names([$0]) } ?? .failed("lookup \(host): no such host")
            case .services(let name): services[name].map { .services($0) } ?? .failed("lookup \(name): no such host")
            case .read, .watch, .write, .pause: .failed("there is no registry")
            }
        }
    }

    /// Returns the error of a bootstrap, or nil if it succeeds.
    private func failure(
        _ member: Member, _ running: FakeCluster = FakeCluster(),
        services: [String: [ServiceRecord]] = [:], addresses: [String: String] = [:]
    ) -> String? {
        do {
            _ = try prepared(member, running, services: services, addresses: addresses)
            return nil
        } catch {
            return "\(error)"
        }
    }

    private func member(
        _ cluster: String, name: String = "a", urls: String = "http://10.0.0.1:2380", isExisting: Bool = false
    ) -> Member {
        var member = Member(name: name, urls: urls)
        member.source = .members(cluster)
        member.isExisting = isExisting
        return member
    }

    private static let three = "a=http://10.0.0.1:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380"

    // MARK: New cluster

    @Test(arguments: ["[127.0.0.1]", "[localhost]", "${POD}.etcd", "a%41", "[::1%lo]", "a|b"])
    func aNewClusterHasOnlyURLsThatEtcdCanRead(host: String) {
        let founder = Member(name: "a", urls: "http://a:1", source: .members("a=http://a:1,b=http://\(host):1"))
        #expect(throws: BootstrapError("error setting up initial cluster: parse \"http://\(host):1\": invalid URL")) {
            try prepared(founder)
        }
    }

    @Test func allMembersComputeTheSameCluster() throws {
        for (name, host) in [("a", 1), ("b", 2), ("c", 3)] {
            let node = try prepared(member(Self.three, name: name, urls: "http://10.0.0.\(host):2380"))
            #expect(
                node.clusterStart
                    == .newCluster([
                        InitialMember(name: "a", peerURLs: ["http://10.0.0.1:2380"]),
                        InitialMember(name: "b", peerURLs: ["http://10.0.0.2:2380"]),
                        InitialMember(name: "c", peerURLs: ["http://10.0.0.3:2380"]),
                    ]))
            #expect(node.clusterToken == "tok" && node.clusterVersion == nil)
        }
    }

    @Test(arguments: [
        ("a", "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: "),
        ("a=ftp://x:1", "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: ftp://x:1"),
        ("", "couldn't find local name \"a\" in the initial cluster configuration"),
        ("b=http://10.0.0.2:2380", "couldn't find local name \"a\" in the initial cluster configuration"),
        (
            "a=http://10.0.0.9:2380",
            "--initial-cluster has a=http://10.0.0.9:2380 but missing from --initial-advertise-peer-urls="
                + "http://10.0.0.1:2380 (resolved urls: [\"http://10.0.0.1:2380\"] != [\"http://10.0.0.9:2380\"])"
        ),
        (
            "a=http://10.0.0.1:2380,a=http://10.0.0.9:2380",
            "--initial-cluster has a=http://10.0.0.9:2380 but missing from --initial-advertise-peer-urls="
                + "http://10.0.0.1:2380 "
                + "(len([\"http://10.0.0.1:2380\"]) != len([\"http://10.0.0.1:2380\" \"http://10.0.0.9:2380\"]))"
        ),
        (
            "a=http://nest.test:2380",
            "--initial-cluster has a=http://nest.test:2380 but missing from --initial-advertise-peer-urls="
                + "http://10.0.0.1:2380 (lookup nest.test: no such host)"
        ),
        (
            "a=http://10.0.0.1:2380,b=http://10.0.0.1:2380",
            "initial cluster a=http://10.0.0.1:2380,b=http://10.0.0.1:2380 has duplicate url"
        ),
    ])
    func invalidLists(cluster: String, text: String) {
        #expect(failure(member(cluster)) == text)
    }

    @Test func advertisedURLsMustBeInTheList() {
        #expect(
            failure(member("a=http://10.0.0.1:2380", urls: "http://10.0.0.1:2380,http://10.0.0.9:2380"))
                == "--initial-advertise-peer-urls has http://10.0.0.9:2380 but missing from "
                + "--initial-cluster=a=http://10.0.0.1:2380,a=http://10.0.0.9:2380")
    }

    @Test func hostNamesAreEquivalentToTheirAddresses() throws {
        let node = try prepared(member("a=http://nest.test:2380"), addresses: ["nest.test": "10.0.0.1"])
        // The IDs are computed from the URLs in the list, which are the same for all members.
        #expect(node.clusterStart == .newCluster([InitialMember(name: "a", peerURLs: ["http://nest.test:2380"])]))
    }

    @Test func aMemberOfAnExistingClusterCannotCreateANewOne() throws {
        let id = MemberID(0x9852_1e8c_6c48_c6da)
        func cluster(_ clientURLs: [String]) -> FakeCluster {
            let own = ClusterMember(
                id: id, peerURLs: [Bytes(text: "http://10.0.0.1:2380")], clientURLs: clientURLs.map { Bytes(text: $0) })
            return FakeCluster(members: (ClusterID(7), [own]))
        }
        #expect(
            failure(member(Self.three), cluster(["http://x:1"]))
                == "member 98521e8c6c48c6da has already been bootstrapped")
        #expect(failure(member(Self.three), cluster([])) == nil)
    }

    // MARK: Running cluster

    /// Returns a running cluster of three members. This member is `a`, and has not published its name yet.
    private func running(
        names: [String] = ["", "b", "c"], version: String = "3.6.0", count: Int = 3, isDowngradeEnabled: Bool = false
    ) -> FakeCluster {
        var members: [ClusterMember] = []
        for number in 1...count {
            let url = Bytes(text: "http://10.0.0.\(number):2380")
            let name = Bytes(text: number <= 3 ? names[number - 1] : "x")
            members.append(
                ClusterMember(id: MemberID(UInt64(number)), name: name, peerURLs: [url], isLearner: number == 1))
        }
        return FakeCluster(
            members: (ClusterID(0xc1), members),
            versions: ["http://10.0.0.2:2380": version, "http://10.0.0.3:2380": version],
            isDowngradeEnabled: isDowngradeEnabled)
    }

    /// Founders have names before their first start.
    @Test(arguments: [nil, "http://10.0.0.2:2380", "http://10.0.0.3:2380"])
    func aFounderCanJoinUntilAnyMemberKnowsThatItHasServed(outdatedURL: String?) {
        let existing = member(Self.three, isExisting: true)
        var cluster = running(names: ["a", "b", "c"])
        cluster.outdatedURL = outdatedURL
        #expect(failure(existing, cluster) == nil)
        cluster.members?.members[0].clientURLs = [Bytes(text: "http://10.0.0.1:2379")]
        #expect(failure(existing, cluster)?.hasPrefix("member 1 has already been started in this cluster") == true)
    }

    @Test func aJoiningMemberUsesTheIDsOfTheCluster() throws {
        let node = try prepared(member(Self.three, isExisting: true), running())
        guard case .join(let id, let members) = node.clusterStart else {
            Issue.record("unexpected start: \(node.clusterStart)")
            return
        }
        #expect(id == ClusterID(0xc1))
        #expect(members.map(\.id) == [MemberID(1), MemberID(2), MemberID(3)])
        #expect(members.map(\.name.text) == ["a", "b", "c"] && members.map(\.isLearner) == [true, false, false])
        #expect(node.clusterVersion == EtcdVersion(major: 3, minor: 6))
    }

    @Test(arguments: 0...2) func anotherJoiningMemberDoesNotPreventAJoin(knownCount: Int) {
        var cluster = running()
        cluster.knownCounts["http://10.0.0.2:2380"] = knownCount
        #expect(failure(member(Self.three, isExisting: true), cluster) == nil)
    }

    @Test func aMemberDoesNotJoinMoreLearnersThanItPermits() {
        var cluster = running()
        cluster.members?.members[1].isLearner = true
        let text = failure(member(Self.three, isExisting: true), cluster)
        #expect(text?.hasPrefix("membership: too many learner members in cluster") == true)
    }

    @Test func clustersThatRejectTheMember() {
        let existing = member(Self.three, isExisting: true)
        #expect(
            failure(existing)
                == "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs"
        )
        #expect(
            failure(existing, FakeCluster(members: (ClusterID(7), [])))
                == "cannot fetch cluster info from peer urls: failed to get raft cluster member(s) from the given URLs")
        #expect(failure(existing, running(count: 4))?.hasSuffix(": member count is unequal") == true)
        let unknown = "a=http://10.0.0.9:2380,b=http://10.0.0.2:2380,c=http://10.0.0.3:2380"
        let text = failure(member(unknown, isExisting: true), running())
        #expect(
            text?.hasPrefix(
                "error validating peerURLs {ClusterID:c1 Members:[&{ID:1 RaftAttributes:{PeerURLs:[http://10.0.0.1:2380] "
                    + "IsLearner:true} Attributes:{Name: ClientURLs:[]}} &{ID:2 ") == true)
        #expect(
            text?.contains(
                "PeerURLs: no match found for existing member (1, [http://10.0.0.1:2380]), last resolver error")
                == true)
        #expect(
            failure(member("b=http://10.0.0.2:2380", isExisting: true), running())
                == "couldn't find local name \"a\" in the initial cluster configuration")
    }

    @Test(
        arguments: [
            ("3.5.0", nil, nil), ("3.7.0", nil, nil), ("3.8.0", nil, "of version 3.8.0"),
            ("3.7.0", .presented, "of version 3.7.0"), ("3.7.0", .presented37, nil),
            ("not_decided", nil, ""), ("", nil, ""),
        ] as [(String, EtcdVersion?, String?)])
    func supportedClusterVersions(version: String, own: EtcdVersion?, text: String?) {
        var member = member(Self.three, isExisting: true)
        member.etcdVersion = own
        let failure = failure(member, running(version: version))
        guard let text else {
            #expect(failure == nil)
            return
        }
        #expect(failure?.hasPrefix("incompatible with current running cluster") == true)
        #expect(failure?.contains(text) == true)
    }

    @Test func invalidIDsAndOtherSpellingsOfTheNameAreRejected() {
        for id in [MemberID.none, MemberID(2)] {
            var cluster = running()
            cluster.members?.members[0].id = id
            #expect(
                failure(member(Self.three, isExisting: true), cluster)?.hasPrefix("cannot fetch cluster info") == true)
        }
        let composed = member("e\u{301}" + Self.three.dropFirst(), name: "\u{e9}", isExisting: true)
        #expect(failure(composed, running())?.hasPrefix("couldn't find local name") == true)
    }

    @Test func duringADowngradeOnlyMembersOfTheOlderVersionCanJoin() {
        var member = member(Self.three, isExisting: true)
        #expect(failure(member, running(isDowngradeEnabled: true))?.contains("being downgraded") == true)
        member.etcdVersion = .presented
        #expect(failure(member, running(version: "3.7.0", isDowngradeEnabled: true)) == nil)
    }

    // MARK: DNS

    private func member(domain: String, suffix: String = "", urls: String = "http://10.0.0.1:2380") -> Member {
        var member = Member(name: "a", urls: urls)
        member.source = .services(domain: domain, suffix: suffix)
        return member
    }

    private func records(_ hosts: [String], port: UInt16 = 2380) -> [ServiceRecord] {
        hosts.map { ($0, port) }
    }

    private static let addresses = ["a.test": "10.0.0.1", "b.test": "10.0.0.2", "10.0.0.1": "10.0.0.1"]

    @Test func dnsRecordsDefineTheCluster() throws {
        let node = try prepared(
            member(domain: "x.test"),
            services: ["_etcd-server._tcp.x.test": records(["a.test", "b.test"])], addresses: Self.addresses)
        #expect(
            node.clusterStart
                == .newCluster([
                    InitialMember(name: "0", peerURLs: ["http://b.test:2380"]),
                    InitialMember(name: "a", peerURLs: ["http://a.test:2380"]),
                ]))
        let named = try prepared(
            member(domain: "x.test", suffix: "blue", urls: "http://a.test:2380"),
            services: ["_etcd-server-blue._tcp.x.test": records(["a.test"])], addresses: Self.addresses)
        #expect(named.clusterStart == .newCluster([InitialMember(name: "a", peerURLs: ["http://a.test:2380"])]))
    }

    @Test func aPortWithLeadingZerosMatchesItsDNSRecord() throws {
        let node = try prepared(
            member(domain: "x.test", urls: "http://a.test:02380"),
            services: ["_etcd-server._tcp.x.test": records(["a.test"])], addresses: Self.addresses)
        #expect(node.clusterStart == .newCluster([InitialMember(name: "a", peerURLs: ["http://a.test:2380"])]))
    }

    @Test func eachRequestIsSentAndEachLineIsLoggedOnce() throws {
        var node = NodeSettings(dataDirectory: "/data")
        node.name = "a"
        var bootstrap = Bootstrap(
            source: .members(Self.three), isExisting: true, peerURLs: [try ServerURL("http://10.0.0.1:2380")],
            node: node)
        var requests: [BootstrapRequest] = []
        #expect(throws: BootstrapError.self) {
            try bootstrap.run { request in
                requests.append(request)
                return .failed("connection refused")
            }
        }
        #expect(requests.count == 2)
        #expect(
            bootstrap.takeLogLines().map { $0.fields["address"] } == ["10.0.0.2:2380/members", "10.0.0.3:2380/members"])
    }

    @Test func invalidDNSRecords() {
        let member = member(domain: "x.test")
        #expect(
            failure(member, addresses: Self.addresses)
                == "error setting up initial cluster: error querying DNS SRV records for _etcd-server-ssl "
                + "lookup _etcd-server-ssl._tcp.x.test: no such host; error querying DNS SRV records for _etcd-server "
                + "lookup _etcd-server._tcp.x.test: no such host")
        #expect(
            failure(
                member, services: ["_etcd-server._tcp.x.test": records(["b.test", "gone.test"])],
                addresses: Self.addresses)
                == "error setting up initial cluster: cannot find local etcd member \"a\" in SRV records")
        #expect(
            failure(
                member, services: ["_etcd-server-ssl._tcp.x.test": records(["a.test"])], addresses: Self.addresses)?
                .contains("has scheme mismatch with expected peer http://10.0.0.1:2380") == true)
    }
}

extension Bootstrap {
    /// Executes all steps, with responses from a function.
    mutating func run(_ respond: (BootstrapRequest) -> BootstrapResponse) throws(BootstrapError) -> NodeSettings {
        var response: BootstrapResponse?
        while true {
            switch advance(response) {
            case .request(let request): response = respond(request)
            case .finished(let result): return try result.get()
            }
        }
    }
}
