internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft

/// The variable `raft.status` of `/debug/vars` (etcd raft v3.6 `status.go`, `MarshalJSON`).
enum RaftReport {
    static func status(_ raft: Raft) -> JSONValue {
        .object([
            JSONMember("id", id(raft.id)),
            JSONMember("term", .number(raft.term.rawValue)),
            JSONMember("vote", id(raft.vote)),
            JSONMember("commit", .number(raft.log.committedIndex.rawValue)),
            JSONMember("lead", id(raft.leader)),
            JSONMember("raftState", .string(text: name(of: raft.role))),
            JSONMember("applied", .number(raft.log.appliedIndex.rawValue)),
            JSONMember("progress", .object(progress(raft))),
            JSONMember("leadtransferee", id(raft.leadTransferee ?? .none)),
        ])
    }

    private static func id(_ member: MemberID) -> JSONValue { .string(text: "\(member)") }

    private static func name(of role: Raft.Role) -> String {
        switch role {
        case .follower: "StateFollower"
        case .preCandidate: "StatePreCandidate"
        case .candidate: "StateCandidate"
        case .leader: "StateLeader"
        }
    }

    /// Returns the leader's replication progress for each member. The result is empty on other members.
    private static func progress(_ raft: Raft) -> [JSONMember] {
        guard raft.role == .leader else { return [] }
        let configuration = raft.configuration
        let ids = configuration.voters + configuration.votersOutgoing + configuration.learners
        return Set(ids).sorted().map { rawID in
            let member = MemberID(rawID)
            guard let progress = raft.progress(of: member) else {
                let last = raft.log.lastIndex.rawValue
                return entry(member, match: last, next: last + 1, state: "StateReplicate")
            }
            let state =
                switch progress.state {
                case .probe: "StateProbe"
                case .replicate: "StateReplicate"
                case .snapshot: "StateSnapshot"
                }
            return entry(member, match: progress.match.rawValue, next: progress.next.rawValue, state: state)
        }
    }

    private static func entry(_ member: MemberID, match: UInt64, next: UInt64, state: String) -> JSONMember {
        JSONMember(
            "\(member)",
            .object([
                JSONMember("match", .number(match)), JSONMember("next", .number(next)),
                JSONMember("state", .string(text: state)),
            ]))
    }
}
