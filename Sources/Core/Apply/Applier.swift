package import Auth
package import EtcdMessages
package import MVCC
package import Primitives
package import Store

/// Applies committed entries in order. The result is the replicated state, which is equal on all members.
///
/// It depends only on the log and the stored state, not on the requester, clocks, caches or versions (ordering rule 4
/// in `docs/architecture.md`). It handles every possible entry: all members reject an invalid entry in the same way and
/// continue with the next one. Every entry advances the applied index, which is committed to the backend together with
/// the entry's effects (rule 3).
package final class Applier {
    package let settings: ApplySettings
    package let store: Store
    package let mvcc: MVCCStore
    package let cluster: Cluster
    package let leases: Lessor
    package let auth: AuthStore
    package let alarms: AlarmStore
    let decoder = MessageDecoder()

    /// Reads the stored state, and attaches the keys in `mvcc` to their leases.
    package static func open(store: Store, mvcc: MVCCStore, settings: ApplySettings) throws(ApplyError) -> Applier {
        let applier: Applier
        do throws(StoreError) {
            applier = try Applier(store: store, mvcc: mvcc, settings: settings)
        } catch {
            throw .store(error)
        }
        do throws(MVCCError) {
            try mvcc.attachLeases(to: applier.leases)
        } catch {
            switch error {
            case .etcd(let error): throw .store(.corrupt("leases of keys: \(error)"))
            case .store(let error): throw .store(error)
            }
        }
        return applier
    }

    private init(store: Store, mvcc: MVCCStore, settings: ApplySettings) throws(StoreError) {
        self.settings = settings
        self.store = store
        self.mvcc = mvcc
        cluster = try Cluster(store: store, maxLearnerCount: settings.maxLearnerCount)
        leases = try Lessor(store: store, minTTLSeconds: settings.minLeaseTTLSeconds)
        auth = try AuthStore(
            store: store, tokenLifetimeNanoseconds: settings.tokenLifetimeNanoseconds, tokenSigner: settings.tokenSigner
        )
        auth.intervalOrder = { [cluster] in (cluster.version ?? .etcd36) < .etcd37 ? .start : .startAndEnd }
        alarms = try AlarmStore(store: store)
    }

    /// Replaces `old` after a snapshot from the leader was installed.
    package func replace(_ old: Applier) {
        mvcc.replace(old.mvcc)
        auth.takeTokens(of: old.auth)
    }

    /// Applies the next committed entry. After an error, the member must stop.
    ///
    /// Ignores an entry whose effects are already in the store. This is safe because the state in memory, including the
    /// members, was read from the store, too.
    ///
    /// - Parameters:
    ///   - request: The request that the entry's data encodes; nil to decode the data.
    ///   - records: Returns the room for records in the response to the request with an ID. They could be many times as
    ///     large as the store. The effects of the entry do not depend on it.
    package func apply(
        _ entry: RaftEntry, request: LoggedRequest? = nil, records: (UInt64) -> RecordAllowance
    ) throws(ApplyError) -> ApplyOutcome {
        let index = LogIndex(entry.index)
        guard index > store.appliedIndex else { return ApplyOutcome() }
        let revision = mvcc.currentRevision
        let lateLearnerCount = cluster.lateLearners.count
        var outcome =
            switch entry.type {
            case .normal:
                if let request {
                    try apply(request, index: index, records: records)
                } else {
                    try applyNormal(entry.data ?? [], index: index, records: records)
                }
            case .confChange: applyConfChange(entry.data ?? [])
            case .confChangeV2: applyConfChangeV2(entry.data ?? [])
            default: ApplyOutcome(result: .failure(.malformedEntry("an entry of unknown type")))
            }
        if case .failure(let error) = outcome.result { try checkMemberIsKnown(error, at: index) }
        checkEffects(outcome, of: entry, earlierRevision: revision)
        if cluster.lateLearners.count != lateLearnerCount {
            outcome.confState = cluster.confState
            // A snapshot record after the addition's entry lacks the learner.
            outcome.forcesSnapshot = true
        }
        store.recordApplied(index: index, term: Term(entry.term))
        return outcome
    }

    private func checkMemberIsKnown(_ rejection: EtcdError, at index: LogIndex) throws(ApplyError) {
        if rejection == .attributesOfUnknownMember, settings.stopsAtUnknownMember { throw .unknownMember(index) }
    }

    private func checkEffects(_ outcome: ApplyOutcome, of entry: RaftEntry, earlierRevision: Int64) {
        assertAlways(
            outcome.confState == nil || entry.type != .normal, "only a configuration change changes Raft's voters")
        guard mvcc.currentRevision != earlierRevision else { return }
        assertAlways(mvcc.currentRevision - 1 == earlierRevision, "an entry creates at most one revision")
        assertAlways(entry.type == .normal && !mvcc.lastChanges.isEmpty, "a revision has the changes of a request")
        if case .failure(let error) = outcome.result {
            assertAlways(error == .noSpace || error == .responseOmitted, "a rejected request changes no key")
        }
    }
}

/// Settings for applying entries. They should be equal on all members of a cluster.
package struct ApplySettings: Sendable {
    /// The maximum size of the backend.
    package var quota = Quota(setting: 0)
    /// Minimum time to live of a lease in seconds: one and a half election timeouts, rounded up.
    package var minLeaseTTLSeconds: Int64 = 2
    /// Maximum number of learners (`--max-learners`).
    package var maxLearnerCount = 1
    /// Enables `ApplyError.unknownMember`. Offline tools have no quorum to protect.
    package var stopsAtUnknownMember = false

    /// True if lease checkpoints survive a restart even if the cluster version is below 3.6 (feature gate
    /// `LeaseCheckpointPersist`).
    package var persistsLeaseCheckpoints = false
    /// True if data of the v2 API is discarded instead of rejected (`--v2-deprecation=write-only-skip-check`).
    package var ignoresV2Data = false

    /// Time after which an unused simple token expires (`--auth-token-ttl`).
    package var tokenLifetimeNanoseconds = AuthStore.defaultTokenLifetimeNanoseconds
    /// Signs tokens; nil for simple tokens (`--auth-token`).
    package var tokenSigner: TokenSigner?

    package init() {}
}

/// An error that prevents a member from applying an entry. The member must stop, because its state would differ from
/// that of the others.
package enum ApplyError: Error, Equatable, CustomStringConvertible {
    case store(StoreError)
    /// A client of an etcd 3.5 member used the v2 API. What it wrote exists only there, and would be lost here.
    case clientV2Request
    /// The entry publishes a member whose addition was rejected here. With fewer voters than the cluster, this member
    /// could acknowledge writes without a quorum. etcd panics (v3.6 `membership/cluster.go`, `UpdateAttributes`).
    case unknownMember(LogIndex)

    package var description: String {
        switch self {
        case .store(let error): error.description
        case .clientV2Request:
            "detected disallowed v2 WAL for stage --v2-deprecation=write-only: the log contains a client request of the "
                + "v2 API; --v2-deprecation=write-only-skip-check discards it"
        case .unknownMember(let index):
            "failed to update; member unknown: entry \(index) starts a member that this one has not accepted; remove "
                + "this member from the cluster, and add it again with the highest --max-learners that the cluster has used"
        }
    }
}

/// Applies configuration changes.
extension Applier {
    func applyConfChange(_ data: Bytes) -> ApplyOutcome {
        guard let change = try? ConfChange(decoding: data) else {
            return ApplyOutcome(result: .failure(.malformedEntry("an undecodable configuration change")))
        }
        return applyConfChange(change)
    }

    /// Applies a `ConfChangeV2`, which etcd never creates. A change of a single member is applied like a `ConfChange`;
    /// other changes are rejected.
    func applyConfChangeV2(_ data: Bytes) -> ApplyOutcome {
        guard let changes = try? ConfChangeV2(decoding: data) else {
            return ApplyOutcome(result: .failure(.malformedEntry("an undecodable configuration change")))
        }
        guard let change = ConfChange(changes) else {
            return ApplyOutcome(result: .failure(.malformedEntry("a configuration change of several members")))
        }
        return applyConfChange(change)
    }

    private func applyConfChange(_ change: ConfChange) -> ApplyOutcome {
        var outcome = ApplyOutcome(requestID: change.id)
        do throws(EtcdError) {
            outcome.confState = try cluster.apply(change)
            outcome.result = .success(EncodedResponse(revision: 0, body: cluster.memberListBody()))
        } catch {
            // A restart can forget the change. The member must then stop instead of reaching another state.
            if settings.stopsAtUnknownMember { cluster.noteIfDisputed(change) }
            outcome.result = .failure(error)
        }
        return outcome
    }

    /// Applies only the changes to members and to the cluster version in an entry, although the store already contains
    /// its effects. `MembershipImage` uses this to reconstruct the members. Rejected changes have no effect, as when
    /// the entry was first applied.
    ///
    /// - Throws: `clientV2Request` and `unknownMember`, as `apply` does.
    package func applyMembershipAgain(_ entry: RaftEntry) throws(ApplyError) {
        if let change = ConfChange(entry) { return cluster.applyAgain(change) }
        guard entry.type == .normal else { return }
        let request = EntryRequest(entry.data ?? [], decoder)
        if case .old(let old) = request, old.isFromClient, !settings.ignoresV2Data { throw .clientV2Request }
        do throws(EtcdError) {
            try applyMembershipAgain(request)
        } catch {
            try checkMemberIsKnown(error, at: LogIndex(entry.index))
        }
    }

    private func applyMembershipAgain(_ request: EntryRequest) throws(EtcdError) {
        var outcome = ApplyOutcome()
        switch request {
        case .malformed: break
        case .old(let request): try applyOld(request, &outcome)
        case .current(let request), .deep(let request, _):
            if case .clusterVersionSet(let set) = request.operation { _ = try cluster.setVersion(set.ver) }
            guard case .clusterMemberAttrSet(let set) = request.operation, let attributes = set.memberAttributes else {
                return
            }
            try cluster.setAttributes(MemberID(set.memberID), name: attributes.name, clientURLs: attributes.clientURLs)
        }
    }
}

extension ConfChange {
    /// The membership change in a log entry; nil for other entries and for malformed changes.
    package init?(_ entry: RaftEntry) {
        switch entry.type {
        case .confChange:
            guard let change = try? ConfChange(decoding: entry.data ?? []) else { return nil }
            self = change
        case .confChangeV2:
            guard let changes = try? ConfChangeV2(decoding: entry.data ?? []) else { return nil }
            self.init(changes)
        default: return nil
        }
    }

    /// Converts a change from Raft's newer form; nil if it changes several members.
    fileprivate init?(_ changes: ConfChangeV2) {
        guard let single = changes.changes.first, changes.changes.count == 1, changes.transition == .auto else {
            return nil
        }
        self.init()
        type = single.type
        nodeID = single.nodeID
        context = changes.context
    }
}
