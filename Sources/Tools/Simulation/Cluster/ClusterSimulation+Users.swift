internal import Apply
internal import Auth
internal import ClientAPI
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform

/// Users, roles, permissions and tokens.
extension ClusterSimulation {
    /// Lets an administrator send a request, or obtains a token.
    func administerUsers() throws(SimulationFailure) {
        nextUserTime = now + UInt64(1 + choices.below(20)) * 30_000_000
        if choices.below(8) == 0 { try watchAsStranger() }
        guard !usableHosts.isEmpty, let (request, sender) = users.next(committed.users.current) else { return }
        try send(request, as: sender, to: usableHosts[choices.below(usableHosts.count)])
    }

    /// Opens a watch whose first message waits for its token. A lost leader or a shutdown can end it meanwhile.
    private func watchAsStranger() throws(SimulationFailure) {
        guard let index = randomHost, let member = hosts[index].member, member.node.applier.auth.isEnabled else {
            return
        }
        let number = takeToken()
        trace.add("stranger", [now, number.rawValue], "\(number.rawValue) \(hosts[index].name)")
        purposes[number] = .stranger
        var request = WatchRequest()
        request.requestUnion = .create(WatchCreateRequest())
        hosts[index].wake(now: now)
        member.call(.watch, request, number, as: .stranger)
        try drain(index)
    }

    private func send(_ request: UserRequest, as sender: CallSender, to index: Int) throws(SimulationFailure) {
        guard let member = hosts[index].member else { return }
        let number = takeToken()
        trace.add("user", [now, number.rawValue], "\(number.rawValue) \(hosts[index].name) \(request) as \(sender)")
        users.started(
            UserClients.Call(
                number: number, host: index, request: request, sender: sender, start: logStart(at: index)))
        hosts[index].wake(now: now)
        member.call(request.call.method, request.call.message, number, as: sender)
        try drain(index)
    }

    /// Returns the state of the log for a call to a member that starts now.
    func logStart(at index: Int) -> UserHistory.Start {
        UserHistory.Start(
            memberIndex: hosts[index].member?.node.state.raft.log.appliedIndex ?? .zero,
            clusterIndex: committed.lastIndex)
    }

    // MARK: Responses

    func completedUserCall(
        _ number: CallNumber, _ result: Result<EncodedResponse, EtcdError>, _ host: SimulatedHost
    ) throws(SimulationFailure) {
        guard let call = users.completed(number, result) else { return }
        if case .failure(let error) = result, !ClusterHistory.isDenial(error), ClusterHistory.isExpected(error) {
            return
        }
        try committed.users.check(
            check(of: call.sender, call.start, host, isLinearizable: true), call.request, result.map(\.body))
    }

    /// Checks that a response to another request agrees with the permissions of its sender.
    func checkPermissions(
        _ call: ClusterHistory.Pending, _ result: Result<EncodedResponse, EtcdError>, _ host: SimulatedHost
    ) throws(SimulationFailure) {
        guard settings.userRequestCount > 0 else { return }
        var found: EtcdError?
        if case .failure(let error) = result {
            guard ClusterHistory.isDenial(error) else { return }
            found = error
            users.denied(call.sender, error)
        }
        try committed.users.check(
            check(of: call.sender, call.start, host, isLinearizable: call.request.isExecutedLater), found
        ) { users, user in call.request.isPermitted(by: users, to: user) }
    }

    private func check(
        of sender: CallSender, _ start: UserHistory.Start, _ host: SimulatedHost, isLinearizable: Bool
    ) -> UserHistory.Call {
        UserHistory.Call(
            sender: sender, start: start, end: host.member?.node.state.raft.log.appliedIndex ?? committed.lastIndex,
            isLinearizable: isLinearizable, hasSignedToken: settings.signsTokens > 0)
    }

    // MARK: Final checks

    /// If authentication is enabled, creates a token and requires that every voting member accepts it.
    func requireValidTokens() throws(SimulationFailure) {
        let root = AuthStore.root
        guard committed.users.current.isEnabled, committed.users.current.hasPassword(root) else { return }
        let voters = hosts.filter { !$0.isRemoved && $0.member?.node.isLearner == false }
        let limit = now + settings.stabilityNanoseconds
        users.forgetToken(of: root)
        while users.sender(root) == .anonymous {
            guard now < limit else { throw SimulationFailure("liveness: no member creates a token") }
            if !users.isWaiting, let index = hosts.firstIndex(where: { $0 === voters.first }) {
                try send(users.authentication(of: root, committed.users.current), as: .anonymous, to: index)
            }
            try step()
        }
        var range = RangeRequest()
        (range.key, range.rangeEnd) = ([0], [0])
        for host in voters { try require(.range(range), of: host, as: users.sender(root)) }
    }

    /// Compares a member's users and roles with those in the log.
    func checkUsers(_ member: SimulatedMember, _ host: SimulatedHost) throws(SimulationFailure) {
        let (auth, model) = (member.node.applier.auth, committed.users.current)
        guard auth.userNames == model.userNames, auth.roleNames == model.roleNames,
            auth.userNames.allSatisfy({ auth.user($0)?.roles == model.roles(of: $0) }),
            auth.roleNames.allSatisfy({ auth.role($0)?.keyPermission == model.permissions(of: $0) })
        else { throw SimulationFailure("\(host.name) has users or roles that differ from the log") }
    }
}

extension WorkloadRequest {
    /// True if permissions are checked only after all entries that were committed when the request arrived.
    fileprivate var isExecutedLater: Bool {
        switch self {
        case .range(let range): !range.serializable
        case .put, .deleteRange, .compareAndPut, .txn: true
        case .compact, .leaseGrant, .leaseRevoke, .leaseExpiry, .leaseRenewal: false
        }
    }

    /// Returns whether a user may send this request; nil if this depends on the keys of a lease.
    fileprivate func isPermitted(by users: UserModel, to user: Bytes?) -> Bool? {
        guard users.isEnabled, !users.isAdministrator(user) else { return true }
        let needed: (keys: [KeyAccess], leases: [Int64])
        switch self {
        case .compact: return false
        case .leaseGrant: return user != nil
        case .leaseRevoke, .leaseRenewal, .leaseExpiry: return nil
        case .compareAndPut(let key, let modRevision, let value):
            needed =
                RaftOperation.txn(Self.transaction(key: key, modRevision: modRevision, value: value)).keyAccesses
        case .put(let request): needed = RaftOperation.put(request).keyAccesses
        case .deleteRange(let request): needed = RaftOperation.deleteRange(request).keyAccesses
        case .txn(let request): needed = RaftOperation.txn(request).keyAccesses
        case .range(let request): needed = RaftOperation.range(request).keyAccesses
        }
        guard users.permits(needed.keys, to: user) else { return false }
        return needed.leases.isEmpty ? true : nil
    }
}
