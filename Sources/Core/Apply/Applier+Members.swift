package import EtcdMessages
internal import MVCC
internal import Primitives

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
            outcome.result = .failure(error)
        }
        return outcome
    }

    /// Applies only the changes to members and to the cluster version in an entry, although the store already contains
    /// its effects. `MembershipImage` uses this to reconstruct the members. Rejected changes have no effect, as when
    /// the entry was first applied.
    ///
    /// - Throws: `clientV2Request`, as `apply` does.
    package func applyMembershipAgain(_ entry: RaftEntry) throws(ApplyError) {
        switch entry.type {
        case .confChange: _ = applyConfChange(entry.data ?? [])
        case .confChangeV2: _ = applyConfChangeV2(entry.data ?? [])
        case .normal: try applyMembershipAgain(EntryRequest(entry.data ?? [], decoder))
        default: break
        }
    }

    private func applyMembershipAgain(_ request: EntryRequest) throws(ApplyError) {
        var outcome = ApplyOutcome()
        switch request {
        case .malformed: break
        case .old(let request):
            if request.isFromClient, !settings.ignoresV2Data { throw .clientV2Request }
            try? applyOld(request, &outcome)
        case .current(let request), .deep(let request, _):
            if let set = request.clusterVersionSet { _ = try? cluster.setVersion(set.ver) }
            guard let set = request.clusterMemberAttrSet, let attributes = set.memberAttributes else { return }
            try? cluster.setAttributes(
                MemberID(set.memberID), name: attributes.name, clientURLs: attributes.clientURLs)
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
