package import Auth
package import EtcdMessages
internal import MVCC
package import Primitives
internal import Store

/// Applies requests.
extension Applier {
    /// Applies the request of an entry. An empty entry is the first one of a new leader and has no effect.
    func applyNormal(_ data: Bytes, index: LogIndex, records: (UInt64) -> RecordAllowance) throws(ApplyError)
        -> ApplyOutcome
    {
        if data.isEmpty { return ApplyOutcome() }
        switch EntryRequest(data, decoder) {
        case .malformed:
            return ApplyOutcome(result: .failure(.malformedEntry("an undecodable request")))
        case .old(let request):
            if request.isFromClient, !settings.ignoresV2Data { throw .clientV2Request }
            return outcome(requestID: request.id) { outcome throws(EtcdError) in
                try applyOld(request, &outcome)
            }
        case .current(let request):
            return try apply(request, index: index, records: records)
        case .deep(let request, let txn):
            return try apply(request, deepTxn: txn, index: index, records: records)
        }
    }

    /// - Parameter deepTxn: The transaction to execute instead of the request's, which then serves only the checks.
    func apply(
        _ request: LoggedRequest, deepTxn: FlatTxn? = nil, index: LogIndex, records: (UInt64) -> RecordAllowance
    ) throws(ApplyError) -> ApplyOutcome {
        var outcome = ApplyOutcome(requestID: request.id)
        do throws(MVCCError) {
            guard var operation = request.operation else {
                throw .etcd(.malformedEntry("a request without an operation"))
            }
            outcome.operation = AppliedOperation(operation)
            try check(operation, request.credentials)
            if let deepTxn, case .txn = operation { operation = .txn(try mvcc.chosenOperations(of: deepTxn)) }
            let isWithinQuota = settings.quota.admits(operation, databaseByteCount: settings.quota.byteCount(of: store))
            let id = outcome.requestID
            let response = try execute(operation, index: index, records: records(id), &outcome)
            // The request is executed even if it exceeds the quota, because all members must have the same state. Only
            // the response is an error.
            if !isWithinQuota { reached(.applyOutOfSpace) }
            outcome.result = isWithinQuota ? .success(response) : .failure(.noSpace)
        } catch {
            switch error {
            case .etcd(let error): outcome.result = .failure(error)
            case .store(let error): throw .store(error)
            }
        }
        return outcome
    }

    /// Returns the error of an operation if it were applied now, for the errors that not every etcd release detects
    /// when it applies the entry (`docs/internals/apply-rules.md`). Changes nothing.
    package func disputedRejection(of operation: RaftOperation, _ credentials: Credentials) -> EtcdError? {
        do throws(MVCCError) {
            switch operation {
            case .txn(let txn):
                try check(operation, credentials)
                try mvcc.checkBeforeProposal(txn, leases: leases)
            case .authRoleGrantPermission(let request):
                try check(operation, credentials)
                if let permission = request.perm, !AuthStore.isValidRange(permission) { return .invalidAuthMgmt }
            default:
                // etcd 3.5 obeys only the last change of the alarms, and checks no permissions while one is active
                // (v3.5.33 `server/etcdserver/apply.go`, `Alarm`). etcd 3.7 crashes at an invalid text, so a sender
                // without permission must not add one to the log.
                if alarms.hasNoSpace || alarms.hasCorrupt || auth.isEnabled && operation.hasInvalidText {
                    try check(operation, credentials)
                }
            }
            return nil
        } catch {
            // An error of the store stops the member when it applies the entry.
            return if case .etcd(let error) = error { error } else { nil }
        }
    }

    /// Checks the active alarms, then the permissions (etcd v3.6 `server/etcdserver/apply/uber_applier.go`).
    private func check(_ operation: RaftOperation, _ credentials: Credentials) throws(MVCCError) {
        do throws(EtcdError) {
            try alarms.check(operation)
            try auth.check(.operation(operation), at: .execution, credentials, leases: leases)
        } catch {
            throw .etcd(error)
        }
    }

    private func execute(
        _ operation: RaftOperation, index: LogIndex, records: @autoclosure () -> RecordAllowance,
        _ outcome: inout ApplyOutcome
    ) throws(MVCCError) -> EncodedResponse {
        switch operation {
        case .range(let request):
            // Only etcd members propose ranges, so no client waits for one here.
            _ = try mvcc.openRange(request)
            return response([])
        case .put(let request):
            return try mvcc.put(request, leases: leases)
        case .deleteRange(let request):
            return try mvcc.deleteRange(request, leases: leases, records: records())
        case .txn(let request):
            return try mvcc.txn(request, leases: leases, records: records())
        case .compaction(let request):
            // A compaction that is rejected because it was already requested must also wait until it is finished.
            defer { if request.physical { outcome.physicalCompaction = mvcc.compactedRevision } }
            return try mvcc.compact(to: request.revision)
        case .leaseRevoke(let request):
            return try revoke(LeaseID(request.id), &outcome)
        default:
            do throws(EtcdError) {
                return response(try executeWithoutKeys(operation, index: index, &outcome))
            } catch {
                throw .etcd(error)
            }
        }
    }

    /// Executes a request that does not access keys.
    ///
    /// - Returns: The encoded response without its header.
    private func executeWithoutKeys(
        _ operation: RaftOperation, index: LogIndex, _ outcome: inout ApplyOutcome
    ) throws(EtcdError) -> Bytes {
        switch operation {
        case .clusterVersionSet(let request):
            outcome.forcesSnapshot = try cluster.setVersion(request.ver)
        case .clusterMemberAttrSet(let request):
            guard let attributes = request.memberAttributes else {
                throw .malformedEntry("a member update without attributes")
            }
            try cluster.setAttributes(
                MemberID(request.memberID), name: attributes.name, clientURLs: attributes.clientURLs)
        case .downgradeInfoSet(let request):
            cluster.setDowngrade(DowngradeState(isEnabled: request.enabled, targetVersion: request.ver))
            var response = DowngradeResponse()
            response.version = cluster.shortVersion
            return response.encoded()
        case .downgradeVersionTest:
            break
        case .leaseGrant(let request):
            return try grant(request, &outcome)
        case .leaseCheckpoint(let request):
            checkpoint(request, &outcome)
        case .alarm(let request):
            var response = AlarmResponse()
            response.alarms = try alarms.apply(request)
            return response.encoded()
        default:
            return try auth.execute(operation, index: index, &outcome.userChange)
        }
        return []
    }

    private func response(_ body: Bytes) -> EncodedResponse {
        EncodedResponse(revision: mvcc.currentRevision, body: body)
    }

    // MARK: Leases

    private func grant(_ request: LeaseGrantRequest, _ outcome: inout ApplyOutcome) throws(EtcdError) -> Bytes {
        let lease = try leases.grant(LeaseID(request.id), ttlSeconds: request.ttl)
        var response = LeaseGrantResponse()
        response.id = lease.id.rawValue
        response.ttl = lease.grantedTTLSeconds
        guard let index = leases.index(of: lease.id) else { unreachable("a granted lease exists") }
        outcome.leaseChange = .granted(index: index)
        return response.encoded()
    }

    /// Revokes a lease: deletes its keys in key order at one revision, then the lease.
    private func revoke(_ id: LeaseID, _ outcome: inout ApplyOutcome) throws(MVCCError) -> EncodedResponse {
        guard let keys = leases.lease(id)?.sortedKeys else { throw .etcd(.leaseNotFound) }
        if !keys.isEmpty {
            reached(.applyLeaseWithKeysRevoked)
            _ = try mvcc.deleteKeys(keys, leases: leases)
        }
        guard let index = leases.remove(id) else { unreachable("the deletion of its keys does not remove a lease") }
        outcome.leaseChange = .removed(id, index: index)
        return response([])
    }

    private func checkpoint(_ request: LeaseCheckpointRequest, _ outcome: inout ApplyOutcome) {
        let isPersistent = settings.persistsLeaseCheckpoints || cluster.version.map { $0 >= .etcd36 } ?? false
        for checkpoint in request.checkpoints {
            leases.checkpoint(
                LeaseID(checkpoint.id), remainingTTLSeconds: checkpoint.remainingTTL, isPersistent: isPersistent)
        }
        outcome.leaseChange = .checkpointed(request.checkpoints.map { LeaseID($0.id) })
    }

    // MARK: v2 requests

    private func outcome(
        requestID: UInt64, _ body: (inout ApplyOutcome) throws(EtcdError) -> Void
    ) -> ApplyOutcome {
        var outcome = ApplyOutcome(requestID: requestID)
        do throws(EtcdError) {
            try body(&outcome)
        } catch {
            outcome.result = .failure(error)
        }
        return outcome
    }

    /// Applies a request of the v2 API. Members up to etcd 3.5 create two of them, to publish their attributes and the
    /// cluster version (etcd v3.6 `server/etcdserver/apply_v2.go`).
    func applyOld(_ request: V2Request, _ outcome: inout ApplyOutcome) throws(EtcdError) {
        outcome.operation = .oldPut
        switch OldRequest(request) {
        case .attributes(let member, let name, let clientURLs):
            try cluster.setAttributes(member, name: name, clientURLs: clientURLs)
        case .version(let version):
            outcome.forcesSnapshot = try cluster.setVersion(version)
        case nil:
            throw .malformedEntry("a request of the v2 API")
        }
    }
}

/// The contents of an `InternalRaftRequest`, which has a field for each kind of operation and is expensive to copy.
package struct LoggedRequest {
    let id: UInt64
    let credentials: Credentials
    let operation: RaftOperation?

    /// Creates the request of an entry that consists of a header and an operation.
    package init(_ operation: RaftOperation, header: RequestHeader) {
        id = header.id
        credentials = Credentials(header)
        self.operation = operation
    }

    init(_ request: borrowing InternalRaftRequest) {
        id = request.id != 0 ? request.id : request.header?.id ?? 0
        credentials = Credentials(request.header)
        operation = request.operation
    }
}

/// The request in an entry's data.
enum EntryRequest {
    case current(LoggedRequest)
    /// A request whose transaction is too deep for a `TxnRequest`. Only members of etcd propose it.
    indirect case deep(LoggedRequest, FlatTxn)
    /// A request of the v2 API.
    indirect case old(V2Request)
    case malformed

    /// Decodes an entry's data. Field 2 is checked first. In an `InternalRaftRequest` it contains a v2 request. In a
    /// plain v2 request it contains the method, which is not a valid message (etcd v3.6 `server/etcdserver/server.go`,
    /// `applyEntryNormal`).
    init(_ data: Bytes, _ decoder: MessageDecoder) {
        do throws(MessageError) {
            let request = try unsafe decoder.decode(InternalRaftRequest.self, data.span.bytes)
            if request.v2.isEmpty {
                self = .current(LoggedRequest(request))
                return
            }
            if let old = try? V2Request(decoding: request.v2) {
                self = .old(old)
                return
            }
        } catch {
            if case .nestedTooDeeply = error, let (txn, request) = try? FlatTxn.decode(entry: data) {
                self = .deep(LoggedRequest(request), txn)
                return
            }
        }
        // Other messages can also decode as a v2 request, but then have no method.
        self = if let old = try? V2Request(decoding: data), !old.method.isEmpty { .old(old) } else { .malformed }
    }
}

/// A v2 request created by a member.
enum OldRequest {
    case attributes(of: MemberID, name: Bytes, clientURLs: [Bytes])
    case version(Bytes)

    init?(_ request: V2Request) {
        guard request.method == Bytes(text: "PUT") else { return nil }
        if request.path == Bytes(text: "/0/version") {
            self = .version(request.val)
            return
        }
        let parts = request.path.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map { Bytes($0) }
        guard parts.count == 5, parts[0].isEmpty, parts[1] == Bytes(text: "0"), parts[2] == Bytes(text: "members"),
            let id = MemberID(hexadecimal: parts[3]), parts[4] == Bytes(text: "attributes"),
            let json = try? JSONValue.parse(request.val), let attributes = ClusterMember(json: json)
        else { return nil }
        self = .attributes(of: id, name: attributes.name, clientURLs: attributes.clientURLs)
    }
}

extension V2Request {
    /// True if a client of the v2 API made the request. Members of etcd 3.5 make two requests themselves: they set
    /// their attributes and the cluster version (etcd v3.6 `server/etcdserver/apply_v2.go`, `v2ToV3Request`).
    var isFromClient: Bool {
        switch method.text {
        case "PUT": !Self.isMemberPath(path.text)
        case "POST", "DELETE", "QGET", "SYNC": true
        default: false
        }
    }

    private static func isMemberPath(_ path: String) -> Bool {
        if path == "/0/version" { return true }
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        return parts.count == 5 && parts[0].isEmpty && parts[1] == "0" && parts[2] == "members"
            && (1...16).contains(parts[3].utf8.count) && parts[3].allSatisfy(\.isHexDigit) && parts[4] == "attributes"
    }
}
