import EtcdMessages
import Primitives
import Testing

@testable import Raft

/// A leader that applies its own removal after it has started its campaign.
@Suite struct DepartureTests {
    private func entry(_ index: UInt64, _ type: RaftEntryType, _ data: Bytes? = nil) -> RaftEntry {
        var entry = RaftEntry()
        (entry.index, entry.term, entry.type, entry.data) = (index, 1, type, data)
        return entry
    }

    private func configuration(_ voters: [UInt64]) -> ConfState {
        var state = ConfState()
        state.voters = voters
        return state
    }

    private func message(_ type: RaftMessageType, from: UInt64) -> RaftMessage {
        var message = RaftMessage()
        (message.type, message.from, message.to, message.term) = (type, from, 1, 2)
        return message
    }

    /// Returns member 1 of three, whose log ends with its own removal. It becomes leader, and the removal is committed
    /// before any entry of its own term.
    private func elected() throws -> Raft {
        var removal = ConfChange()
        (removal.type, removal.nodeID) = (.removeNode, 1)
        let log = RaftLog(
            entries: [entry(1, .normal), entry(2, .confChange, removal.encoded())], compactedIndex: .zero,
            compactedTerm: .zero, committedIndex: LogIndex(1), appliedIndex: LogIndex(1))
        var state = HardState()
        (state.term, state.commit) = (1, 1)
        var raft = Raft(
            id: MemberID(1), hardState: state, configuration: configuration([1, 2, 3]), log: log,
            settings: RaftSettings(seed: 1))
        raft.campaign()
        raft.step(message(.preVoteResp, from: 2))
        let round = raft.takeEffects()
        var rejection = message(.voteResp, from: 3)
        (rejection.reject, rejection.commit, rejection.logTerm) = (true, 2, 1)
        raft.step(rejection)
        raft.synced(round.mark)
        raft.step(message(.voteResp, from: 2))
        #expect(raft.role == .leader && raft.log.committedIndex == LogIndex(2))
        #expect(raft.takeEffects().committedEntries.map(\.index) == [2])
        raft.applied(through: LogIndex(2))
        raft.adopt(configuration([2, 3]))
        return raft
    }

    /// Lets both other members respond to all heartbeats. Returns the reads that are confirmed by this.
    private func respondToHeartbeats(_ raft: inout Raft) -> [ReadState] {
        let round = raft.takeEffects()
        for heartbeat in round.messages where heartbeat.type == .heartbeat {
            var response = message(.heartbeatResp, from: heartbeat.to)
            response.context = heartbeat.context
            raft.step(response)
        }
        return round.readStates + raft.takeEffects().readStates
    }

    /// The previous leader may have committed entries that the new one only knows as committed after an entry of its
    /// own term (thesis, section 6.4). Reads must wait for this.
    @Test func readsWaitForAnEntryOfTheTermOnARemovedLeader() throws {
        var raft = try elected()
        try raft.readIndex(context: 7)
        for _ in 0..<3 {
            raft.tick()
            #expect(respondToHeartbeats(&raft).isEmpty)
        }
        #expect(raft.role == .leader)
        for peer: UInt64 in [2, 3] {
            var response = message(.appResp, from: peer)
            response.index = 3
            raft.step(response)
        }
        #expect(raft.log.committedIndex == LogIndex(3))
        #expect(respondToHeartbeats(&raft) == [ReadState(index: LogIndex(3), context: 7)])
    }

    @Test func aRemovedLeaderStepsDownOnceAQuorumKnows() throws {
        var raft = try elected()
        for peer: UInt64 in [2, 3] {
            var response = message(.appResp, from: peer)
            response.index = 3
            raft.step(response)
        }
        raft.tick()
        _ = respondToHeartbeats(&raft)
        #expect(raft.role == .follower && raft.term == Term(2))
    }
}
