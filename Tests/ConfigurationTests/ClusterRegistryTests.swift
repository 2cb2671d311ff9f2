import Apply
import EtcdMessages
import Node
import Primitives
import Testing

@testable import Configuration

/// Discovery of the members of a new cluster by keys in another etcd.
@Suite struct ClusterRegistryTests {
    /// A registry in memory. A test defines what happens while a member waits.
    private final class Keys {
        private(set) var records: [KeyValue] = []
        private var history: [KeyValue] = []
        private var revision: Int64 = 1
        private var compactedRevision: Int64 = 0
        /// Number of watches that have found no change.
        private(set) var waitCount = 0
        var failureCount = 0
        var pauses: [UInt64] = []
        var whileWaiting: (Keys) -> Void = { _ in }

        init(size: String?) {
            if let size { put("_config/size", size) }
        }

        func put(_ key: String, _ value: String) {
            write(Bytes(text: "/_etcd/registry/tok/\(key)"), Bytes(text: value))
        }

        func delete(_ key: String) {
            put(key, "")
            records.removeLast()
        }

        func compact() { compactedRevision = revision }

        func response(to request: BootstrapRequest) -> BootstrapResponse {
            switch request {
            case .read where failureCount > 0, .watch where failureCount > 0:
                failureCount -= 1
                return .failed("timeout")
            case .read(let prefix, _, let past?):
                let events = history.filter { $0.modRevision <= past && $0.key.starts(with: prefix) }
                let latest = Dictionary(events.map { ($0.key, $0) }) { _, later in later }
                return .records(latest.values.filter { !$0.value.isEmpty }, revision: revision)
            case .read(let key, let isPrefix, nil):
                let found = records.filter { isPrefix ? $0.key.starts(with: key) : $0.key == key }
                return .records(found, revision: revision)
            case .watch(let prefix, let startRevision):
                if startRevision < compactedRevision { return .compacted(revision: compactedRevision) }
                let changes = history.filter { $0.modRevision >= startRevision && $0.key.starts(with: prefix) }
                if changes.isEmpty {
                    waitCount += 1
                    whileWaiting(self)
                }
                return .changes(changes)
            case .write(let key, let value): write(key, value)
            case .pause(let nanoseconds): pauses.append(nanoseconds)
            case .get, .addresses, .services: return .failed("no other member runs")
            }
            return .done
        }

        private func write(_ key: Bytes, _ value: Bytes) {
            revision += 1
            var record = KeyValue()
            record.key = key
            record.value = value
            record.createRevision = records.first { $0.key == key }?.createRevision ?? revision
            record.modRevision = revision
            records.removeAll { $0.key == key }
            records.append(record)
            history.append(record)
        }
    }

    private func join(_ keys: Keys, _ id: UInt64 = 0xa, _ member: String = "a=http://a:1") -> Result<
        String, BootstrapError
    > {
        Result { () throws(BootstrapError) in
            var registry = ClusterRegistry(token: "tok", id: MemberID(id), description: member)
            var (response, log): (BootstrapResponse?, [BootstrapLogLine]) = (nil, [])
            while true {
                switch try registry.advance(response, log: &log) {
                case .request(let request): response = keys.response(to: request)
                case .complete(let cluster): return cluster.description
                }
            }
        }
    }

    @Test func theLastMemberDoesNotWait() throws {
        let keys = Keys(size: "2")
        keys.put("members/b", "b=http://b:1,b=http://b:2")
        #expect(join(keys) == .success("a=http://a:1,b=http://b:1,b=http://b:2"))
        #expect(keys.pauses.isEmpty && keys.waitCount == 0)
        #expect(keys.records.last?.key == Bytes(text: "/_etcd/registry/tok/members/a"))
    }

    @Test func theFirstMemberWaitsForTheOthers() {
        let keys = Keys(size: "3")
        keys.whileWaiting = { keys in
            if keys.waitCount == 2 { keys.put("members/b", "b=http://b:1") }
            if keys.waitCount == 3 { keys.put("members/nonsense", "no URL") }
            if keys.waitCount == 4 { keys.put("members/c", "c=http://c:1") }
        }
        #expect(join(keys) == .success("a=http://a:1,b=http://b:1,c=http://c:1"))
        #expect(keys.waitCount == 4)
    }

    /// A waiting etcd member ignores these changes, so both must found the same cluster.
    @Test(arguments: [
        ("_config/size", nil), ("_config/size", "1"), ("_config/size", "4"), ("members/a", nil), ("members/b", nil),
        ("members/a", "junk"), ("members/a", "x=http://a:1"), ("members/b", "b=http://b:2"),
    ])
    func aWaitingMemberKeepsWhatItHasRead(key: String, value: String?) {
        let keys = Keys(size: "3")
        keys.put("members/b", "b=http://b:1")
        keys.whileWaiting = { keys in
            switch keys.waitCount {
            case 1: if let value { keys.put(key, value) } else { keys.delete(key) }
            case 2: keys.failureCount = 1
            default: keys.put("members/c\(keys.waitCount)", "c\(keys.waitCount)=http://c:\(keys.waitCount)")
            }
        }
        #expect(join(keys) == .success("a=http://a:1,b=http://b:1,c3=http://c:3"))
    }

    @Test(arguments: [0, 5], [false, true]) func aWaitingMemberMissesNoRegistration(failureCount: Int, compacts: Bool) {
        let keys = Keys(size: "3")
        keys.whileWaiting = { keys in
            keys.put("other", "")
            keys.put("members/b", "b=http://b:1")
            if compacts { keys.compact() }
            keys.put("members/b", "b=http://b:2")
            keys.put("members/c", "c=http://c:1")
            keys.delete("members/c")
            keys.put("members/d", "d=http://d:1")
            keys.failureCount = failureCount
        }
        #expect(join(keys) == .success("a=http://a:1,b=http://b:1,c=http://c:1"))
        #expect(keys.pauses.map { $0 / 1_000_000_000 } == Array([2, 4, 8, 8, 8].prefix(failureCount)))
    }

    @Test func aWaitingMemberReadsAgainAfterACompaction() {
        let keys = Keys(size: "3")
        keys.whileWaiting = { keys in
            keys.delete("members/a")
            keys.put("members/m\(keys.waitCount)", "m\(keys.waitCount)=http://m:\(keys.waitCount)")
            if keys.waitCount == 1 { keys.compact() }
        }
        #expect(join(keys) == .success("a=http://a:1,m1=http://m:1,m2=http://m:2"))
        #expect(keys.pauses.isEmpty)
    }

    @Test func replacedRegistrationsCannotExhaustTheMemory() {
        let keys = Keys(size: "1000")
        keys.whileWaiting = { keys in
            keys.delete("members/x\(keys.waitCount - 1)")
            keys.put("members/x\(keys.waitCount)", String(repeating: "=", count: 1 << 20))
            // Without the limit, the test must end, too.
            if keys.waitCount > 20 { for number in 0..<1000 { keys.put("members/y\(number)", "=") } }
        }
        let error = BootstrapError("failed to join discovery cluster (discovery: registrations exceed 16 MiB)")
        #expect(join(keys) == .failure(error))
    }

    @Test(arguments: ["a", "b"]) func membersNeedDifferentNames(name: String) {
        let keys = Keys(size: "3")
        keys.put("members/b", "b=http://b:1")
        keys.put("members/c", "\(name)=http://c:1")
        let error = BootstrapError("failed to join discovery cluster (discovery: members have the same name)")
        #expect(join(keys) == .failure(error))
    }

    /// Two members register for a cluster of one member. Only the first registration counts.
    @Test func onlyTheFirstRegistrationsCount() {
        let keys = Keys(size: "1")
        keys.put("members/b", "b=http://b:1")
        #expect(
            join(keys) == .failure(BootstrapError("failed to join discovery cluster (discovery: cluster is full)")))
        #expect(keys.records.count == 2, "it did not register")
        #expect(join(keys, 0xb, "b=http://b:1") == .success("b=http://b:1"), "a registered member can join again")
        keys.put("members/a", "a=http://a:1")
        #expect(
            join(keys) == .failure(BootstrapError("failed to join discovery cluster (discovery: cluster is full)")))
        #expect(join(keys, 0xb, "b=http://b:1") == .success("b=http://b:1"))
    }

    @Test(arguments: [
        (nil, "discovery: size key not found"), ("x", "discovery: size key is bad"),
        ("0", "discovery: size key is bad"), ("-1", "discovery: size key is bad"),
    ])
    func invalidSizes(size: String?, text: String) {
        #expect(join(Keys(size: size)) == .failure(BootstrapError("failed to join discovery cluster (\(text))")))
    }

    @Test(arguments: ["nonsense", "http://[fe80::1%eth0]:2380", "http://a^b:2380"]) func invalidURLs(url: String) {
        let keys = Keys(size: "2")
        keys.put("members/b", "b=\(url)")
        #expect(
            join(keys) == .failure(BootstrapError("failed to join discovery cluster (discovery: invalid peer URL)")))
    }

    @Test func failedRequestsAreRetriedWithIncreasingDelays() {
        let keys = Keys(size: "1")
        keys.failureCount = 10
        #expect(join(keys) == .success("a=http://a:1"))
        #expect(keys.pauses.map { $0 / 1_000_000_000 } == [2, 4, 8, 16, 32, 64, 128, 256, 256, 256])
    }

    @Test func theTokenIsAlsoTheClusterToken() throws {
        let keys = Keys(size: "2")
        keys.put("members/b", "b=http://b:1")
        var node = NodeSettings(dataDirectory: "/data")
        node.name = "a"
        let urls = [try ServerURL("http://a:1")]
        var bootstrap = Bootstrap(source: .registry(token: "tok"), isExisting: false, peerURLs: urls, node: node)
        node = try bootstrap.run(keys.response)
        #expect(node.clusterToken == "tok")
        #expect(
            node.clusterStart
                == .newCluster([
                    InitialMember(name: "a", peerURLs: ["http://a:1"]),
                    InitialMember(name: "b", peerURLs: ["http://b:1"]),
                ]))
        // The key contains the future ID of the member.
        let id = MemberID(peerURLs: [Bytes(text: "http://a:1")], clusterToken: Bytes(text: "tok"), unixSeconds: nil)
        #expect(keys.records.contains { $0.key == Bytes(text: "/_etcd/registry/tok/members/\(id)") })
    }
}
