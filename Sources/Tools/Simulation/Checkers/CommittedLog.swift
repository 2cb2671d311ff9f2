internal import Apply
internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import Raft

/// The log of a cluster, built from the entries that its members apply. Each member is compared with it, and with a
/// simple model of the state after each entry.
///
/// Raft's state machine safety (thesis, section 3.6.3) guarantees that no two members apply different entries at the
/// same index.
struct CommittedLog {
    /// The expected state after an entry.
    private struct Mark {
        var revision: Int64
        var compactedRevision: Int64
        var leases: [LeaseID: Int64]
        var authRevision: UInt64
        var isAuthEnabled: Bool
    }

    private var entries: [RaftEntry] = []
    private var marks: [Mark] = []
    private(set) var model = KeyValueModel()
    private(set) var alarms = AlarmModel()
    private(set) var users = UserHistory()
    /// The leader of each term.
    private var leaders: [Term: MemberID] = [:]
    /// The last leader that was checked.
    private var lastLeader: (member: MemberID, term: Term)?

    /// Number of terms with a leader.
    var electionCount: Int { leaders.count }

    var lastIndex: LogIndex { LogIndex(UInt64(entries.count)) }

    /// Returns the operations of the entries after an index.
    func operations(after index: LogIndex) -> [RaftOperation] {
        entries.dropFirst(Int(index.rawValue)).compactMap(\.operation)
    }

    /// An entry that was applied by a member for the first time.
    struct News {
        /// The operation in the entry; nil if it contains none, or if its sender lacks permissions.
        var operation: RaftOperation?
        /// True if the entry created a revision.
        var hasChanges: Bool
    }

    /// Records that a member applied an entry, and compares it with the entry that other members applied at this index.
    ///
    /// - Returns: The effects of the entry; nil if another member applied it before.
    mutating func applied(_ entry: RaftEntry, by member: MemberID) throws(SimulationFailure) -> News? {
        guard entry.index > 0, entry.index <= lastIndex.rawValue + 1 else {
            throw SimulationFailure("\(member) applies entry \(entry.index), but nobody applied the one before")
        }
        if entry.index <= lastIndex.rawValue {
            let known = entries[Int(entry.index) - 1]
            guard known == entry else {
                throw SimulationFailure(
                    "state machine safety: \(member) applies \(entry) at \(entry.index), others have \(known)")
            }
            return nil
        }
        entries.append(entry)
        let (request, revision) = (entry.request, model.revision)
        let isPermitted = request.map { users.current.permits($0, model) } ?? false
        let operation = isPermitted ? request?.operation : nil
        if let operation, !alarms.forbids(operation) {
            if case .alarm(let request) = operation { alarms.apply(request) } else { model.apply(operation) }
            users.apply(operation, at: LogIndex(entry.index))
        }
        marks.append(
            Mark(
                revision: model.revision, compactedRevision: model.compactedRevision, leases: model.leases,
                authRevision: users.current.revision, isAuthEnabled: users.current.isEnabled))
        return News(operation: operation, hasChanges: model.revision > revision)
    }

    /// Compares a member's state with the expected state after the last entry it applied.
    ///
    /// The function changes nothing. It is `mutating` so that it accesses the log in place; otherwise the whole log
    /// would be copied.
    mutating func check(_ node: Node) throws(SimulationFailure) {
        let index = node.state.raft.log.appliedIndex
        guard index <= lastIndex else {
            throw SimulationFailure("\(node.memberID) applied the unknown entry \(index)")
        }
        guard index > .zero else { return }
        // Reads single fields, because copying a `Mark` after every event is expensive.
        let position = Int(index.rawValue) - 1
        let revision = node.mvcc.currentRevision
        guard revision == marks[position].revision else {
            throw SimulationFailure(
                "\(node.memberID) is at revision \(revision) after \(index), not \(marks[position].revision)")
        }
        let (compacted, expected) = (node.mvcc.compactedRevision, marks[position].compactedRevision)
        guard max(0, compacted) == max(0, expected) else {
            throw SimulationFailure("\(node.memberID) is compacted to \(compacted) after \(index), not \(expected)")
        }
        let leaseCount = node.applier.leases.leaseCount
        guard leaseCount == marks[position].leases.count else {
            throw SimulationFailure(
                "\(node.memberID) has \(leaseCount) leases after \(index), not \(marks[position].leases)")
        }
        let auth = node.applier.auth
        guard auth.revision == marks[position].authRevision, auth.isEnabled == marks[position].isAuthEnabled else {
            throw SimulationFailure(
                "\(node.memberID) has auth revision \(auth.revision) after \(index), not \(marks[position].authRevision)"
            )
        }
    }

    /// Checks election safety (thesis, section 3.4): there is at most one leader per term.
    mutating func leads(_ member: MemberID, in term: Term) throws(SimulationFailure) {
        if let lastLeader, lastLeader == (member, term) { return }
        lastLeader = (member, term)
        if let other = leaders.updateValue(member, forKey: term), other != member {
            throw SimulationFailure("election safety: both \(other) and \(member) lead in term \(term)")
        }
    }
}

extension RaftEntry {
    /// The request in the entry; nil if there is none.
    var request: InternalRaftRequest? {
        guard type == .normal, let data, !data.isEmpty else { return nil }
        return try? InternalRaftRequest(decoding: data)
    }

    /// The operation in the entry; nil if it contains no request.
    var operation: RaftOperation? { request?.operation }
}
