import EtcdMessages
import Primitives
import Simulation
import Testing

@testable import Raft

/// The state of a member after a crash and a restart.
@Suite struct RestartTests {
    private func member(term: UInt64, vote: UInt64, entryTerms: [UInt64]) -> Raft {
        var state = HardState()
        (state.term, state.vote) = (term, vote)
        var configuration = ConfState()
        configuration.voters = [1, 2, 3]
        let entries = entryTerms.enumerated().map { offset, term in
            var entry = RaftEntry()
            (entry.index, entry.term) = (UInt64(offset + 1), term)
            return entry
        }
        let log = RaftLog(
            entries: entries, compactedIndex: .zero, compactedTerm: .zero, committedIndex: .zero, appliedIndex: .zero)
        return Raft(
            id: MemberID(1), hardState: state, configuration: configuration, log: log, settings: RaftSettings(seed: 1))
    }

    private func voteRequest(from candidate: UInt64, term: UInt64) -> RaftMessage {
        var voteRequest = RaftMessage()
        voteRequest.type = .vote
        (voteRequest.from, voteRequest.to, voteRequest.term) = (candidate, 1, term)
        (voteRequest.index, voteRequest.logTerm) = (9, term)
        return voteRequest
    }

    @Test func aVoteSurvivesARestart() {
        var raft = member(term: 4, vote: 2, entryTerms: [1, 4])
        raft.step(voteRequest(from: 3, term: 4))
        #expect(raft.takeEffects().messagesAfterSync.map(\.reject) == [true])
        raft.step(voteRequest(from: 2, term: 4))
        #expect(raft.takeEffects().messagesAfterSync.map(\.reject) == [false])
    }

    /// The log writes entries before the hard state. A crash in between leaves entries with a later term than the hard
    /// state.
    @Test func entriesOfALaterTermThanTheHardStateAreAccepted() {
        var raft = member(term: 3, vote: 2, entryTerms: [1, 3, 5])
        #expect(raft.term == Term(5) && raft.vote == .none)
        let round = raft.takeEffects()
        #expect(round.mustSync && round.hardState?.term == 5, "the term is synced before it is used")
        raft.campaign()
        #expect(raft.term == Term(5), "it starts with a pre-vote")
        raft.step(voteRequest(from: 3, term: 5))
        #expect(raft.vote == MemberID(3))
    }

    /// Returns member 1, whose log ends with changes that have no commit index.
    private func host(voters: [UInt64], changes: [(type: ConfChangeType, member: UInt64, id: UInt64)]) -> RaftHost {
        var disk = RaftHostDisk.bootstrapped(voters: voters)
        for (type, member, id) in changes {
            var change = ConfChange()
            (change.type, change.nodeID, change.id) = (type, member, id)
            var entry = RaftEntry()
            (entry.index, entry.term) = (disk.lastIndex.next.rawValue, 1)
            (entry.type, entry.data) = (.confChange, change.encoded())
            disk.entries.append(entry)
        }
        return RaftHost(MemberID(1), disk: disk, settings: RaftSettings(seed: 1))
    }

    /// An interrupted `--force-new-cluster` leaves changes that no leader has appended. The other members replace them.
    @Test func forcedChangesDoNotCommitEachOther() {
        let host = host(voters: [1, 2, 3], changes: [(.removeNode, 2, 0), (.removeNode, 3, 0)])
        host.does { $0.campaign() }
        #expect(host.raft.log.committedIndex == LogIndex(3))
    }

    /// Member 1 was alone, added member 2 and removed itself. A crash lost the hard state that was written with the
    /// second change. Member 2 may lead by now, so member 1 must not win an election by its own vote.
    @Test func aCandidateAppliesAllConfigurationChangesExceptTheLast() {
        let host = host(voters: [1], changes: [(.addNode, 2, 7), (.removeNode, 1, 8)])
        for _ in 0..<2 {
            host.does { $0.campaign() }
            host.sync()
            #expect(host.raft.role != .leader)
            host.apply()
        }
        #expect(host.raft.log.committedIndex == LogIndex(2) && host.raft.configuration.voters == [1, 2])
        #expect(host.outbox.map(\.type) == [.preVote])
    }
}
