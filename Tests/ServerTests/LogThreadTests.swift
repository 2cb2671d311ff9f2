import Environment
import EtcdMessages
import Glibc
import Logging
import Primitives
import Raft
import RaftStorage
import Replica
import SimulatedPlatform
import Testing

@testable import Node
@testable import Server

@Suite struct LogThreadTests {
    /// Writes entries on the log thread with a disk fault. Returns the events that the loop receives.
    private func events(_ fault: DiskFault, atNext operation: DiskOperation) throws -> [ReplicaInput] {
        let disk = SimulatedDisk()
        var settings = WALSettings()
        settings.segmentByteCount = 4096
        let writer = try WALWriter.create(disk: disk, directory: "/wal", metadata: WALMetadata(), settings: settings)
        disk.inject(fault, atNext: operation)
        let mailbox = LoopMailbox(wake: {})
        let thread = LogThread(
            writer: writer, disk: disk, mailbox: mailbox, clock: SimulatedClock(),
            logger: Logger(label: "test"))
        for index in 1...3 as ClosedRange<UInt64> {
            var entry = RaftEntry()
            entry.index = index
            entry.term = 1
            let mark = SyncMark(lastIndex: LogIndex(index), lastTerm: Term(1), term: Term(1), vote: .none)
            thread.submit(.batch(LogBatch(entries: [entry], hardState: nil, mark: mark)))
        }
        thread.stop()
        return mailbox.takeAll()
    }

    private func syncedIndexes(_ events: [ReplicaInput]) -> [UInt64] {
        events.compactMap { if case .completed(.logWritten(let index, _)) = $0 { index.rawValue } else { nil } }
    }

    @Test func aFullDiskIsIgnoredWhileTheSegmentHasSpace() throws {
        let events = try events(.fail(.noSpace), atNext: .allocate)
        #expect(syncedIndexes(events) == [1, 2, 3] && events.count == 3)
    }

    @Test func aFailedWriteIsReportedAndEndsAllWrites() throws {
        let events = try events(.fail(.inputOutput), atNext: .write)
        #expect(syncedIndexes(events).isEmpty && events.count == 3)
        #expect(events.allSatisfy { if case .completed(.failed) = $0 { true } else { false } })
    }
}
