internal import Apply
package import Auth
internal import DequeModule
internal import EtcdMessages
package import Primitives
internal import Raft

/// Membership changes (etcd v3.6 `server/etcdserver/server.go`, `AddMember`, `RemoveMember`, `UpdateMember`,
/// `PromoteMember`, `configure`).
///
/// Only one change at a time is in the log, and the others wait. In etcd, such a change is dropped and its client waits
/// for the timeout.
package final class MemberChanges: Component {
    private struct Waiter {
        var token: RequestToken
        var change: MemberChange
        /// Time at which the client stops waiting, in nanoseconds of the monotonic clock.
        var deadline: UInt64
        /// The client's token, which the leader requires for a promotion.
        var userToken: Bytes?
        /// Whether this member has applied the entries that were committed when the change arrived.
        var hasCaughtUp = false
    }

    private enum Stage {
        case proposed(requestID: UInt64)
        /// A removal that has left this member as the sole voter waits until the synced commit index includes it.
        case applied(LogIndex, EncodedResponse)
    }

    private let state: NodeState
    private let peers: Peers
    private let leadership: Leadership
    private let leaderRequests: LeaderRequests
    private let reads: Reads
    /// In the order of their deadlines.
    private var waiting: Deque<Waiter> = []
    /// The change in the log; nil if there is none, or if its client has timed out.
    private var proposed: (stage: Stage, waiter: Waiter)?

    /// Maximum number of waiting changes. Further ones are rejected.
    private static let maxWaitingCount = 1000
    /// Time for which a member must have been connected to count as healthy, in nanoseconds.
    private static let healthInterval: UInt64 = 5_000_000_000

    init(_ state: NodeState, peers: Peers, leadership: Leadership, leaderRequests: LeaderRequests, reads: Reads) {
        self.state = state
        self.peers = peers
        self.leadership = leadership
        self.leaderRequests = leaderRequests
        self.reads = reads
    }

    // MARK: Requests

    /// Adds a member with the given peer URLs. Its id is a hash of the URLs and the time.
    package func add(
        peerURLs: [Bytes], isLearner: Bool, from sender: Sender = .anonymous, _ token: RequestToken
    ) {
        do throws(EtcdError) {
            // As in etcd, invalid URLs take precedence over missing permissions.
            let urls = try PeerURL.list(peerURLs)
            try state.check(.memberChange, sender)
            let id = MemberID(peerURLs: urls, clusterToken: [], unixSeconds: state.unixSeconds)
            change(.add(ClusterMember(id: id, peerURLs: urls, isLearner: isLearner)), token)
        } catch {
            state.reject(token, error)
        }
    }

    package func remove(_ id: MemberID, _ token: RequestToken) {
        change(.remove(id), token)
    }

    /// Replaces the peer URLs of a member. As in etcd, they are not normalized. Only white space around them is
    /// removed, because it crashes etcd members.
    package func update(_ id: MemberID, peerURLs: [Bytes], _ token: RequestToken) {
        change(.update(id, peerURLs: peerURLs.map(PeerURL.trimmed)), token)
    }

    /// Promotes a learner to a voter.
    ///
    /// - Parameter userToken: The token of the client's user, which the leader requires from followers.
    package func promote(_ id: MemberID, userToken: Bytes? = nil, _ token: RequestToken) {
        change(.promote(id), userToken: userToken, token)
    }

    private func change(_ change: MemberChange, userToken: Bytes? = nil, _ token: RequestToken) {
        add(Waiter(token: token, change: change, deadline: state.requestDeadline, userToken: userToken))
    }

    private func add(_ waiter: Waiter) {
        guard waiting.count < Self.maxWaitingCount else { return reject(waiter, .tooManyRequests) }
        if !state.hasLeader {
            if case .promote(let id) = waiter.change { return forwardPromotion(of: id, waiter) }
            // Reject an invalid change at once, although a valid one would wait for a leader.
            guard checkQuorum(for: waiter) else { return }
        }
        // Only a change that has already waited elsewhere can have an earlier deadline than others.
        let index = waiting.lastIndex { $0.deadline <= waiter.deadline }.map { $0 + 1 } ?? 0
        waiting.insert(waiter, at: index)
        step()
    }

    /// Returns whether the cluster would have a working quorum after a change. If not, rejects the change.
    private func checkQuorum(for waiter: Waiter) -> Bool {
        do throws(EtcdError) {
            try state.applier.cluster.checkQuorum(
                for: waiter.change, isStrict: state.settings.isReconfigurationStrict, reach(for: waiter.change))
            return true
        } catch {
            reject(waiter, error)
            return false
        }
    }

    /// Queues a change again once this follower has applied all committed entries. The client may have completed the
    /// previous change at another member, and both the checks and the entry depend on its result.
    private func catchUp(for waiter: Waiter) {
        guard checkQuorum(for: waiter) else { return }
        reads.afterCommittedEntries(for: waiter.token, deadline: waiter.deadline) { [unowned self] result in
            var waiter = waiter
            if case .success = result { waiter.hasCaughtUp = true }
            if case .failure(.timeout) = result { timeOut(waiter) } else { add(waiter) }
        }
    }

    // MARK: Proposing

    var nextDeadline: UInt64 { min(proposed?.waiter.deadline ?? .max, waiting.first?.deadline ?? .max) }

    /// Rejects the changes that have timed out. A change in the log may still be applied.
    func tick() {
        guard state.now >= nextDeadline else { return }
        var expired: [Waiter] = []
        if let proposed, proposed.waiter.deadline <= state.now {
            expired.append(proposed.waiter)
            self.proposed = nil
        }
        expired += waiting.filter { $0.deadline <= state.now }
        waiting.removeAll { $0.deadline <= state.now }
        expired.forEach(timeOut)
    }

    private func timeOut(_ waiter: Waiter) {
        reject(waiter, leadership.timeoutError(since: waiter.deadline - state.settings.requestTimeoutNanoseconds))
    }

    /// Proposes waiting changes one at a time. Each is checked against the members that result from the previous one.
    /// Without a leader, all changes wait.
    func step() {
        while canPropose, let next = waiting.popFirst() {
            if case .promote(let id) = next.change, !state.isLeader {
                forwardPromotion(of: id, next)
                continue
            }
            guard state.isLeader || next.hasCaughtUp else {
                catchUp(for: next)
                continue
            }
            do throws(EtcdError) {
                try state.applier.cluster.check(
                    next.change, isStrict: state.settings.isReconfigurationStrict, reach(for: next.change))
                proposed = (.proposed(requestID: try propose(next.change)), next)
            } catch {
                reject(next, error)
            }
        }
    }

    /// Whether a change can be proposed now. A leader must first have applied an entry of its own term and all earlier
    /// changes, including those of other members. During a leadership transfer, the change is proposed anyway, so that
    /// it is rejected at once.
    private var canPropose: Bool {
        guard !waiting.isEmpty, proposed == nil else { return false }
        guard state.isLeader else { return state.hasLeader }
        return state.hasAppliedEntryOfTerm
            && (state.raft.canChangeConfiguration || state.raft.leadTransferee != nil)
    }

    /// Returns the members that this member can reach, and whether the learner to be promoted is in sync (etcd v3.6
    /// `server/etcdserver/server.go`, `isLearnerReady`).
    private func reach(for change: MemberChange) -> MemberReach {
        var reach = MemberReach(own: state.memberID)
        let healthyStart = state.now > Self.healthInterval ? state.now - Self.healthInterval : 0
        for member in state.applier.cluster.members {
            guard let start = peers.connectionStart(of: member.id) else { continue }
            reach.connected.append(member.id)
            if start <= healthyStart { reach.steady.append(member.id) }
        }
        if case .promote(let id) = change, let progress = state.raft.progress(of: id) {
            let syncedIndex = state.raft.log.syncedIndex
            reach.isLearnerInSync = Double(progress.match.rawValue) >= 0.9 * Double(syncedIndex.rawValue)
        }
        return reach
    }

    /// Appends a change to the log, and returns its request ID. Requires `canPropose`.
    private func propose(_ memberChange: MemberChange) throws(EtcdError) -> UInt64 {
        var current = memberChange
        // The role can have changed while the update waited.
        if case .update(let id, let peerURLs, _) = memberChange {
            current = .update(id, peerURLs: peerURLs, isLearner: state.applier.cluster.member(id)?.isLearner == true)
        }
        var change = current.confChange
        if case .add(let member) = current, member.isLearner {
            let context = ConfChangeContext(member: member, maxLearnerCount: state.settings.maxLearnerCount)
            change.context = context.encoded()
        }
        change.id = state.requestIDs.next()
        let data = change.encoded()
        guard data.count <= state.settings.maxRequestByteCount else { throw .requestTooLarge }
        do throws(Raft.ProposalError) {
            _ = try state.raft.propose(type: .confChange, data: data)
        } catch {
            throw .proposalDropped
        }
        return change.id
    }

    // MARK: Results

    /// Responds to the client whose change was applied or rejected, if it still waits. The response contains the
    /// current members.
    func complete(_ requestID: UInt64, _ result: Result<EncodedResponse, EtcdError>) {
        guard case (.proposed(requestID), let waiter)? = proposed else { return }
        proposed = nil
        switch (result, waiter.change) {
        case (.success, .add(let member)):
            var response = MemberAddResponse()
            response.member = member.message
            response.members = state.applier.cluster.members.map(\.message)
            respond(waiter, response)
        case (.success(let response), .remove) where state.raft.configuration.isSoleVoter(state.memberID):
            proposed = (.applied(state.raft.log.appliedIndex, response), waiter)
            logSynced()
        case (.success(let response), let change):
            if case .promote = change { state.measurements.promoted() }
            state.respond(waiter.token, .success(response))
        case (.failure(let error), _): reject(waiter, error)
        }
    }

    /// Confirms a removal once a restart of the sole voter would find it committed.
    func logSynced() {
        guard case (.applied(let index, let response), let waiter)? = proposed,
            index <= state.log.syncedCommitIndex || Canary.removalConfirmedEarly.isChosen
        else { return }
        proposed = nil
        state.respond(waiter.token, .success(response))
    }

    /// The header of cluster responses has no revision (etcd v3.6 `server/etcdserver/api/v3rpc/member.go`).
    private func respond(_ waiter: Waiter, _ response: some EtcdMessage) {
        state.respond(waiter.token, .success(EncodedResponse(revision: 0, body: response.encoded())))
    }

    /// Rejects a client's change. Only the leader counts failed promotions, with etcd's text for the reason (etcd v3.6
    /// `server/etcdserver/server.go`, `PromoteMember`, `api/membership/errors.go`).
    private func reject(_ waiter: Waiter, _ error: EtcdError) {
        if case .promote = waiter.change, state.isLeader {
            let reason =
                switch error {
                case .memberNotFound: "membership: ID not found"
                case .memberNotLearner: "membership: can only promote a learner member"
                default: error.message
                }
            state.measurements.promotionFailed(reason)
        }
        state.reject(waiter.token, error)
    }

    // MARK: Promotion by the leader

    /// Only the leader knows whether a learner is in sync.
    private func forwardPromotion(of id: MemberID, _ waiter: Waiter) {
        let request = PeerRequest.Kind.promote(id, userToken: waiter.userToken)
        leaderRequests.forward(request, waiter.token, deadline: waiter.deadline) { [unowned self] outcome in
            switch outcome {
            case .isLeader: add(waiter)
            case .response(.success(.promoted(let members))):
                var response = MemberPromoteResponse()
                response.members = members.map(\.message)
                respond(waiter, response)
            case .response(.failure(.rejected(let status, let text))):
                guard let error = Self.promotionError(status, text) else { return false }
                state.reject(waiter.token, error)
            case .response: return false
            }
            return true
        }
    }

    /// Returns the error for a rejected promotion; nil if the reason is temporary and the request should be repeated
    /// (etcd v3.6 `server/etcdserver/server.go`, `PromoteMember`; `cluster_util.go`, `promoteMemberHTTP`).
    private static func promotionError(_ status: Int, _ text: String) -> EtcdError? {
        switch status {
        case 404: .memberNotFound
        case 412 where text.contains(EtcdError.learnerNotReady.message): .learnerNotReady
        case 412 where text.contains("membership: can only promote a learner member"): .memberNotLearner
        default: nil
        }
    }
}
