import EtcdMessages
import Primitives
import SimulatedPlatform
import Testing

@testable import RaftStorage

/// Ordering rule 6: the log only releases segments after the record of the snapshot that covers them. The log enforces
/// this itself: calls in the wrong order stop the process before a segment is lost.
@Suite struct ReleaseTests {
    /// Returns a log of several segments with the entries 1 to 40.
    private static func longLog() throws -> WALWriter {
        let writer = try makeLog(makeDisk(), segmentByteCount: 512)
        for index in 1...40 as ClosedRange<UInt64> {
            try writer.append(state: hardState(term: 1, commit: index), entries: [entry(index, term: 1, [1, 2, 3])])
            try writer.sync()
        }
        return writer
    }

    @Test func segmentsAreNotReleasedBeforeASnapshotIsRecorded() async {
        await #expect(processExitsWith: .failure) {
            let writer = try ReleaseTests.longLog()
            writer.releaseSegments(through: LogIndex(20))
        }
    }

    @Test func segmentsAreNotReleasedBeyondTheRecordedSnapshot() async {
        await #expect(processExitsWith: .failure) {
            let writer = try ReleaseTests.longLog()
            try writer.saveSnapshot(snapshotRecord(19, term: 1))
            writer.releaseSegments(through: LogIndex(20))
        }
    }

    /// The same steps in the correct order succeed, so only the order causes the failures of the other tests.
    @Test func segmentsAreReleasedUpToTheRecordedSnapshot() async {
        await #expect(processExitsWith: .success) {
            let writer = try ReleaseTests.longLog()
            let held = writer.heldSegmentCount
            try writer.saveSnapshot(snapshotRecord(20, term: 1))
            writer.releaseSegments(through: LogIndex(20))
            precondition(writer.heldSegmentCount < held)
        }
    }
}
