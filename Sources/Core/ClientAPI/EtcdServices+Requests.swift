internal import Apply
internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Node
package import Primitives
internal import Raft
internal import Store

/// The unary methods. Each decodes and validates its request, and passes it to the node or to the lock manager, whose
/// responses arrive in `respond(to:_:)`.
extension EtcdServices {
    /// Replaces `CallLimits.maxUncheckedByteCount` for a transaction or a new member, whose operations and URLs take a
    /// millisecond per kilobyte.
    static let maxUncheckedListByteCount = 1 << 10

    package func permitsLargeMessage(on call: CallID) -> Bool { (try? check(.largeMessage, RequestToken(call))) != nil }

    /// Returns false for the large message of a stranger, which is rejected without being read.
    func isReadable(_ message: RawSpan, of call: CallID) -> Bool {
        message.byteCount <= CallLimits.maxUncheckedByteCount || permitsLargeMessage(on: call)
    }

    func dispatch(_ method: EtcdMethod, _ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        if method.needsUser(forByteCount: message.byteCount) {
            try check(.largeMessage, token)
            audit?.largeMessageAccepted(CallID(token), method, message)
        }
        switch method {
        case .range: try range(message, token)
        case .put: try put(message, token)
        case .deleteRange: try deleteRange(message, token)
        case .txn: try txn(message, token)
        case .compact: try compact(message, token)
        case .leaseGrant: try leaseGrant(message, token)
        case .leaseRevoke: try leaseRevoke(message, token)
        case .leaseTimeToLive: try leaseTimeToLive(message, token)
        case .leaseLeases: try leaseLeases(message, token)
        case .memberAdd: try memberAdd(message, token)
        case .memberRemove: try memberRemove(message, token)
        case .memberUpdate: try memberUpdate(message, token)
        case .memberList: try memberList(message, token)
        case .memberPromote: try memberPromote(message, token)
        case .alarm: try alarm(message, token)
        case .status: try status(message, token)
        case .hash: try hash(message, token)
        case .hashKV: try hashKV(message, token)
        case .moveLeader: try moveLeader(message, token)
        case .downgrade: try downgrade(message, token)
        case .authEnable, .authDisable, .authStatus, .authenticate, .userAdd, .userGet, .userList, .userDelete,
            .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleGet, .roleList, .roleDelete,
            .roleGrantPermission, .roleRevokePermission:
            try dispatchUsers(method, message, token)
        case .lock: locks.lock(try decode(LockRequest.self, message), token)
        case .unlock: locks.unlock(try decode(UnlockRequest.self, message), token)
        case .campaign: locks.campaign(try decode(CampaignRequest.self, message), token)
        case .proclaim: locks.proclaim(try decode(ProclaimRequest.self, message), token)
        case .leader: locks.leader(try decode(LeaderRequest.self, message), token)
        case .resign: locks.resign(try decode(ResignRequest.self, message), token)
        case .prefixes:
            try node.statistics.prefixes(try decode(PrefixesRequest.self, message), from: sender(token), token)
        case .defragment: try defragment(message, token)
        case .rangeStream, .watch, .leaseKeepAlive, .snapshot, .observe: unreachable("a stream is not a unary call")
        }
    }

    /// Returns the sender of a call.
    func sender(_ token: RequestToken) -> Sender { responder.sender(of: CallID(token)) }

    /// Checks the permissions of a request before the node executes it.
    private func check(_ request: @autoclosure () -> AuthorizedRequest, _ token: RequestToken) throws(EtcdError) {
        try node.check(request(), sender(token))
    }

    /// Proposes the request of a call.
    func propose(_ operation: RaftOperation, as proposal: Proposal, _ token: RequestToken) {
        node.clientProposals.propose(operation, as: proposal, from: sender(token), token)
    }

    /// Decodes a request. Errors have grpc-go's text.
    func decode<Request: EtcdMessage>(_ type: Request.Type, _ message: RawSpan) throws(EtcdError) -> Request {
        do throws(MessageError) {
            return try decoder.decode(type, message)
        } catch {
            throw Self.malformed("\(error)")
        }
    }

    static func malformed(_ reason: String) -> EtcdError {
        EtcdError(.internal, "grpc: error unmarshalling request: \(reason)")
    }

    // MARK: KV (etcd v3.6 `server/etcdserver/api/v3rpc/key.go`)

    private func range(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(RangeRequest.self, message)
        try RequestChecks.check(request)
        let sender = sender(token)
        let byteCount = estimatedByteCount(of: request, from: sender)
        guard try admit(.range, message, access: Admission.Access(request), reading: byteCount, token) else { return }
        node.reads.range(request, from: sender, token)
    }

    private func put(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(PutRequest.self, message)
        // As in etcd, the quota is checked before the request is validated.
        guard node.quota.admits(cost: QuotaCost.of(request), from: sender(token), token) else { return }
        try RequestChecks.check(request)
        let byteCount = estimatedByteCount(of: request, from: sender(token))
        guard try admit(.put, message, reading: byteCount, token) else { return }
        propose(.put(request), as: Proposal(.put, request), token)
    }

    private func deleteRange(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(DeleteRangeRequest.self, message)
        try RequestChecks.check(request)
        let byteCount = estimatedByteCount(key: request.key, rangeEnd: request.rangeEnd, from: sender(token))
        guard try admit(.deleteRange, message, reading: byteCount, token) else { return }
        propose(.deleteRange(request), as: Proposal(.deleteRange, request), token)
    }

    private func txn(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(TxnRequest.self, message)
        guard node.quota.admits(cost: QuotaCost.of(request), from: sender(token), token) else { return }
        try RequestChecks.check(request, maxTxnOperations: settings.maxTxnOperationCount)
        let sender = sender(token)
        // An operation can take fifty times as much memory as on the wire.
        let byteCount = request.structureByteCount + estimatedByteCount(of: request, from: sender)
        let access = Admission.Access(request)
        guard try admit(.txn, message, access: access, reading: byteCount, token) else { return }
        if access != .write {
            node.reads.readOnlyTxn(request, isSerializable: access == .serializableRead, from: sender, token)
        } else {
            node.clientProposals.propose(.txn(request), as: Proposal(.txn, request), from: sender, token)
        }
    }

    private func compact(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(CompactionRequest.self, message)
        propose(.compaction(request), as: Proposal(.compaction, request), token)
    }

    // MARK: Lease (etcd v3.6 `server/etcdserver/v3_server.go`)

    private func leaseGrant(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        var request = try decode(LeaseGrantRequest.self, message)
        guard node.quota.admits(cost: QuotaCost.of(request), from: sender(token), token) else { return }
        if request.id == 0 { request.id = node.leases.nextID().rawValue }
        propose(.leaseGrant(request), as: Proposal(.leaseGrant, request), token)
    }

    private func leaseRevoke(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(LeaseRevokeRequest.self, message)
        propose(.leaseRevoke(request), as: Proposal(.leaseRevoke, request), token)
    }

    private func leaseTimeToLive(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(LeaseTimeToLiveRequest.self, message)
        node.leases.timeToLive(request, from: sender(token), token)
    }

    private func leaseLeases(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        _ = try decode(LeaseLeasesRequest.self, message)
        node.leases.list(from: sender(token), token)
    }

    // MARK: Cluster (etcd v3.6 `server/etcdserver/api/v3rpc/member.go`)

    private func memberList(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(MemberListRequest.self, message)
        try check(.memberList, token)
        node.reads.memberList(isLinearizable: request.linearizable, token)
    }

    private func memberAdd(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        if message.byteCount > Self.maxUncheckedListByteCount { try check(.memberChange, token) }
        let request = try decode(MemberAddRequest.self, message)
        node.members.add(peerURLs: request.peerURLs, isLearner: request.isLearner, from: sender(token), token)
    }

    private func memberRemove(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(MemberRemoveRequest.self, message)
        try check(.memberChange, token)
        node.members.remove(MemberID(request.id), token)
    }

    private func memberUpdate(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(MemberUpdateRequest.self, message)
        try check(.memberChange, token)
        node.members.update(MemberID(request.id), peerURLs: request.peerURLs, token)
    }

    private func memberPromote(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(MemberPromoteRequest.self, message)
        try check(.memberChange, token)
        let userToken = node.applier.auth.isEnabled ? responder.token(of: CallID(token)) : nil
        node.members.promote(MemberID(request.id), userToken: userToken, token)
    }

    // MARK: Maintenance (etcd v3.6 `server/etcdserver/api/v3rpc/maintenance.go`)

    private func alarm(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(AlarmRequest.self, message)
        // etcd 3.6.14 crashes on any other action, so such an entry must never reach the log.
        guard [.get, .activate, .deactivate].contains(request.action) else {
            throw EtcdError(.invalidArgument, "etcdserver: unknown alarm action")
        }
        propose(.alarm(request), as: Proposal(.alarm, request), token)
    }

    private func status(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        _ = try decode(StatusRequest.self, message)
        try check(.status, token)
        var response = StatusResponse()
        response.version = Bytes(text: node.etcdVersion.description)
        response.dbSize = Int64(node.store.sizeByteCount)
        response.dbSizeInUse = Int64(node.store.sizeInUseByteCount)
        response.dbSizeQuota = settings.quotaByteCount
        response.leader = node.state.raft.leader.rawValue
        response.raftIndex = node.state.raft.log.committedIndex.rawValue
        response.raftTerm = node.state.raft.term.rawValue
        response.raftAppliedIndex = node.state.raft.log.appliedIndex.rawValue
        response.isLearner = node.isLearner
        response.storageVersion = Bytes(text: node.applier.cluster.schemaVersion.description)
        var downgrade = DowngradeInfo()
        downgrade.enabled = node.applier.cluster.downgrade.isEnabled
        downgrade.targetVersion = node.applier.cluster.downgrade.targetVersion
        response.downgradeInfo = downgrade
        if !node.hasLeader { response.errors.append(Bytes(text: EtcdError.noLeader.message)) }
        for alarm in node.applier.alarms.alarms {
            response.errors.append(Bytes(text: Self.text(of: alarm)))
        }
        respond(to: token, .success(EncodedResponse(revision: node.mvcc.currentRevision, body: response.encoded())))
    }

    /// Formats an alarm in protobuf's text format, which omits fields with default values and prints unnamed enum
    /// values as numbers.
    private static func text(of alarm: AlarmMember) -> String {
        let member = alarm.memberID == 0 ? "" : "memberID:\(alarm.memberID) "
        switch alarm.alarm {
        case .none: return member
        case .noSpace: return member + "alarm:NOSPACE "
        case .corrupt: return member + "alarm:CORRUPT "
        default: return member + "alarm:\(alarm.alarm.rawValue) "
        }
    }

    private func hash(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        _ = try decode(HashRequest.self, message)
        try check(.hash, token)
        node.hashes.hash(token)
    }

    /// Defragments the store. The response has no header and is sent after the defragmentation.
    private func defragment(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        _ = try decode(DefragmentRequest.self, message)
        try check(.defragment, token)
        node.defragmentation.run(token)
    }

    private func hashKV(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(HashKVRequest.self, message)
        try check(.hashKV, token)
        node.hashes.hashKV(revision: request.revision, token)
    }

    private func moveLeader(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(MoveLeaderRequest.self, message)
        try check(.moveLeader, token)
        node.leadership.move(to: MemberID(request.targetID), token)
    }

    private func downgrade(_ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        let request = try decode(DowngradeRequest.self, message)
        try check(.downgrade, token)
        node.versions.downgrade(request, token)
    }
}

extension EtcdMethod {
    /// Returns whether a message is decoded only for a user, if authentication is enabled.
    func needsUser(forByteCount byteCount: Int) -> Bool {
        byteCount > (self == .txn ? EtcdServices.maxUncheckedListByteCount : CallLimits.maxUncheckedByteCount)
    }
}

/// The Auth service (etcd v3.6 `server/etcdserver/api/v3rpc/auth.go`).
extension EtcdServices {
    /// Decodes a request, and passes it to the node. Names and permissions are validated when the log entry is applied.
    func dispatchUsers(_ method: EtcdMethod, _ message: RawSpan, _ token: RequestToken) throws(EtcdError) {
        if method.needsAdmission {
            guard try admit(method, message, token) else { return }
        }
        let sender = sender(token)
        switch method {
        case .authEnable: try propose(.authEnable, message, token) { (_: AuthEnableRequest) in .authEnable }
        case .authDisable: try propose(.authDisable, message, token) { (_: AuthDisableRequest) in .authDisable }
        case .authStatus:
            _ = try decode(AuthStatusRequest.self, message)
            node.users.read(.authStatus, from: sender, token)
        case .authenticate: node.users.authenticate(try decode(AuthenticateRequest.self, message), token)
        case .userAdd:
            let request = try decode(AuthUserAddRequest.self, message)
            try checkTexts(of: .authUserAdd(request))
            node.users.add(request, from: sender, token)
        case .userGet:
            node.users.read(.authUserGet(try decode(AuthUserGetRequest.self, message)), from: sender, token)
        case .userList:
            _ = try decode(AuthUserListRequest.self, message)
            node.users.read(.authUserList, from: sender, token)
        case .userDelete: try propose(.authUserDelete, message, token, RaftOperation.authUserDelete)
        case .userChangePassword:
            let request = try decode(AuthUserChangePasswordRequest.self, message)
            try checkTexts(of: .authUserChangePassword(request))
            node.users.changePassword(request, from: sender, token)
        case .userGrantRole: try propose(.authUserGrantRole, message, token, RaftOperation.authUserGrantRole)
        case .userRevokeRole: try propose(.authUserRevokeRole, message, token, RaftOperation.authUserRevokeRole)
        case .roleAdd: try propose(.authRoleAdd, message, token, RaftOperation.authRoleAdd)
        case .roleGet:
            node.users.read(.authRoleGet(try decode(AuthRoleGetRequest.self, message)), from: sender, token)
        case .roleList:
            _ = try decode(AuthRoleListRequest.self, message)
            node.users.read(.authRoleList, from: sender, token)
        case .roleDelete: try propose(.authRoleDelete, message, token, RaftOperation.authRoleDelete)
        case .roleGrantPermission:
            try propose(.authRoleGrantPermission, message, token, RaftOperation.authRoleGrantPermission)
        case .roleRevokePermission:
            try propose(.authRoleRevokePermission, message, token, RaftOperation.authRoleRevokePermission)
        default: unreachable("the method belongs to another service")
        }
    }

    private func propose<Request: EtcdMessage>(
        _ field: Proposal.Field, _ message: RawSpan, _ token: RequestToken, _ operation: (Request) -> RaftOperation
    ) throws(EtcdError) {
        let request = try decode(Request.self, message)
        try checkTexts(of: operation(request))
        propose(operation(request), as: Proposal(field, request), token)
    }

    /// Rejects texts that would crash an etcd member: a name that is too long, and a string that is not UTF-8 if this
    /// member reports version 3.7. Earlier versions accept such a string.
    private func checkTexts(of operation: RaftOperation) throws(EtcdError) {
        if case .authUserAdd(let user) = operation { try AuthStore.checkLength(ofName: user.name, of: "user") }
        if case .authRoleAdd(let role) = operation { try AuthStore.checkLength(ofName: role.name, of: "role") }
        if node.etcdVersion >= .etcd37, operation.hasInvalidText {
            throw Self.malformed("string field contains invalid UTF-8")
        }
    }
}
