import Environment
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store
import Testing

@testable import Node

/// `NodeTests/BackupTests` tests the writer together with a member, with faults.
@Suite struct BackupWriterTests {
    private let disk = SimulatedDisk()
    private let store: Store
    private let writer: BackupWriter

    /// Starts a series at index 5.
    init() throws {
        store = try Store.open(disk: disk, path: "/db")
        writer = BackupWriter(disk: disk, directory: "/backups")
        try writer.start(store.openSnapshot(), state(5))
    }

    private func state(_ index: UInt64) -> BackupManifest {
        BackupManifest(clusterID: ClusterID(.max), index: index, revision: 1, unixNanoseconds: 7_000_000_000)
    }

    private func append(_ indexes: ClosedRange<UInt64>) throws -> Bool {
        let entries = indexes.map { index in
            var archived = ArchivedEntry()
            archived.entry = RaftEntry()
            archived.entry?.index = index
            return archived
        }
        return try writer.append(entries, state(indexes.upperBound))
    }

    @Test func aSeriesHasNeitherGapsNorRepetitions() throws {
        #expect(try [3...7, 6...8, 10...11].map(append) == [true, true, false])
        #expect(try !writer.append([], state(20)))
        let series = try #require(BackupSeries.all(in: "/backups", disk).first)
        #expect(try series.manifests.dropFirst().flatMap(series.entries).map(\.index) == [6, 7, 8])
    }

    @Test func aRemovedDirectoryRequiresASnapshot() throws {
        try disk.removeTree("/backups")
        #expect(try !append(6...6))
        try writer.start(store.openSnapshot(), state(6))
        #expect(try append(7...7))
    }

    @Test func aQuarterOfASmallDiskStaysFree() throws {
        disk.capacityByteCount = disk.usedByteCount * 5 / 4
        #expect(throws: BackupError.self) { try append(6...6) }
        #expect(throws: BackupError.self) { try writer.start(store.openSnapshot(), state(6)) }
        disk.capacityByteCount = disk.usedByteCount * 4
        try writer.start(store.openSnapshot(), state(6))
        #expect(try append(7...7))
    }

    @Test func aSecondMemberCannotUseTheDirectory() {
        #expect(throws: DiskError.self) {
            try BackupWriter(disk: disk, directory: "/backups").start(store.openSnapshot(), state(9))
        }
    }

    @Test func aDeliveryContinuesWithTheFileThatFailed() throws {
        var names: [String] = []
        writer.recipient = { _, name in
            names.append(name.replacing("0000000", with: ""))
            if names.count == 2 { throw BackupError("unreachable") }
        }
        #expect(throws: BackupError.self) { try writer.deliver() }
        #expect(try append(6...6))
        for _ in 0..<2 { try writer.deliver() }
        #expect(names == ["1-7/0.db", "1-7/0.json", "1-7/0.json", "1-7/1.entries", "1-7/1.json"])
    }

    @Test func anyChangeOfAManifestIsFound() {
        let bytes = state(5).encoded
        #expect(BackupManifest(bytes) == state(5))
        for position in bytes.indices {
            var damaged = bytes
            damaged[position] ^= 1
            #expect(BackupManifest(damaged) == nil)
        }
    }

    @Test func aChangedFileIsFound() throws {
        #expect(try append(6...6))
        let series = try #require(BackupSeries.all(in: "/backups", disk).first)
        let path = "\(series.path)/\(series.manifests[1].fileName)"
        disk.flipBit(0, at: 9, of: path)
        let error = #expect(throws: BackupError.self) { try series.entries(of: series.manifests[1]) }
        #expect(error?.description == "\(path) does not match its checksum")
    }
}
