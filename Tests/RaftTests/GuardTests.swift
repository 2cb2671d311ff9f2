import EtcdMessages
import Primitives
import Testing

@testable import Raft

/// Events that do not occur between members of this implementation, but must be handled correctly.
@Suite struct GuardTests {
    /// Returns member 1 of three, with synced entries of the given terms in its log.
    private func member(terms: [UInt64], commit: UInt64) -> Raft {
        let entries = terms.enumerated().map { position, term in
            var entry = RaftEntry()
            (entry.index, entry.term) = (UInt64(position + 1), term)
            return entry
        }
        let log = RaftLog(
            entries: entries, compactedIndex: .zero, compactedTerm: .zero, committedIndex: LogIndex(commit),
            appliedIndex: LogIndex(commit))
        var (state, configuration) = (HardState(), ConfState())
        (state.term, state.commit) = (terms.last ?? 0, commit)
        configuration.voters = [1, 2, 3]
        return Raft(
            id: MemberID(1), hardState: state, configuration: configuration, log: log, settings: RaftSettings(seed: 1))
    }

    private func incoming(_ type: RaftMessageType, from: UInt64, term: UInt64) -> RaftMessage {
        var message = RaftMessage()
        (message.type, message.from, message.to, message.term) = (type, from, 1, term)
        return message
    }

    private func append(term: UInt64, after index: UInt64, _ logTerm: UInt64, commit: UInt64) -> RaftMessage {
        var message = incoming(.app, from: 2, term: term)
        (message.index, message.logTerm, message.commit) = (index, logTerm, commit)
        return message
    }

    /// Rule 2. The candidate sends its vote requests only after its own vote is synced. Therefore the test uses a vote
    /// response that arrives too early.
    @Test func aCandidatesOwnVoteCountsOnlyAfterItsSync() {
        var raft = member(terms: [1, 1], commit: 2)
        var entry = RaftEntry()
        (entry.index, entry.term) = (3, 2)
        var message = append(term: 2, after: 2, 1, commit: 2)
        message.entries = [entry]
        raft.step(message)
        let batchOfFollower = raft.takeEffects()
        raft.campaign()
        raft.step(incoming(.preVoteResp, from: 3, term: 3))
        #expect(raft.role == .candidate && raft.term == Term(3))
        let vote = raft.takeEffects()
        #expect(vote.mustSync && vote.messagesAfterSync.contains { $0.type == .vote })
        raft.step(incoming(.voteResp, from: 2, term: 3))
        #expect(raft.role == .candidate, "its own vote is not written yet")
        raft.synced(batchOfFollower.mark)
        #expect(raft.role == .candidate, "the synced batch precedes the vote")
        raft.synced(vote.mark)
        #expect(raft.role == .leader)
    }

    /// The same for a single voter, which needs no other votes. It may still be writing a batch from its time as a
    /// follower.
    @Test func aSoleVotersOwnVoteCountsOnlyAfterItsSync() {
        var raft = member(terms: [1, 1], commit: 2)
        var entry = RaftEntry()
        (entry.index, entry.term) = (3, 2)
        var message = append(term: 2, after: 2, 1, commit: 2)
        message.entries = [entry]
        raft.step(message)
        let batchOfFollower = raft.takeEffects()
        var alone = ConfState()
        (alone.voters, alone.learners) = ([1], [2])
        raft.adopt(alone)
        raft.campaign()
        let vote = raft.takeEffects()
        raft.synced(batchOfFollower.mark)
        #expect(raft.role == .candidate)
        raft.synced(vote.mark)
        #expect(raft.role == .leader)
    }

    @Test func onlyASoleVoterThatKnowsItsCommitIndexReadsImmediately() {
        var raft = member(terms: [1, 1], commit: 1)
        var configuration = ConfState()
        (configuration.voters, configuration.learners) = ([1], [2])
        raft.adopt(configuration)
        #expect(raft.immediateReadIndex == nil)
        raft.campaign()
        raft.synced(raft.takeEffects().mark)
        #expect(raft.role == .leader && raft.immediateReadIndex == nil)
        raft.synced(raft.takeEffects().mark)
        #expect(raft.immediateReadIndex == LogIndex(3))
        (configuration.voters, configuration.learners) = ([1, 2], [])
        raft.adopt(configuration)
        #expect(raft.role == .leader && raft.immediateReadIndex == nil)
    }

    /// The member receives a late response to a message from its earlier leadership. The response does not mean that
    /// the follower's log is empty, so the leader must not reset its progress or send a snapshot.
    @Test func aResponseToAnEarlierLeadershipDoesNotResetProgress() throws {
        var raft = member(terms: [1, 1, 2, 2], commit: 4)
        raft.compactLog(through: LogIndex(2))
        raft.campaign()
        raft.step(incoming(.preVoteResp, from: 2, term: 3))
        raft.synced(raft.takeEffects().mark)
        raft.step(incoming(.voteResp, from: 2, term: 3))
        _ = raft.takeEffects()
        #expect(raft.role == .leader)
        raft.step(incoming(.appResp, from: 3, term: 3))
        let progress = try #require(raft.progress(of: MemberID(3)))
        #expect(progress.state == .probe && progress.next == LogIndex(5))
        #expect(raft.takeEffects().snapshotRequests.isEmpty)
    }

    /// A leader reports only acknowledged entries as committed, and those were synced.
    @Test func lostAcknowledgedEntriesAreReported() {
        var raft = member(terms: [1, 1, 1], commit: 1)
        var heartbeat = incoming(.heartbeat, from: 2, term: 1)
        heartbeat.commit = 3
        raft.step(heartbeat)
        #expect(raft.takeEffects().lostIndex == nil && raft.log.committedIndex == LogIndex(3))
        heartbeat.commit = 4
        raft.step(heartbeat)
        let effects = raft.takeEffects()
        #expect(effects.lostIndex == LogIndex(4) && raft.log.committedIndex == LogIndex(3))
    }

    /// An append only confirms the log up to its own last entry. Later entries may come from a deposed leader,
    /// regardless of the commit index (thesis, section 3.5).
    @Test func anAppendCommitsOnlyUpToItsLastEntry() {
        var raft = member(terms: [1, 1, 1, 2, 2], commit: 1)
        raft.step(append(term: 3, after: 2, 1, commit: 5))
        #expect(raft.log.committedIndex == LogIndex(2))
        var entry = RaftEntry()
        (entry.index, entry.term) = (3, 1)
        var message = append(term: 3, after: 2, 1, commit: 5)
        message.entries = [entry]
        raft.step(message)
        #expect(raft.log.committedIndex == LogIndex(3) && raft.log.lastIndex == LogIndex(5))
    }
}
