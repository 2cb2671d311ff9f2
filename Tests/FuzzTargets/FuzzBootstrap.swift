import Apply
import Configuration
import EtcdMessages
import HTTPMessages
import Node
import Primitives
import RaftStorage
import Replica
import SimulatedPlatform

/// Bootstraps a member with damaged flags and damaged responses of members, name servers and a registry. The resulting
/// settings then open an empty data directory.
func fuzzBootstrap(_ choices: Choices, _ traffic: Traffic) {
    let network = BootstrapNetwork(choices, traffic)
    guard let own = try? ServerURL(network.members[0].url) else { return }
    var settings = NodeSettings(dataDirectory: "/data")
    settings.name = network.members[0].name
    let source: Bootstrap.Source = choices.pick([
        .members(network.members.map(network.description).joined(separator: ",")), .registry(token: "token"),
        .services(domain: "example", suffix: ""), .onlyThisMember,
    ])
    var bootstrap = Bootstrap(source: source, isExisting: choices.oneIn(2), peerURLs: [own], node: settings)
    var response: BootstrapResponse?
    var requestCount = 0
    while true {
        switch bootstrap.advance(response) {
        // A registry may never list enough members.
        case .request(.pause) where choices.isEmpty, .request(.watch) where choices.isEmpty, .finished(.failure): return
        case .request(let request): response = network.response(to: request)
        case .finished(.success(let result)): return start(result)
        }
        requestCount += 1
        precondition(requestCount < 10_000, "a bootstrap ends")
    }
}

private func start(_ settings: NodeSettings) {
    let members: [ClusterMember] =
        switch settings.clusterStart {
        case .join(_, let members): members
        case .newCluster(let members): ClusterBootstrap(members: members, clusterToken: settings.clusterToken).members
        }
    precondition(Set(members.map(\.id)).subtracting([.none]).count == members.count, "each member has its own ID")
    precondition(members.count { $0.name == Bytes(text: settings.name) } == 1, "the cluster contains this member")
    guard
        let opened = try? Node.open(
            disk: SimulatedDisk(), settings: settings, monotonicNanoseconds: 0, unixNanoseconds: 0)
    else { preconditionFailure("the settings of a bootstrap open an empty directory") }
    opened.node.close()
    opened.writer.close()
}

/// The other members, the name servers and the registry.
private struct BootstrapNetwork {
    typealias Entry = (name: String, url: String)

    /// Swift regards the two spellings of the accented letter as equal.
    private static let names = ["a", "b", "c", "\u{e9}", "e\u{301}", "", "0", "\u{301}"]
    private static let urls = [
        "http://10.0.0.1:2380", "http://10.0.0.2:2380", "https://10.0.0.3:2380", "http://a:2380", "http://[::1]:2380",
        "http://10.0.0.1:2380#", "HTTP://10.0.0.1:2380", "http://10.0.0.1:02380", "unix://a:1", "unix:///a",
    ]
    private static let hosts = ["10.0.0.1", "10.0.0.2", "::1", "a"]

    private let choices: Choices
    private let traffic: Traffic
    /// The intended cluster. This member is the first.
    let members: [Entry]

    init(_ choices: Choices, _ traffic: Traffic) {
        self.choices = choices
        self.traffic = traffic
        members = (0...choices.below(4)).map { index in
            let name = choices.oneIn(4) ? choices.pick(Self.names) : Self.names[index]
            return (name, choices.oneIn(4) ? choices.pick(Self.urls) : Self.urls[index])
        }
    }

    func description(of member: Entry) -> String { damaged("\(member.name)=\(member.url)").text }

    func response(to request: BootstrapRequest) -> BootstrapResponse {
        if choices.oneIn(12) { return .failed("connection refused") }
        switch request {
        case .get(_, let path, _):
            let field = HTTPField(PeerHeader.clusterID, String(choices.number(), radix: 16))
            return .http(HTTPResponse(choices.oneIn(16) ? 404 : 200, fields: [field], body: body(of: path)))
        case .addresses(let host, _):
            return .names(choices.oneIn(3) ? (0..<choices.below(3)).map { _ in choices.pick(Self.hosts) } : [host])
        case .services:
            return .services(members.indices.map { (damaged(Self.hosts[$0]).text, choices.pick([2380, 2380, 0])) })
        case .read(_, isPrefix: false, _):
            let records = choices.oneIn(16) ? [] : [record(damaged("\(choices.oneIn(4) ? choices.number() : 2)"))]
            return .records(records, revision: 1)
        case .read(_, isPrefix: true, _):
            let records = registrations()
            return .records(records, revision: records[0].modRevision)
        case .watch where choices.oneIn(4): return .compacted(revision: Int64(truncatingIfNeeded: choices.number()))
        case .watch: return .changes(choices.oneIn(4) ? [] : registrations())
        case .write, .pause: return .done
        }
    }

    private func body(of path: String) -> Bytes {
        switch path {
        case "/members":
            let known = members.enumerated().map { index, member in
                ClusterMember(
                    id: MemberID(choices.oneIn(8) ? choices.number() : UInt64(index + 1)),
                    name: choices.oneIn(4) ? Bytes(text: member.name) : [], peerURLs: [damaged(member.url)],
                    isLearner: choices.oneIn(4))
            }
            return damaged(PeerReports.members(known).text)
        case "/version":
            let minor = choices.pick([6, 5, 7, choices.number()])
            return damaged(#"{"etcdserver":"3.6.0","etcdcluster":"3.\#(minor).0"}"#)
        default: return damaged("\(choices.oneIn(4))")
        }
    }

    private func registrations() -> [KeyValue] { members.map { record(Bytes(text: description(of: $0))) } }

    private func record(_ value: Bytes) -> KeyValue {
        var record = KeyValue()
        record.key = Bytes(text: "/_etcd/registry/token/members/\(choices.oneIn(2) ? ownID : .none)")
        record.value = value
        record.createRevision = Int64(truncatingIfNeeded: choices.number())
        record.modRevision = record.createRevision
        return record
    }

    private var ownID: MemberID {
        MemberID(peerURLs: [Bytes(text: members[0].url)], clusterToken: Bytes(text: "token"), unixSeconds: nil)
    }

    private func damaged(_ text: String) -> Bytes {
        let bytes = choices.damaged(Bytes(text: text))
        traffic.byteCount += bytes.count
        return bytes
    }
}
