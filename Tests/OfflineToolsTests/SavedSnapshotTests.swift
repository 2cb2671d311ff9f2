import Environment
import Primitives
import SimulatedPlatform
import Testing

@testable import OfflineTools

/// The digest at the end of a saved snapshot is recognized by the length of the file.
@Suite struct SavedSnapshotTests {
    private static let database = Bytes((0..<8192).map { UInt8(truncatingIfNeeded: $0 &* 31 >> 3) })

    private func open(_ contents: Bytes) throws -> SavedSnapshot {
        let disk = SimulatedDisk()
        disk.place(contents, at: "/snapshot")
        return try SavedSnapshot(try disk.open("/snapshot", .readOnly))
    }

    @Test func aSavedSnapshotHasADigest() throws {
        let snapshot = try open(Self.database + SHA256.digest(Self.database))
        #expect(snapshot.databaseByteCount == 8192 && snapshot.digest == SHA256.digest(Self.database))
        try snapshot.checkDatabase()
    }

    @Test func aCopiedDatabaseHasNone() throws {
        let snapshot = try open(Self.database)
        #expect(snapshot.databaseByteCount == 8192 && snapshot.digest == nil)
        try snapshot.checkDatabase()
    }

    @Test func corruptionIsDetected() throws {
        var contents = Self.database + SHA256.digest(Self.database)
        contents[5000] ^= 1
        let snapshot = try open(contents)
        #expect(throws: OfflineError.self) { try snapshot.checkDatabase() }
    }
}
