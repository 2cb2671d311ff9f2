internal import Apply
internal import Configuration
internal import Environment
internal import EtcdMessages
internal import HTTPMessages
internal import Node
internal import Primitives
internal import Raft
internal import Replica

/// Processes without data, which run `Bootstrap` before they open their disks. The rules:
///
/// * The founders of a cluster agree on its members, and a member that joins takes the ID that the cluster gave it.
/// * A member that has lost its data is rejected by every member that knows of its earlier start. It contacts
///   all other members.
extension ClusterSimulation {
    /// A process that runs `Bootstrap`.
    final class Starter {
        var bootstrap: Bootstrap
        /// The machine that starts afterwards; nil for a second process with the flags of a member.
        let host: SimulatedHost?
        /// The member whose data that second process lacks, and whether a member that knows its start has responded.
        var lost: (id: MemberID, isKnown: Bool)?
        /// The URLs to which it has sent requests.
        var contacted = Set<String>()
        /// Whether it has watched the registry. The last founder's key may have been deleted since.
        var hasWatched = false
        /// The time of the next step, and the response that arrives then.
        var time: UInt64
        var response: BootstrapResponse?
        /// The number of the request that a member is handling. Its timeout is at `time`.
        var requestNumber: UInt64?

        init(_ bootstrap: Bootstrap, host: SimulatedHost?, time: UInt64) {
            self.bootstrap = bootstrap
            self.host = host
            self.time = time
        }
    }

    /// Begins the bootstrap of a machine that has no data, unless it is in progress.
    func beginBootstrap(_ host: SimulatedHost) {
        host.restartTime = nil
        guard !starters.contains(where: { $0.host === host }) else { return }
        guard let id = host.addedID else {
            return starters.append(Starter(bootstrap(host, founders(host), isExisting: false), host: host, time: now))
        }
        // The operator takes the flags from a current list of members.
        guard let cluster = newestMember?.node.applier.cluster, cluster.member(id) != nil else {
            host.isRemoved = isRemoved(id)
            if !host.isRemoved { host.restartTime = now + 1_000_000_000 }
            return
        }
        starters.append(Starter(bootstrap(host, list(cluster, own: id, host), isExisting: true), host: host, time: now))
    }

    /// Starts a second process with the flags of a member and an empty disk.
    func startWithLostData() {
        guard let index = randomHost, case let host = hosts[index], let cluster = host.member?.node.applier.cluster,
            cluster.member(host.id) != nil
        else { return }
        // A founder's flags normally stay as they were.
        let isExisting = host.addedID != nil || chance.below(2) == 0
        let source = isExisting ? list(cluster, own: host.id, host) : founders(host)
        let starter = Starter(bootstrap(host, source, isExisting: isExisting), host: nil, time: now)
        starter.lost = (host.id, false)
        starters.append(starter)
    }

    private func founders(_ host: SimulatedHost) -> Bootstrap.Source {
        if settings.usesRegistry > 0 { return .registry(token: nodeSettings(of: host).clusterToken) }
        return .members(initialMembers.map { "\($0.name)=\($0.peerURLs[0])" }.joined(separator: ","))
    }

    private func list(_ cluster: Cluster, own id: MemberID, _ host: SimulatedHost) -> Bootstrap.Source {
        .members(
            cluster.members.map { "\($0.id == id ? host.name : "\($0.id)")=\($0.peerURLs[0].text)" }.joined(
                separator: ","))
    }

    private func bootstrap(_ host: SimulatedHost, _ source: Bootstrap.Source, isExisting: Bool) -> Bootstrap {
        guard let url = try? ServerURL(host.peerURL.text) else { unreachable("a machine has a valid URL") }
        return Bootstrap(source: source, isExisting: isExisting, peerURLs: [url], node: nodeSettings(of: host))
    }

    // MARK: Steps

    func advanceBootstrap(_ index: Int) throws(SimulationFailure) {
        let starter = starters[index]
        starter.requestNumber = nil
        let step = starter.bootstrap.advance(starter.response)
        _ = starter.bootstrap.takeLogLines()
        switch step {
        case .request(let request):
            trace.add("bootstrap", [now], "\(starter.host?.name ?? "a second process"): \(request)")
            starter.time = now + UInt64(1 + seeds.below(20_000_000))
            try execute(request, starter)
        case .finished(let result):
            starters.remove(at: index)
            try finish(starter, result)
        }
    }

    private func execute(_ request: BootstrapRequest, _ starter: Starter) throws(SimulationFailure) {
        let isLost = isFaulty && seeds.below(10) == 0
        starter.response = .failed("i/o timeout")
        switch request {
        case .get(let url, let path, let timeout):
            starter.contacted.insert(url)
            guard let index = hosts.firstIndex(where: { $0.peerURL.text == url && $0.isUp }) else { return }
            starter.time = now + timeout
            guard !isLost, !hosts[index].isPaused(at: now), let member = hosts[index].member else { return }
            let number = takeToken().rawValue
            starter.requestNumber = number
            hosts[index].wake(now: now)
            member.receive(HTTPRequest(method: "GET", path: path), number)
            try drain(index)
        case .read(let key, let isPrefix, let revision):
            guard !isLost else { return }
            let records =
                isPrefix
                ? registry.members(at: revision, deleting: starter.hasWatched ? settings.memberCount : nil)
                : [SimulatedRegistry.record(key, Bytes(text: "\(settings.memberCount)"), revision: 0)]
            starter.response = .records(records, revision: registry.revision)
        case .watch(_, let startRevision):
            let changes = registry.changes(from: startRevision)
            starter.hasWatched = true
            if changes.isEmpty { starter.time += UInt64(seeds.below(500_000_000)) }
            guard !isLost else { return }
            starter.response =
                !changes.isEmpty && seeds.below(4) == 0
                ? .compacted(revision: changes[seeds.below(changes.count)].modRevision) : .changes(changes)
        case .write(let key, let value):
            registry.write(key, value, size: settings.memberCount)
            if !isLost { starter.response = .done }
        case .pause(let nanoseconds):
            starter.time = now + nanoseconds
            starter.response = .done
        // The URLs differ only if a list of members is outdated.
        case .addresses, .services: break
        }
    }

    /// Passes a member's response to the process that waits for it. Returns false if there is none.
    func continueBootstrap(_ number: UInt64, _ response: HTTPResponse) -> Bool {
        guard let starter = starters.first(where: { $0.requestNumber == number }) else { return false }
        starter.response = .http(response)
        let members = PeerReports.readMembers(response.body) ?? []
        if members.contains(where: { $0.id == starter.lost?.id && !$0.clientURLs.isEmpty }) {
            starter.lost?.isKnown = true
        }
        starter.time = min(starter.time, now + 1_000_000)
        return true
    }

    private func finish(_ starter: Starter, _ result: Result<NodeSettings, BootstrapError>) throws(SimulationFailure) {
        trace.add("bootstrapped", [now], "\(starter.host?.name ?? "a second process"): \(result.map(\.clusterStart))")
        guard let host = starter.host else {
            guard let (id, isKnown) = starter.lost, case .success(let node) = result else { return }
            var memberCount = 0
            if case .newCluster(let members) = node.clusterStart { memberCount = members.count }
            if case .join(_, let members) = node.clusterStart { memberCount = members.count }
            guard isKnown || starter.contacted.count < memberCount - 1 else { return }
            throw SimulationFailure("member \(id) starts again without its data")
        }
        switch result.map(\.clusterStart) {
        case .failure(let error):
            guard host.addedID != nil else {
                throw SimulationFailure("\(host.name) cannot found the cluster: \(error)")
            }
            // A supervisor starts the process again.
            host.restartTime = now + UInt64(1 + seeds.below(3000)) * 1_000_000
            return
        case .success(.newCluster(let members)):
            guard members == initialMembers else {
                throw SimulationFailure("\(host.name) founds another cluster: \(members)")
            }
        case .success(.join(_, let members)):
            guard members.filter({ $0.name.text == host.name }).map(\.id) == [host.addedID] else {
                throw SimulationFailure("\(host.name) joins as another member: \(members)")
            }
        }
        host.bootstrapped = try? result.get()
        outcome.bootstrapCount += 1
        host.restartTime = now
    }
}

/// The cluster in which the founders register. One process too many registers right after the last of them.
struct SimulatedRegistry {
    /// The registrations. The first has revision 1.
    private var history: [KeyValue] = []

    var revision: Int64 { Int64(history.count) }

    static func record(_ key: Bytes, _ value: Bytes, revision: Int64) -> KeyValue {
        var record = KeyValue()
        (record.key, record.value) = (key, value)
        (record.createRevision, record.modRevision) = (revision, revision)
        return record
    }

    /// Returns the registrations in the order of their keys.
    ///
    /// - Parameter deleted: The revision of a registration that only past revisions contain.
    func members(at revision: Int64?, deleting deleted: Int?) -> [KeyValue] {
        let records =
            revision.map { Array(history.prefix(Int($0))) } ?? history.filter { Int($0.createRevision) != deleted }
        return records.sorted { $0.key.precedes($1.key) }
    }

    func changes(from revision: Int64) -> [KeyValue] { history.filter { $0.modRevision >= revision } }

    mutating func write(_ key: Bytes, _ value: Bytes, size: Int) {
        guard !history.contains(where: { $0.key == key }) else { return }
        history.append(Self.record(key, value, revision: revision + 1))
        if history.count == size { write([], Bytes(text: "late=http://late:2380"), size: size) }
    }
}
