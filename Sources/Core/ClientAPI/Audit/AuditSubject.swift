internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Primitives

/// What a request concerns, for the audit log: keys, leases, users, roles or members.
///
/// The keys are those whose permissions the request needs (`AuthorizedRequest.permittedSenders`), including nested
/// operations.
struct AuditSubject {
    private(set) var members: [JSONMember] = []
    private let decoder: MessageDecoder

    /// Maximum number of key ranges in a record. `omitted_keys` contains the number of further ones.
    private static let maxRangeCount = 300

    /// Reads a request. A malformed one has no subject; its record contains the error.
    init(_ method: EtcdMethod, _ message: RawSpan, _ decoder: MessageDecoder) {
        self.decoder = decoder
        switch method {
        case .range, .put, .deleteRange, .txn, .compact, .rangeStream, .watch, .prefixes: addKeys(method, message)
        case .leaseGrant, .leaseRevoke, .leaseTimeToLive, .leaseKeepAlive: addLease(method, message)
        case .memberAdd, .memberRemove, .memberUpdate, .memberPromote: addMember(method, message)
        case .authenticate, .userAdd, .userGet, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole:
            addUser(method, message)
        case .roleAdd, .roleGet, .roleDelete, .roleGrantPermission, .roleRevokePermission: addRole(method, message)
        case .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign: addLock(method, message)
        case .leaseLeases, .memberList, .alarm, .status, .hash, .hashKV, .moveLeader, .downgrade, .defragment,
            .snapshot, .authEnable, .authDisable, .authStatus, .userList, .roleList:
            break
        }
    }

    private func decode<Request: EtcdMessage>(_ type: Request.Type, _ message: RawSpan) -> Request {
        (try? decoder.decode(type, message)) ?? Request()
    }

    // MARK: Keys

    private mutating func addKeys(_ method: EtcdMethod, _ message: RawSpan) {
        let request: AuthorizedRequest
        switch method {
        case .put: request = .operation(.put(decode(PutRequest.self, message)))
        case .deleteRange: request = .operation(.deleteRange(decode(DeleteRangeRequest.self, message)))
        case .txn: request = .operation(.txn(decode(TxnRequest.self, message)))
        case .rangeStream: request = .rangeStream(decode(RangeRequest.self, message))
        case .prefixes: request = .operation(.range(decode(PrefixesRequest.self, message).range))
        case .compact:
            members.append(JSONMember("compact_revision", .number(decode(CompactionRequest.self, message).revision)))
            return
        case .watch:
            guard case .create(let create) = decode(WatchRequest.self, message).requestUnion else { return }
            request = .watch(key: create.key, rangeEnd: create.rangeEnd)
        default: request = .operation(.range(decode(RangeRequest.self, message)))
        }
        let requirements = request.permittedSenders(at: .execution).requirements
        let ranges = requirements.prefix(Self.maxRangeCount).compactMap { Self.range($0) }
        if !ranges.isEmpty { members.append(JSONMember("keys", .array(ranges))) }
        if requirements.count > Self.maxRangeCount {
            members.append(JSONMember("omitted_keys", .number(requirements.count - Self.maxRangeCount)))
        }
    }

    private static func range(_ requirement: AuthRequirement) -> JSONValue? {
        var range: [JSONMember] = []
        switch requirement {
        case .access(let key, let rangeEnd, let right):
            range.add("key", text: key)
            if !rangeEnd.isEmpty { range.add("range_end", text: rangeEnd) }
            range.append(JSONMember("access", .string(text: "\(right)")))
        case .leaseKeys(let lease, let right):
            range.append(JSONMember("lease", .number(lease.rawValue)))
            range.append(JSONMember("access", .string(text: "\(right)")))
        case .administrator, .administratorOrUser, .administratorOrRole: return nil
        }
        return .object(range)
    }

    private mutating func addLock(_ method: EtcdMethod, _ message: RawSpan) {
        switch method {
        case .lock: members.add("name", text: decode(LockRequest.self, message).name)
        case .unlock: members.add("key", text: decode(UnlockRequest.self, message).key)
        case .campaign: members.add("name", text: decode(CampaignRequest.self, message).name)
        case .proclaim: members.add("key", text: decode(ProclaimRequest.self, message).leader?.key ?? [])
        case .resign: members.add("key", text: decode(ResignRequest.self, message).leader?.key ?? [])
        default: members.add("name", text: decode(LeaderRequest.self, message).name)
        }
    }

    // MARK: Leases and members

    private mutating func addLease(_ method: EtcdMethod, _ message: RawSpan) {
        let id =
            switch method {
            case .leaseGrant: decode(LeaseGrantRequest.self, message).id
            case .leaseRevoke: decode(LeaseRevokeRequest.self, message).id
            case .leaseTimeToLive: decode(LeaseTimeToLiveRequest.self, message).id
            default: decode(LeaseKeepAliveRequest.self, message).id
            }
        members.append(JSONMember("lease", .number(id)))
    }

    private mutating func addMember(_ method: EtcdMethod, _ message: RawSpan) {
        var urls: [Bytes] = []
        var id: UInt64 = 0
        switch method {
        case .memberAdd: urls = decode(MemberAddRequest.self, message).peerURLs
        case .memberRemove: id = decode(MemberRemoveRequest.self, message).id
        case .memberPromote: id = decode(MemberPromoteRequest.self, message).id
        default:
            let request = decode(MemberUpdateRequest.self, message)
            (id, urls) = (request.id, request.peerURLs)
        }
        // Like etcd's log, IDs of members are hexadecimal.
        if id != 0 { members.append(JSONMember("member", .string(text: String(id, radix: 16)))) }
        if let url = urls.first { members.add("peer_url", text: url) }
    }

    // MARK: Users and roles

    private mutating func addUser(_ method: EtcdMethod, _ message: RawSpan) {
        var role: Bytes?
        let name: Bytes
        switch method {
        case .authenticate: name = decode(AuthenticateRequest.self, message).name
        case .userAdd: name = decode(AuthUserAddRequest.self, message).name
        case .userGet: name = decode(AuthUserGetRequest.self, message).name
        case .userDelete: name = decode(AuthUserDeleteRequest.self, message).name
        case .userChangePassword: name = decode(AuthUserChangePasswordRequest.self, message).name
        case .userGrantRole:
            let request = decode(AuthUserGrantRoleRequest.self, message)
            (name, role) = (request.user, request.role)
        default:
            let request = decode(AuthUserRevokeRoleRequest.self, message)
            (name, role) = (request.name, request.role)
        }
        members.add("target_user", text: name)
        if let role { members.add("target_role", text: role) }
    }

    private mutating func addRole(_ method: EtcdMethod, _ message: RawSpan) {
        var range: (key: Bytes, end: Bytes)?
        let name: Bytes
        switch method {
        case .roleAdd: name = decode(AuthRoleAddRequest.self, message).name
        case .roleGet: name = decode(AuthRoleGetRequest.self, message).role
        case .roleDelete: name = decode(AuthRoleDeleteRequest.self, message).role
        case .roleGrantPermission:
            let request = decode(AuthRoleGrantPermissionRequest.self, message)
            name = request.name
            range = request.perm.map { ($0.key, $0.rangeEnd) }
        default:
            let request = decode(AuthRoleRevokePermissionRequest.self, message)
            name = request.role
            range = (request.key, request.rangeEnd)
        }
        members.add("target_role", text: name)
        guard let range else { return }
        members.add("key", text: range.key)
        if !range.end.isEmpty { members.add("range_end", text: range.end) }
    }
}
