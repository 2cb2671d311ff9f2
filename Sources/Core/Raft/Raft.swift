internal import Environment
package import EtcdMessages
package import Primitives

/// The Raft algorithm as a pure state machine: events in, effects out. It has no clock, no disk and no source of
/// randomness except a seed. Based on the thesis (Diego Ongaro, "Consensus: Bridging Theory and Practice", 2014);
/// wire-compatible with etcd raft v3.5 and v3.6.
///
/// Each part has its own extension: elections, replication, following, proposals, reads, leadership transfer,
/// configuration and effects. See `docs/internals/raft.md` for an overview.
///
/// Two ordering rules guarantee durability:
///
/// 1. A message that other members rely on is sent only after the state that it reports is synced.
/// 2. A member's own vote and a leader's own entries count only after they are synced.
///
/// No message from a peer can cause a trap. Messages that no correct member sends are ignored.
package struct Raft {
    /// Role of the member in the current term.
    @usableFromInline package enum Role: Sendable {
        case follower
        /// Asks the other members whether they would vote for it, without disrupting them (thesis, section 9.6).
        case preCandidate
        case candidate
        case leader
    }

    /// Reason why a proposal was not appended to the log.
    package enum ProposalError: Error {
        case noLeader
        /// The log contains a configuration change that this member has not applied yet (thesis, section 4.1).
        case configurationChangePending
        /// Leadership is being transferred, or this leader is no longer a voter and leads only until the voters know
        /// it.
        case transferInProgress
        /// Too many entries are pending (`RaftSettings.maxPendingByteCount`).
        case logFull
    }

    package let id: MemberID
    package let settings: RaftSettings
    package internal(set) var role = Role.follower
    package internal(set) var term: Term
    /// The member that this one voted for in `term`. Invariant: set at most once per term.
    package internal(set) var vote: MemberID
    package internal(set) var leader = MemberID.none
    package internal(set) var log: RaftLog
    /// The configuration after the last applied entry. Changes only in `adopt` and when a snapshot is accepted.
    package internal(set) var configuration: ConfState
    /// Target of the leadership transfer in progress. Invariant: nil unless this member leads; a voter other than this
    /// member.
    package internal(set) var leadTransferee: MemberID?
    /// The hard state that `takeEffects` returned last.
    package internal(set) var savedHardState: HardState

    /// Whether this member is the only voter and there are no learners, so that no member needs applied entries from
    /// the log. Invariant: `updateIsAlone` is called after each change of the members.
    package private(set) var isAlone = false

    var tracker: ProgressTracker
    var effects = RaftEffects()
    /// Number of calls of `takeEffects`.
    var round: UInt64 = 0
    /// On a follower, the last entry that it acknowledged to the leader of this term. Invariant: entries up to this
    /// index are not replaced in this term, because the leader has them too.
    var acceptedIndex = LogIndex.zero
    var entropy: SeededEntropy
    /// Ticks since the last message from the leader, the start of an election or, on a leader, the last quorum check.
    var electionElapsedTicks = 0
    var heartbeatElapsedTicks = 0
    /// Ticks without a leader after which this member campaigns. Random, so that members rarely campaign at the same
    /// time. Invariant: from `electionTicks` to `2 * electionTicks - 1`.
    var electionTimeoutTicks = 0
    /// Whether a leader may have appends to send.
    var hasPendingAppends = false
    /// Index of the first entry of this leader's term. Until it is committed, the leader does not know the commit index
    /// (thesis, section 6.4).
    var firstIndexOfTerm = LogIndex.zero
    /// On a leader, the index of the last entry that may be a configuration change. Invariant: no other change is
    /// appended until this entry is applied, so that consecutive configurations share a quorum.
    var lastConfigurationIndex = LogIndex.zero
    /// On a leader that is no longer a voter, the index of the entry that the voters must know to be committed before
    /// it steps down.
    var departureIndex: LogIndex?
    var reads = ReadIndexQueue()
    /// Total size of the entries in the last of `effects.messages`, in bytes, if that message forwards proposals.
    var forwardedByteCount = 0
    /// Exists from the start of a leadership transfer until a leader accepts proposals again.
    var handover: Handover?

    /// Creates a member from its persisted state, as a follower. The configuration need not contain the member, because
    /// it may be about to join.
    package init(
        id: MemberID, hardState: HardState, configuration: ConfState, log: RaftLog, settings: RaftSettings
    ) {
        assertAlways(id != .none, "the member has an id")
        assertAlways(settings.electionTicks > settings.heartbeatTicks && settings.heartbeatTicks > 0)
        self.id = id
        self.settings = settings
        self.configuration = configuration
        self.log = log
        // A crash between writing entries and writing the hard state can leave entries of a later term. This member has
        // not acknowledged them, and it has not voted in that term, because a vote is synced before later writes.
        term = max(Term(hardState.term), log.lastTerm)
        vote = term > Term(hardState.term) ? .none : MemberID(hardState.vote)
        savedHardState = hardState
        tracker = ProgressTracker(configuration, next: log.lastIndex.next)
        entropy = SeededEntropy(seed: settings.seed)
        drawElectionTimeout()
        updateIsAlone()
    }

    /// Updates the state derived from the members. Called after each change of the configuration.
    mutating func updateIsAlone() {
        isAlone = tracker.members.count == 1 && tracker.isSoleVoter(id)
    }

    /// Returns a leader's replication progress for another member. Returns nil if this member does not lead.
    package func progress(of member: MemberID) -> RaftProgress? {
        guard role == .leader, member != id, let position = tracker.position(of: member) else { return nil }
        return tracker.members[position].progress
    }

    // MARK: Messages

    /// Returns a new message of this term to another member. `mutating` to avoid a copy of the whole `Raft` value.
    @inline(__always) mutating func message(_ type: RaftMessageType, to peer: MemberID) -> RaftMessage {
        var message = RaftMessage()
        message.type = type
        message.to = peer.rawValue
        message.from = id.rawValue
        message.term = term.rawValue
        return message
    }
}

/// Election and replication settings. Pre-vote and check-quorum are always on, as in etcd (etcd v3.6
/// `server/etcdserver/bootstrap.go`, `raftConfig`).
package struct RaftSettings: Sendable {
    /// Minimum election timeout in ticks. The actual timeout is random, up to `2 * electionTicks - 1`.
    package var electionTicks = 10
    /// Interval between heartbeats of a leader, in ticks.
    package var heartbeatTicks = 1
    /// Maximum size of the entries in an append, in bytes. A single larger entry is sent alone.
    package var maxMessageByteCount = 1 << 20
    /// Maximum number of unacknowledged appends per member.
    package var maxInflightMessageCount = 512
    /// Maximum size of unacknowledged entries per member, in bytes.
    package var maxInflightByteCount = 64 << 20
    /// Memory in bytes of the entries that are not yet applied or synced, from which on the log is full. Proposals are
    /// then rejected or dropped, except that small ones have twice the room. A follower ignores appends only while it
    /// also waits for its store: otherwise it may need further entries before those in its log can be committed.
    package var maxPendingByteCount = Int.max
    /// Maximum number of pending reads from other members on a leader. Further requests get no response; the requesters
    /// retry.
    package var maxWaitingPeerReadCount = 4096
    /// Seed for random election timeouts. Each member of a cluster needs a different one.
    package var seed: UInt64

    package init(seed: UInt64) {
        self.seed = seed
    }
}
