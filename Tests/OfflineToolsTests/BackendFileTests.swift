import Environment
import EtcdMessages
import Primitives
import SimulatedPlatform
import Testing

@testable import OfflineTools
@testable import Store

@Suite struct BackendFileTests {
    private let disk: SimulatedDisk
    private let file: BackendFile

    init() throws {
        disk = try SampleSnapshot.disk()
        file = BackendFile(disk: disk, path: SampleSnapshot.path)
    }

    @Test func theStatusDescribesTheSnapshot() throws {
        let status = try file.status()
        #expect(status.revision == SampleSnapshot.revision && status.keyCount == SampleSnapshot.keyCount)
        #expect(status.byteCount == disk.contents(of: SampleSnapshot.path).map { $0.count - SHA256.byteCount })
        #expect(status.version.text == "3.6.0")
    }

    @Test func readingDoesNotChangeTheDisk() throws {
        let contents = disk.contents(of: SampleSnapshot.path)
        _ = try file.status()
        _ = try file.keyspaceHash(revision: 0)
        #expect(disk.names(in: "/") == ["snapshot.db"] && disk.contents(of: SampleSnapshot.path) == contents)
    }

    /// The page structure does not reveal a changed value, but the digest does.
    @Test func aChangedValueIsDetected() throws {
        let contents = try #require(disk.contents(of: SampleSnapshot.path))
        let value = Bytes(repeating: 9, count: 500)
        let offset = try #require(contents.indices.first { contents[$0...].starts(with: value) })
        disk.flipBit(0, at: offset, of: SampleSnapshot.path)
        let error = #expect(throws: OfflineError.self) { try file.status() }
        #expect(error?.description.hasPrefix("expected sha256 [") == true)
    }

    @Test func missingAndUsedFilesAreRejected() throws {
        #expect(throws: OfflineError.self) { try BackendFile(disk: disk, path: "/missing").status() }
        #expect(throws: OfflineError.self) { try BackendFile(disk: disk, path: "/missing").defragment() }
        #expect(!disk.names(in: "/").contains("missing"))
        let other = try disk.open(SampleSnapshot.path, .readOnly)
        try other.lock(.flock)
        #expect(throws: OfflineError.self) { try file.status() }
    }

    @Test func theHashIsThatOfARevision() throws {
        let current = try file.keyspaceHash(revision: 0)
        #expect(current.hashRevision == SampleSnapshot.revision && current.compactRevision == -1)
        #expect(try file.keyspaceHash(revision: SampleSnapshot.revision) == current)
        #expect(try file.keyspaceHash(revision: 10).hash != current.hash)
        #expect(throws: OfflineError("mvcc: required revision is a future revision")) {
            try file.keyspaceHash(revision: 43)
        }
    }

    @Test func defragmentingRemovesFreePages() throws {
        disk.place(try SampleSnapshot.database(), at: "/data/db")
        let data = BackendFile(disk: disk, path: "/data/db")
        let store = try data.openExisting()
        for number in 2..<40 as Range<Int64> {
            store.delete(.key, key: Revision(main: number, sub: 0).bucketKey())
        }
        try store.commitChanges()
        store.close()
        let before = try data.status()
        try data.defragment()
        let after = try data.status()
        #expect(after.byteCount < before.byteCount && after.hash == before.hash)
    }

    @Test func aMalformedRecordIsReported() throws {
        let revision = Revision(main: 5, sub: 0)
        let store = try file.openExisting()
        store.put(.key, key: revision.bucketKey(), value: [0xff])
        try store.commitChanges()
        store.close()
        let error = OfflineError("corrupt store: the record of revision \(revision) is not a KeyValue")
        #expect(throws: error) { try file.status() }
        #expect(throws: error) { try file.keyspaceHash(revision: 0) }
    }

    @Test func aWrongFreeListFailsTheIntegrityCheck() {
        var bytes = BoltFile.newFile(pageSizeByteCount: 1024)
        // The count in the header of the free list.
        bytes[2048 + 10] = 1
        disk.place(bytes, at: "/db")
        let problem = BoltError.corrupt("page 0 in the free list is in use or out of order")
        #expect(throws: OfflineError("snapshot file integrity check failed. 1 errors found.\n\(problem)")) {
            try BackendFile(disk: disk, path: "/db").status()
        }
    }
}
