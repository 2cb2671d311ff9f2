package import EtcdMessages
package import Primitives

/// The work for the host after a round of events, in this order (Raft thesis, sections 3.8 and 10.2.1):
///
/// 1. Send `messages`. They do not depend on unsynced state: a leader's appends and heartbeats, heartbeat responses,
///    pre-vote requests and responses.
/// 2. If `mustSync`, write `snapshot`, `entries` and then `hardState` to the WAL, and sync it. Report completion with
///    `Raft.synced(mark)`. A hard state without `mustSync` may wait for the next round that must be synced.
/// 3. Send `messagesAfterSync` once this round **and all earlier rounds** are synced, even if this round has nothing to
///    sync (ordering rule 1).
/// 4. Install `snapshot`. Report completion with `Raft.snapshotInstalled`.
/// 5. Apply `committedEntries` in order. Report completion with `Raft.applied(through:)`, followed by `Raft.adopt` for
///    a configuration change. The entries need not be synced on this member, because a quorum has them.
/// 6. Serve the reads in `readStates` once their index is applied.
/// 7. Create and send a snapshot to each member in `snapshotRequests`. Report the result with `Raft.reportSnapshot`.
///
/// Steps 4 to 7 need not wait for the sync in step 2.
package struct RaftEffects {
    /// The new hard state if term, vote or commit index changed since the last round.
    package var hardState: HardState?
    /// New log entries with consecutive indexes. If the first index was returned before, this entry replaces the older
    /// one, and all later older entries are invalid.
    package var entries: [RaftEntry] = []
    /// Whether this round must be synced: there are entries or a snapshot, or the term or vote changed. A new commit
    /// index alone needs no sync.
    package var mustSync = false
    /// The state that is durable once this round is synced.
    package var mark = SyncMark(lastIndex: .zero, lastTerm: .zero, term: .zero, vote: .none)
    package var messages: [RaftMessage] = []
    package var messagesAfterSync: [RaftMessage] = []
    package var committedEntries: [RaftEntry] = []
    package var readStates: [ReadState] = []
    /// An accepted snapshot from the leader. The log now starts after it; all older entries are invalid.
    package var snapshot: RaftSnapshotMetadata?
    /// Members that need entries which the log no longer contains.
    package var snapshotRequests: [MemberID] = []
    /// Set if the log has lost entries that this member acknowledged: the last of them that the leader reports as
    /// committed. The member must stop.
    package var lostIndex: LogIndex?

    package init() {}

    mutating func send(_ message: RaftMessage, afterSync: Bool) {
        if afterSync { messagesAfterSync.append(message) } else { messages.append(message) }
    }

    @inline(__always) package var isEmpty: Bool {
        hardState == nil && entries.isEmpty && committedEntries.isEmpty && readStates.isEmpty && messages.isEmpty
            && messagesAfterSync.isEmpty && snapshot == nil && snapshotRequests.isEmpty && lostIndex == nil
    }
}

/// The state of a member at the end of a round of effects. Once the round is synced, this state is durable, except for
/// entries that were replaced since: a follower's log can be overwritten while older entries are being written.
package struct SyncMark: Equatable, Sendable {
    package var lastIndex: LogIndex
    package var lastTerm: Term
    package var term: Term
    package var vote: MemberID
    /// Sequence number of the round since the member started.
    package var round: UInt64

    package init(lastIndex: LogIndex, lastTerm: Term, term: Term, vote: MemberID, round: UInt64 = 0) {
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
        self.term = term
        self.vote = vote
        self.round = round
    }
}

/// Result of a read request. Reading the state at `index` or later is linearizable.
package struct ReadState: Equatable, Sendable {
    package var index: LogIndex
    /// The value that identifies the request, chosen by the requester.
    package var context: UInt64

    package init(index: LogIndex, context: UInt64) {
        self.index = index
        self.context = context
    }
}
