import ClientAPI
import EtcdMessages
import HTTPMessages
import MVCC
import Node
import Primitives
import RaftStorage
import Replica

/// Members with a common clock, and a network without delay.
final class FuzzCluster {
    let members: [FuzzMember]
    private let traffic: Traffic
    private let responses = Inbox<(member: Int, request: PeerRequest, response: HTTPResponse)>()
    private var now: UInt64 = 0

    /// Starts a cluster, and waits until it serves clients.
    ///
    /// - Parameter hasLowLimits: Whether small requests reach the code for overload and for long ranges.
    init(memberCount: Int, hasLowLimits: Bool = false, _ traffic: Traffic) {
        self.traffic = traffic
        let initial = (0..<memberCount).map { InitialMember(name: "m\($0)", peerURLs: ["http://m\($0):2380"]) }
        var settings = NodeSettings(dataDirectory: "/data")
        settings.clusterStart = .newCluster(initial)
        settings.logSettings.segmentByteCount = 64_000
        settings.heartbeatIntervalNanoseconds = 250_000_000
        var services = EtcdServicesSettings()
        services.acceptsCommonNames = true
        if hasLowLimits {
            (settings.rangeSlice, settings.responses.lendingByteCount) = (RangeBudget(byteCount: 1, keyCount: 1), 1)
            (services.capacityByteCount, services.reportedRequestNanoseconds) = (40_000, 0)
            services.audit = AuditOutput { _ = $0.line(time: "") }
        }
        members = initial.map { member in
            (settings.name, settings.peerURLs) = (member.name, member.peerURLs)
            do {
                return try FuzzMember(settings, services, traffic)
            } catch {
                unreachable("a new member: \(error)")
            }
        }
        for member in members { setIsolated(member, false) }
        advance(seconds: 60) { members.allSatisfy(\.isReady) }
        assertAlways(members.allSatisfy(\.isReady), "a new cluster becomes ready")
    }

    deinit {
        for member in members { member.close() }
    }

    /// Makes a call that must succeed at the first member, and returns the response.
    @discardableResult
    func call(_ method: EtcdMethod, _ request: some EtcdMessage) -> Bytes {
        let call = members[0].transport.start(method, request.encoded())
        advance(seconds: 10) { call.isEnded }
        guard let response = call.response else { unreachable("\(method) succeeds in a new cluster") }
        return response
    }

    // MARK: Time

    /// Runs all members until nothing more happens at this time.
    func settle() {
        var turnCount = 0
        while members.indices.reduce(false, { turn($1) || $0 }) {
            turnCount += 1
            assertAlways(turnCount < 1000 + 4 * traffic.byteCount, "a member without input becomes idle")
        }
    }

    /// Lets time pass, until the limit or until a condition holds.
    func advance(seconds: Double, until isDone: () -> Bool = { false }) {
        let end = now + UInt64(seconds * 1e9)
        settle()
        while now < end, !isDone() {
            now += members.filter { !$0.isRemoved }.reduce(end - now) { $1.replica.nanosecondsToNextWork(max: $0) }
            // Timers cause work without any input.
            traffic.byteCount += 4 * members.count
            settle()
        }
    }

    // MARK: Network

    func setIsolated(_ member: FuzzMember, _ isIsolated: Bool) {
        member.isIsolated = isIsolated
        for other in members where other !== member {
            for (one, peer) in [(member, other), (other, member)] where !one.isRemoved {
                if link(from: one, to: peer.node.memberID) != nil {
                    one.node.peers.connected(peer.node.memberID)
                } else {
                    one.node.peers.disconnected(peer.node.memberID)
                }
            }
        }
    }

    private func link(from sender: FuzzMember, to id: MemberID) -> FuzzMember? {
        sender.isIsolated ? nil : members.first { $0.node.memberID == id && !$0.isIsolated && !$0.isRemoved }
    }

    private func turn(_ index: Int) -> Bool {
        let member = members[index]
        let isBusy = member.turn(now: now)
        let (messages, requests) = (exchange(&member.messages, with: []), exchange(&member.requests, with: []))
        for message in messages {
            guard let receiver = link(from: member, to: MemberID(message.to)) else {
                member.node.peers.unreachable(MemberID(message.to))
                continue
            }
            receiver.replica.handle(.tick(now: now))
            receiver.node.receive(message)
        }
        for request in requests {
            guard let receiver = link(from: member, to: request.to) else {
                member.node.peerRequests.completed(request.number, .failure(.unreachable("no connection")))
                continue
            }
            let call = HTTPCall(request.kind.httpRequest(clusterID: member.node.clusterID)) { [responses] in
                responses.put((index, request, $0()))
            }
            receiver.replica.handle(.peer(.call(call)))
        }
        let responses = responses.take()
        for (index, request, response) in responses where !members[index].isRemoved {
            members[index].node.peerRequests.completed(
                request.number, request.kind.result(status: response.status, body: response.body))
        }
        return isBusy || !messages.isEmpty || !requests.isEmpty || !responses.isEmpty
    }
}

extension FuzzCluster {
    /// Adds keys with a history, and a lease with the ID 1.
    func addKeys() {
        var lease = LeaseGrantRequest()
        (lease.id, lease.ttl) = (1, 20)
        call(.leaseGrant, lease)
        for key in ["a", "b", "a/1", "a"] {
            var put = PutRequest()
            (put.key, put.value, put.lease) = (Bytes(text: key), [7], key == "a/1" ? 1 : 0)
            call(.put, put)
        }
    }

    /// Adds the user `root` and the user `a`, who may access the keys from `a` to `b`, and enables authentication.
    ///
    /// - Returns: Their tokens.
    @discardableResult
    func enableAuthentication() -> [Bytes] {
        let (names, password) = (["root", "a"].map { Bytes(text: $0) }, Bytes(text: "secret"))
        for name in names {
            var (user, role, grant) = (AuthUserAddRequest(), AuthRoleAddRequest(), AuthUserGrantRoleRequest())
            (user.name, user.password, role.name, grant.user, grant.role) = (name, password, name, name, name)
            call(.userAdd, user)
            call(.roleAdd, role)
            call(.userGrantRole, grant)
        }
        var (grant, permission) = (AuthRoleGrantPermissionRequest(), AuthPermission())
        (permission.permType, permission.key, permission.rangeEnd) = (.readWrite, Bytes(text: "a"), Bytes(text: "b"))
        (grant.name, grant.perm) = (names[1], permission)
        call(.roleGrantPermission, grant)
        call(.authEnable, AuthEnableRequest())
        return names.map { name in
            var request = AuthenticateRequest()
            (request.name, request.password) = (name, password)
            return (try? AuthenticateResponse(decoding: call(.authenticate, request)))?.token ?? []
        }
    }
}
