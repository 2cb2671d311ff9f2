package import EtcdMessages
package import Primitives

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
