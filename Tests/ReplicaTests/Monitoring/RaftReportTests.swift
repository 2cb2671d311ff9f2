import EtcdMessages
import Primitives
import Raft
import Testing

@testable import Replica

@Suite struct RaftReportTests {
    @Test func theReportFollowsAnElection() {
        var configuration = ConfState()
        configuration.voters = [0xa, 0xb]
        let log = RaftLog(
            entries: [], compactedIndex: .zero, compactedTerm: Term(0), committedIndex: .zero, appliedIndex: .zero)
        var raft = Raft(
            id: MemberID(0xa), hardState: HardState(), configuration: configuration, log: log,
            settings: RaftSettings(seed: 1))
        var report: String { RaftReport.status(raft).encoded().text }
        func receive(_ type: RaftMessageType, index: UInt64 = 0) {
            raft.synced(raft.takeEffects().mark)
            var message = RaftMessage()
            (message.type, message.from, message.to, message.term, message.index) = (type, 0xb, 0xa, 1, index)
            raft.step(message)
        }
        #expect(
            report == #"{"id":"a","term":0,"vote":"0","commit":0,"lead":"0","raftState":"StateFollower","#
                + #""applied":0,"progress":{},"leadtransferee":"0"}"#)
        raft.campaign()
        #expect(report.contains("StatePreCandidate"))
        receive(.preVoteResp)
        #expect(report.contains(#""term":1,"vote":"a","commit":0,"lead":"0","raftState":"StateCandidate""#))
        receive(.voteResp)
        #expect(report.contains("StateLeader") && report.contains(#""b":{"match":0,"next":1,"state":"StateProbe"}"#))
        receive(.appResp, index: 1)
        let progress = #"{"match":1,"next":2,"state":"StateReplicate"}"#
        #expect(report.contains(#""progress":{"a":\#(progress),"b":\#(progress)}"#))
    }
}
