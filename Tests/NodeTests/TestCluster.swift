import Apply
import Environment
import EtcdMessages
import Node
import Primitives
import Raft
import RaftStorage
import SimulatedPlatform
import Testing

/// A cluster of members with simulated disks. Tests control its messages, writes and clock.
final class TestCluster {
    /// One direction of the connection between two members.
    struct Link: Hashable {
        var from: UInt64
        var to: UInt64
    }

    private struct PendingRequest {
        var requester: MemberID
        var peerRequest: PeerRequest
        var receiver: MemberID
        var token: RequestToken
    }

    let clock = SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000)
    private(set) var ids: [MemberID]
    let settings: NodeSettings
    private(set) var members: [MemberID: TestMember] = [:]
    /// Disks of members that are down.
    private var disks: [MemberID: SimulatedDisk] = [:]
    /// Messages in transit, in the order in which they were sent.
    var messages: [RaftMessage] = []
    private var cuts: Set<Link> = []
    private var pendingRequests: [PendingRequest] = []
    /// The users' tokens in forwarded promotions.
    private(set) var promotionTokens: [Bytes?] = []
    /// Members whose logs do not write, and members whose stores do not commit.
    var stalledLogs: Set<MemberID> = []
    var stalledStores: Set<MemberID> = []
    /// Members that do not open snapshots.
    var stalledInstallers: Set<MemberID> = []
    /// True if the senders hold back snapshots.
    var holdsSnapshots = false
    /// Number of started snapshot transfers.
    private(set) var snapshotCount = 0
    /// Snapshot transfers in progress.
    var snapshotsInTransfer: [(sender: MemberID, transfer: TestMember.Transfer)] = []
    /// Members whose clocks do not advance, and which receive no messages.
    var paused: Set<MemberID> = []
    /// Settings of members that joined later, or have other flags.
    var ownSettings: [MemberID: NodeSettings] = [:]
    /// Versions that members report instead of their own.
    var versions: [MemberID: String] = [:]
    /// Pending version requests, if a test responds to them itself; otherwise nil.
    var heldVersions: [(requester: MemberID, number: UInt64)]?
    /// Called with each message when it is sent.
    var onSend: ((RaftMessage) -> Void)?

    static var settings: NodeSettings {
        var settings = TestMember.settings
        settings.checkpointsLeases = false
        return settings
    }

    /// Starts and connects the members of a new cluster.
    init(count: Int, settings: NodeSettings = TestCluster.settings, holdsVersions: Bool = false) throws {
        if holdsVersions { heldVersions = [] }
        self.settings = settings
        let bootstrap = ClusterBootstrap(
            members: (0..<count).map { number in
                ClusterMember(
                    bootstrapName: Bytes(text: "m\(number)"),
                    peerURLs: [Bytes(text: "http://10.0.0.\(number + 1):2380")],
                    clusterToken: Bytes(text: "test"))
            })
        ids = bootstrap.members.map(\.id)
        for id in ids { disks[id] = try Self.disk(of: id, bootstrap, settings) }
        for id in ids { try start(id) }
    }

    /// Returns a cluster whose members are ready to serve.
    static func ready(count: Int = 3, settings: NodeSettings = TestCluster.settings) throws -> TestCluster {
        let cluster = try TestCluster(count: count, settings: settings)
        try cluster.advance(until: "all are ready") { $0.members.values.allSatisfy { $0.readyCount == 1 } }
        return cluster
    }

    /// Returns the disk of a member before its first start.
    private static func disk(
        of id: MemberID, _ bootstrap: ClusterBootstrap, _ settings: NodeSettings
    ) throws -> SimulatedDisk {
        let disk = SimulatedDisk()
        try disk.makeDirectory("/data/member")
        for directory in ["/", "/data"] { try disk.syncDirectory(directory) }
        var metadata = WALMetadata()
        metadata.nodeID = id.rawValue
        metadata.clusterID = bootstrap.clusterID.rawValue
        let writer = try WALWriter.create(
            disk: disk, directory: "/data/member/wal", metadata: metadata, settings: settings.logSettings)
        var state = HardState()
        state.term = ClusterBootstrap.term.rawValue
        state.commit = UInt64(bootstrap.entries.count)
        try writer.append(state: state, entries: bootstrap.entries)
        try writer.sync()
        writer.close()
        try disk.syncDirectory("/data/member")
        return disk
    }

    // MARK: Members

    func member(_ id: MemberID) -> TestMember {
        guard let member = members[id] else { preconditionFailure("the member is running") }
        return member
    }

    /// The running members, sorted by ID.
    var up: [TestMember] { ids.compactMap { members[$0] } }

    /// The current leader. If there are several, the one with the highest term.
    var leader: TestMember? {
        up.filter { $0.node.state.raft.role == .leader }.max { $0.node.state.raft.term < $1.node.state.raft.term }
    }

    func theLeader() throws -> TestMember { try #require(leader) }

    /// Returns the running members except the leader, sorted by ID.
    func followers() throws -> [TestMember] {
        let leader = try theLeader()
        return up.filter { $0 !== leader }
    }

    func start(_ id: MemberID) throws {
        guard let disk = disks.removeValue(forKey: id) else { throw TestProblem("the member is running") }
        let member = try TestMember(disk: disk, clock: clock, settings: ownSettings[id] ?? settings)
        #expect(member.node.memberID == id)
        members[id] = member
        for other in ids where other != id { connect(id, other) }
    }

    /// Starts a member that was added to the cluster. It has no data except the list of members.
    @discardableResult
    func join(_ id: MemberID, name: String) throws -> TestMember {
        let cluster = try theLeader().node.applier.cluster
        var settings = settings
        settings.name = name
        settings.clusterStart = .join(
            try theLeader().node.clusterID,
            cluster.members.map { member in
                var member = member
                if member.id == id { member.name = Bytes(text: name) }
                return member
            })
        ownSettings[id] = settings
        ids.append(id)
        disks[id] = SimulatedDisk()
        try start(id)
        return member(id)
    }

    /// Stops a member like a power failure.
    func crash(_ id: MemberID, _ policy: CrashPolicy = .loseAllUnsynced) {
        crash(id, replacedBy: member(id).crashed(policy))
    }

    /// Stops a member, and replaces the disk for its next start.
    func crash(_ id: MemberID, replacedBy disk: SimulatedDisk) {
        disks[id] = disk
        snapshotsInTransfer.removeAll { $0.sender == id }
        stalledInstallers.remove(id)
        members[id] = nil
        stalledLogs.remove(id)
        stalledStores.remove(id)
        messages.removeAll { $0.from == id.rawValue || $0.to == id.rawValue }
        for other in up { other.node.peers.disconnected(id) }
    }

    // MARK: Network

    private func isCut(_ from: MemberID, _ to: MemberID) -> Bool {
        cuts.contains(Link(from: from.rawValue, to: to.rawValue))
    }

    private func connect(_ one: MemberID, _ other: MemberID) {
        guard let first = members[one], let second = members[other], !isCut(one, other), !isCut(other, one) else {
            return
        }
        first.node.peers.connected(other)
        second.node.peers.connected(one)
        for member in [first, second] { member.pump() }
    }

    /// Cuts the connections between a member and others.
    func cut(_ id: MemberID, from others: [MemberID]) {
        for other in others where other != id {
            cuts.formUnion([Link(from: id.rawValue, to: other.rawValue), Link(from: other.rawValue, to: id.rawValue)])
            members[id]?.node.peers.disconnected(other)
            members[other]?.node.peers.disconnected(id)
        }
    }

    func isolate(_ member: TestMember) { cut(member.node.memberID, from: ids) }

    func heal() {
        cuts = []
        for (position, id) in ids.enumerated() {
            for other in ids[(position + 1)...] { connect(id, other) }
        }
    }

    /// Collects the messages and requests that members have sent since the last call.
    func collect() {
        for member in up {
            for message in member.sent {
                onSend?(message)
                messages.append(message)
            }
            member.sent = []
            for peerRequest in member.requests { forward(peerRequest, of: member) }
            member.requests = []
        }
    }

    /// Delivers the oldest message. Returns false if there was none.
    @discardableResult
    func deliver() -> Bool {
        guard !messages.isEmpty else { return false }
        let message = messages.removeFirst()
        let (from, to) = (MemberID(message.from), MemberID(message.to))
        guard let receiver = members[to], !isCut(from, to), !paused.contains(to) else {
            members[from]?.node.peers.unreachable(to)
            return true
        }
        receiver.node.receive(message)
        receiver.pump()
        return true
    }

    // MARK: Snapshots

    /// Delivers the oldest snapshot. Returns false if there was none.
    private func carrySnapshot() -> Bool {
        for member in up {
            for transfer in member.takeTransfers() {
                snapshotCount += 1
                snapshotsInTransfer.append((member.node.memberID, transfer))
            }
        }
        guard !holdsSnapshots, !snapshotsInTransfer.isEmpty else { return false }
        let (sender, transfer) = snapshotsInTransfer.removeFirst()
        let receiver = members[transfer.to]
        let succeeded = receiver != nil && !isCut(sender, transfer.to)
        if succeeded, let receiver, let bytes = try? transfer.bytes() {
            let index = transfer.message.snapshot?.metadata.index ?? 0
            let path = "/data/member/snap/\(index.fixedHexadecimal).snap.db"
            if receiver.disk.contents(of: path) == nil { receiver.disk.place(bytes, at: path) }
            receiver.node.snapshotInstaller.received(transfer.message, databasePath: path)
            receiver.pump()
        }
        members[sender]?.node.peerSnapshots.sent(transfer.token, to: transfer.to, succeeded: succeeded)
        members[sender]?.pump()
        return true
    }

    // MARK: Peer requests

    private func forward(_ peerRequest: PeerRequest, of member: TestMember) {
        let requester = member.node.memberID
        guard let receiver = members[peerRequest.to], !isCut(requester, peerRequest.to),
            !paused.contains(peerRequest.to)
        else {
            member.node.peerRequests.completed(peerRequest.number, .failure(.unreachable("connection refused")))
            return
        }
        let token = receiver.token()
        switch peerRequest.kind {
        case .renewLease(let id): receiver.node.leases.keepAliveForPeer(id, token)
        case .leaseTimeToLive(let request): receiver.node.leases.timeToLiveForPeer(request, token)
        case .promote(let id, let userToken):
            promotionTokens.append(userToken)
            receiver.node.members.promote(id, token)
        case .version where heldVersions != nil:
            heldVersions?.append((requester, peerRequest.number))
            return
        case .version:
            let version = versions[peerRequest.to] ?? receiver.node.etcdVersion.description
            member.node.peerRequests.completed(
                peerRequest.number, .success(.version(server: version, cluster: "3.0.0")))
            return
        case .hashKV(let revision): receiver.node.hashes.hashKV(revision: revision, token)
        }
        pendingRequests.append(
            PendingRequest(requester: requester, peerRequest: peerRequest, receiver: peerRequest.to, token: token))
        receiver.pump()
    }

    private func respondToPeers() {
        for position in pendingRequests.indices.reversed() {
            let pending = pendingRequests[position]
            guard let receiver = members[pending.receiver], let result = receiver.reply(to: pending.token) else {
                continue
            }
            pendingRequests.remove(at: position)
            guard let requester = members[pending.requester] else { continue }
            requester.node.peerRequests.completed(
                pending.peerRequest.number, Self.response(to: pending.peerRequest.kind, result))
            requester.pump()
        }
    }

    private static func response(
        to kind: PeerRequest.Kind, _ result: Result<EncodedResponse, EtcdError>
    ) -> Result<PeerResponse, PeerRequestError> {
        switch (kind, result) {
        case (.renewLease, .success(let reply)):
            guard let response = try? LeaseKeepAliveResponse(decoding: reply.body) else { break }
            return .success(.leaseRenewed(ttlSeconds: response.ttl))
        case (.leaseTimeToLive, .success(let reply)):
            guard let response = try? LeaseTimeToLiveResponse(decoding: reply.body) else { break }
            return .success(.leaseTimeToLive(response))
        case (.promote, .success(let reply)):
            guard let response = try? MemberPromoteResponse(decoding: reply.body) else { break }
            return .success(
                .promoted(
                    response.members.map { ClusterMember(id: MemberID($0.id), name: $0.name, peerURLs: $0.peerURLs) }))
        case (.promote, .failure(.memberNotFound)):
            return .failure(.rejected(status: 404, text: "membership: ID not found"))
        case (.promote, .failure(.memberNotLearner)):
            return .failure(.rejected(status: 412, text: "membership: can only promote a learner member"))
        case (.promote, .failure(.learnerNotReady)):
            return .failure(.rejected(status: 412, text: EtcdError.learnerNotReady.message))
        case (.hashKV, .success(let reply)):
            if let hash = KeyspaceHash(reply) { return .success(.hashKV(hash)) }
        case (_, .failure(.leaseNotFound)): return .failure(.rejected(status: 404, text: "lease not found"))
        case (_, .failure(let error)): return .failure(.rejected(status: 400, text: error.message))
        default: break
        }
        return .failure(.unreachable("not a response"))
    }

    // MARK: Time

    /// Executes all pending work that does not need time to pass, except work that a test holds back.
    func settle() {
        for _ in 0..<100_000 {
            collect()
            respondToPeers()
            if deliver() { continue }
            if let member = up.first(where: { !$0.logJobs.isEmpty && !stalledLogs.contains($0.node.memberID) }) {
                member.runLog()
            } else if let member = up.first(where: {
                $0.commitJob != nil && !stalledStores.contains($0.node.memberID)
            }) {
                member.runStore()
            } else if let member = up.first(where: { !$0.readJobs.isEmpty }) {
                member.runReader()
            } else if let member = up.first(where: {
                $0.hasInstallerJobs && !stalledInstallers.contains($0.node.memberID)
            }) {
                member.runInstaller()
            } else if carrySnapshot() {
                continue
            } else if up.allSatisfy({ $0.sent.isEmpty && $0.requests.isEmpty }) {
                return
            }
        }
        Issue.record("the cluster does not become idle")
    }

    /// Advances the clock in small steps, and executes all pending work after each step.
    func advance(milliseconds: Int) {
        for _ in 0..<(milliseconds / 10) {
            clock.advance(nanoseconds: 10_000_000)
            for member in up where !paused.contains(member.node.memberID) {
                member.node.tick(now: clock.monotonicNanoseconds())
                member.pump()
            }
            settle()
        }
    }

    /// Advances the clock until a condition is true.
    func advance(until description: String, limit milliseconds: Int = 20_000, _ condition: (TestCluster) -> Bool) throws
    {
        settle()
        for _ in 0..<(milliseconds / 10) {
            if condition(self) { return }
            advance(milliseconds: 10)
        }
        if !condition(self) { throw TestProblem("timed out waiting until \(description)") }
    }

    func elect() throws -> TestMember {
        try advance(until: "all members know the leader") { cluster in
            guard let leader = cluster.leader else { return false }
            return cluster.up.allSatisfy { $0.node.state.raft.leader == leader.node.memberID }
        }
        return try theLeader()
    }

    /// Expects that the keys of all running members have the same hash.
    func expectSameKeys() throws {
        settle()
        let indexes = Set(up.map(\.node.state.raft.log.appliedIndex))
        #expect(indexes.count == 1)
        let hashes = try up.map { member in
            let token = member.hashKV()
            settle()
            return try #require(member.reply(to: token)).get()
        }
        #expect(hashes.allSatisfy { $0 == hashes[0] })
    }

    func close() {
        for member in up { member.close() }
    }
}
