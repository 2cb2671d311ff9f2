import Apply
import EtcdMessages
import Primitives
import Testing

@testable import Node

@Suite struct PromotionNotesTests {
    private func member(_ id: UInt64, isLearner: Bool) -> ClusterMember {
        ClusterMember(id: MemberID(id), peerURLs: [], isLearner: isLearner)
    }

    private func entry(_ id: UInt64, isPromote: Bool) -> RaftEntry {
        var change = ConfChange()
        change.type = .addNode
        change.nodeID = id
        change.context = ConfChangeContext(member: member(id, isLearner: false), isPromote: isPromote).encoded()
        var entry = RaftEntry()
        entry.type = .confChange
        entry.data = change.encoded()
        return entry
    }

    @Test func promotionsAreReportedAccordingToTheStore() {
        let stored = [member(1, isLearner: false), member(2, isLearner: true), member(3, isLearner: true)]
        let snapshot = [member(1, isLearner: false), member(2, isLearner: false), member(3, isLearner: true)]
        let entries = [entry(3, isPromote: true), entry(1, isPromote: true), entry(4, isPromote: false), RaftEntry()]
        #expect(
            PromotionNotes.lines(stored: stored, snapshot: snapshot, entries: entries[...]) == [
                "Syncing member in v3store: 2", "Forcibly apply member promotion request: 3",
                "ignore already promoted member: 1",
            ])
    }
}
