package import EtcdMessages
package import Primitives

/// Membership changes. Each is validated when it is applied, against the members at that point in the log, so that all
/// members reach the same result.
extension Cluster {
    /// Applies a change, or rejects it without any effect. etcd passes a rejected change to Raft as a change of member
    /// 0, which has no effect (etcd v3.6 `server/etcdserver/server.go`, `applyConfChange`).
    ///
    /// - Returns: Raft's configuration after the change.
    /// - Throws: The error for the proposer.
    package func apply(_ change: ConfChange) throws(EtcdError) -> ConfState {
        try apply(change, learnerLimit: maxLearnerCount)
    }

    /// Repeats a change that the store had applied before its members were replaced. The limit of learners may have
    /// been another one then, so the store decides about them, unless it is outdated.
    func applyAgain(_ change: ConfChange) {
        var limit = maxLearnerCount
        if storedIDs.contains(MemberID(change.nodeID)) {
            limit = .max
        } else if members.allSatisfy({ storedIDs.contains($0.id) }) {
            // A single learner was probably not rejected, but lost by the store.
            limit = min(limit, 1)
        }
        _ = try? apply(change, learnerLimit: limit)
    }

    private func apply(_ change: ConfChange, learnerLimit: Int) throws(EtcdError) -> ConfState {
        let id = MemberID(change.nodeID)
        let (effect, state) = try outcome(of: change, learnerLimit: learnerLimit)
        switch effect {
        case .put(let member):
            assertAlways(member.id == id && !isRemoved(id), "a change concerns one member, whose ID is not reused")
            put(member)
        case .remove:
            assertAlways(!state.voters.isEmpty, "a removal leaves a voter")
            remove(id)
        }
        setConfState(state)
        return state
    }

    /// Throws the error with which `apply` would currently reject the change.
    func check(_ change: ConfChange) throws(EtcdError) {
        _ = try outcome(of: change, learnerLimit: maxLearnerCount)
    }

    private func outcome(of change: ConfChange, learnerLimit: Int) throws(EtcdError) -> (Effect, ConfState) {
        let id = MemberID(change.nodeID)
        if isRemoved(id) { throw .memberNotFound }
        let effect = try validate(change, id, learnerLimit)
        guard let state = confState.applying(change.type, id) else {
            throw .malformedEntry("a configuration change that removes the last voter")
        }
        return (effect, state)
    }

    private enum Effect {
        case put(ClusterMember)
        case remove
    }

    /// Validates a change against the current members and returns its effect.
    private func validate(_ change: ConfChange, _ id: MemberID, _ learnerLimit: Int) throws(EtcdError) -> Effect {
        switch change.type {
        case .addNode, .addLearnerNode:
            let context = try ConfChangeContext(decoding: change.context ?? [])
            let effect = context.isPromote ? try promotion(of: id) : try addition(context, change.type, learnerLimit)
            guard context.member.id == id else { throw .malformedEntry("a configuration change of two members") }
            return effect
        case .removeNode:
            guard member(id) != nil else { throw .memberNotFound }
            return .remove
        case .updateNode:
            guard var member = member(id) else { throw .memberNotFound }
            let update = try ConfChangeContext(decoding: change.context ?? []).member
            guard update.id == id else { throw .malformedEntry("a configuration change of two members") }
            try checkURLsAreFree(update.peerURLs, except: id)
            // The update keeps `isLearner`. Some releases of etcd lose it here (etcd issue 21694).
            member.peerURLs = update.peerURLs
            return .put(member)
        default:
            throw .malformedEntry("a configuration change of unknown type")
        }
    }

    private func promotion(of id: MemberID) throws(EtcdError) -> Effect {
        guard var member = member(id) else { throw .memberNotFound }
        guard member.isLearner else { throw .memberNotLearner }
        member.isLearner = false
        return .put(member)
    }

    private func addition(
        _ context: ConfChangeContext, _ type: ConfChangeType, _ learnerLimit: Int
    ) throws(EtcdError) -> Effect {
        let new = context.member
        guard new.id != .none else { throw .malformedEntry("a member without an id") }
        guard member(new.id) == nil else { throw .memberExist }
        try checkURLsAreFree(new.peerURLs, except: nil)
        let limit = (Canary.learnerLimitsDiffer.isChosen ? nil : context.maxLearnerCount) ?? learnerLimit
        if new.isLearner, type == .addLearnerNode, members.count(where: \.isLearner) >= limit {
            throw .tooManyLearners
        }
        return .put(new)
    }

    private func checkURLsAreFree(_ urls: [Bytes], except id: MemberID?) throws(EtcdError) {
        // Only the size of a request limits the number of URLs.
        let taken = Set(members.filter { $0.id != id }.flatMap(\.peerURLs))
        if urls.contains(where: taken.contains) { throw .peerURLExist }
    }
}

/// Each etcd member applies its own `--max-learners`, so the log does not show whether the addition of a learner has
/// succeeded. The learner's start shows it. Until then, it counts for no quorum.
extension Cluster {
    private static let maxDisputedAdditionCount = 32

    /// Remembers an applied change if it is etcd's addition of a learner that this member does not know.
    package func noteIfDisputed(_ change: ConfChange) {
        let id = MemberID(change.nodeID)
        // The addition is outdated if this member has also missed a promotion or an update.
        disputedAdditions.removeAll { $0.nodeID == change.nodeID }
        guard change.type == .addLearnerNode, member(id) == nil, !isRemoved(id),
            let context = try? ConfChangeContext(decoding: change.context ?? []), context.maxLearnerCount == nil
        else { return }
        if disputedAdditions.count == Self.maxDisputedAdditionCount { disputedAdditions.removeFirst() }
        disputedAdditions.append(change)
    }

    /// Adds a learner that the other members have evidently accepted. Other IDs are ignored.
    func acceptDisputedAddition(of id: MemberID) {
        guard let position = disputedAdditions.lastIndex(where: { $0.nodeID == id.rawValue }),
            !confState.voters.contains(id.rawValue)
        else { return }
        let voters = confState.voters
        guard (try? apply(disputedAdditions.remove(at: position), learnerLimit: .max)) != nil else { return }
        assertAlways(confState.voters == voters, "a late addition changes no quorum")
        lateLearners.append(id)
    }
}

/// The context of a configuration change: the member, and whether the change promotes a learner (etcd v3.6
/// `ConfigChangeContext`). The JSON object contains the member's fields and `isPromote`.
package struct ConfChangeContext: Equatable, Sendable {
    package var member: ClusterMember
    package var isPromote: Bool
    /// The proposer's `--max-learners`, so that members with different flags reach the same result. etcd neither writes
    /// nor reads it.
    var maxLearnerCount: Int?

    package init(member: ClusterMember, isPromote: Bool = false, maxLearnerCount: Int? = nil) {
        self.member = member
        self.isPromote = isPromote
        self.maxLearnerCount = maxLearnerCount
    }

    /// Decodes a context from untrusted data.
    package init(decoding bytes: Bytes) throws(EtcdError) {
        guard let json = try? JSONValue.parse(bytes), let member = ClusterMember(json: json),
            let isPromote = ClusterMember.read(json, "isPromote", \.boolValue, absent: false)
        else { throw .malformedEntry("a configuration change without its member") }
        self.init(member: member, isPromote: isPromote)
        maxLearnerCount = json[field: "maxLearners"]?.uint64Value.map { Int(clamping: $0) }
    }

    package func encoded() -> Bytes {
        guard case .object(let fields) = member.json else { unreachable("a member is an object") }
        let limit = maxLearnerCount.map { [JSONMember("maxLearners", .number(UInt64($0)))] } ?? []
        return JSONValue.object(fields + [JSONMember("isPromote", .bool(isPromote))] + limit).encoded()
    }
}

/// Raft's configuration as stored in the `meta` bucket: JSON without empty lists (etcd v3.6
/// `server/storage/schema/confstate.go`).
extension ConfState {
    package var json: JSONValue {
        var fields: [JSONMember] = []
        for (name, ids) in [
            ("voters", voters), ("learners", learners), ("voters_outgoing", votersOutgoing),
            ("learners_next", learnersNext),
        ] where !ids.isEmpty {
            fields.append(JSONMember(name, .array(ids.map { .number($0) })))
        }
        fields.append(JSONMember("auto_leave", .bool(autoLeave)))
        return .object(fields)
    }

    /// Parses a record. Returns nil if it is invalid.
    package init?(json: JSONValue) {
        guard case .object = json, let voters = Self.ids(json, "voters"), let learners = Self.ids(json, "learners"),
            let outgoing = Self.ids(json, "voters_outgoing"), let next = Self.ids(json, "learners_next"),
            let autoLeave = ClusterMember.read(json, "auto_leave", \.boolValue, absent: false)
        else { return nil }
        self.init()
        self.voters = voters
        self.learners = learners
        votersOutgoing = outgoing
        learnersNext = next
        self.autoLeave = autoLeave
    }

    private static func ids(_ json: JSONValue, _ name: String) -> [UInt64]? {
        guard let values = ClusterMember.read(json, name, \.arrayValue, absent: []) else { return nil }
        let ids = values.compactMap(\.uint64Value)
        return ids.count == values.count ? ids : nil
    }
}

/// Changes of one member at a time (Raft thesis, section 4.1; etcd raft v3.6 `confchange`).
extension ConfState {
    /// Returns the configuration after a change. Returns nil if the change is invalid because it would leave no voter
    /// or because a joint configuration is in use.
    package func applying(_ type: ConfChangeType, _ member: MemberID) -> ConfState? {
        guard votersOutgoing.isEmpty, learnersNext.isEmpty else { return nil }
        let id = member.rawValue
        var next = self
        switch type {
        case .addNode:
            next.learners.removeAll { $0 == id }
            next.voters = Self.inserting(id, voters)
        case .addLearnerNode:
            next.voters.removeAll { $0 == id }
            next.learners = Self.inserting(id, learners)
        case .removeNode:
            next.voters.removeAll { $0 == id }
            next.learners.removeAll { $0 == id }
        case .updateNode:
            break
        default:
            return nil
        }
        return next.voters.isEmpty ? nil : next
    }

    private static func inserting(_ id: UInt64, _ ids: [UInt64]) -> [UInt64] {
        ids.contains(id) ? ids : (ids + [id]).sorted()
    }
}

extension ConfState {
    /// Returns whether the member is the only voter.
    package func isSoleVoter(_ id: MemberID) -> Bool { voters == [id.rawValue] && votersOutgoing.isEmpty }

    /// True if the same members have the same roles, in any order.
    package func hasSameMembers(as other: ConfState) -> Bool {
        voters.sorted() == other.voters.sorted() && learners.sorted() == other.learners.sorted()
            && votersOutgoing.sorted() == other.votersOutgoing.sorted()
            && learnersNext.sorted() == other.learnersNext.sorted()
    }

    /// True if the voters and learners are exactly the members of a cluster.
    package func consists(of members: [ClusterMember]) -> Bool {
        (voters + learners + learnersNext).sorted() == members.map(\.id.rawValue).sorted()
    }

    /// Members by role, for messages.
    package var summary: String {
        [("voters", voters), ("learners", learners)].filter { !$0.1.isEmpty }
            .map { role, ids in "\(role) \(ids.map { MemberID($0).description }.joined(separator: ", "))" }
            .joined(separator: "; ")
    }
}
