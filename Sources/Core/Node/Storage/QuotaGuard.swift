internal import Apply
internal import EtcdMessages
internal import Primitives
internal import Store

/// Checks the size of the database before a request is proposed (etcd v3.6 `server/etcdserver/api/v3rpc/quota.go`).
package final class QuotaGuard {
    /// Maximum cost of a request that may use the reserve: a lease, a lock, or a leader election or compaction of
    /// Kubernetes.
    private static let smallCost = 1280

    private let state: NodeState
    private let proposals: Proposals
    /// Requests rejected for lack of space. Their responses wait until the NOSPACE alarm is applied.
    private var rejected: [RequestToken] = []
    private var isRaisingAlarm = false

    init(_ state: NodeState, proposals: Proposals) {
        self.state = state
        self.proposals = proposals
    }

    /// Returns whether the quota allows a request. If not, this method rejects the request itself, after the NOSPACE
    /// alarm is raised on all members.
    ///
    /// - Parameter cost: The size in bytes, as estimated by `QuotaCost`.
    package func admits(cost: Int, _ token: RequestToken) -> Bool {
        let quota = state.applier.settings.quota
        let byteCount = quota.byteCount(of: state.store)
        let reserve =
            cost <= Self.smallCost ? 0 : Int(quota.limitByteCount ?? 0) / 100 * state.settings.space.reservePercent
        guard !quota.admits(cost: cost, databaseByteCount: byteCount + reserve) else { return true }
        var alarm = AlarmMember()
        alarm.memberID = state.memberID.rawValue
        alarm.alarm = .noSpace
        // An alarm would also block the requests for which the reserve is kept.
        guard reserve == 0, !state.applier.alarms.alarms.contains(alarm) else {
            state.reject(token, .noSpace)
            return false
        }
        rejected.append(token)
        raiseAlarm()
        return false
    }

    /// Handles an entry whose result is `NoSpace`. The quota also limits a member whose entries come from other members
    /// (etcd v3.6 `server/etcdserver/server.go`, `applyEntryNormal`).
    func entryLackedSpace() {
        if !state.applier.alarms.hasNoSpace { raiseAlarm() }
    }

    /// Proposes the NOSPACE alarm, unless its proposal is already in progress.
    private func raiseAlarm() {
        if exchange(&isRaisingAlarm, with: true) { return }
        var request = AlarmRequest()
        request.action = .activate
        request.memberID = state.memberID.rawValue
        request.alarm = .noSpace
        proposals.propose(Proposal(.alarm, request)) { [unowned self] _ in
            isRaisingAlarm = false
            let tokens = rejected
            rejected = []
            for token in tokens { state.reject(token, .noSpace) }
        }
    }
}
