import Environment
import Primitives
import SimulatedPlatform
import Testing

@testable import Store

/// Detection of outdated files of checksums.
@Suite struct ChecksumFileTests {
    private static var withoutChecksums: BoltSettings {
        var settings = smallSettings
        settings.keepsChecksums = false
        return settings
    }

    private static func commit(_ number: UInt8, to disk: SimulatedDisk, _ settings: BoltSettings) throws {
        let file = try BoltFile.open(disk: disk, path: path, settings: settings)
        defer { file.close() }
        let change = BoltChange(key: [1], value: Bytes(repeating: number, count: 600))
        try file.commit([BoltBucketChanges(bucket: Bytes(text: "key"), changes: [change])])
    }

    private static func value(on disk: SimulatedDisk) throws -> UInt8? {
        let file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        defer { file.close() }
        try file.check()
        return try file.contents()[Bytes(text: "key")]?[[1]]?.first
    }

    @Test func aFileModifiedByAnotherProgramIsAccepted() throws {
        let disk = makeDisk()
        for number in 0..<12 as Range<UInt8> {
            // bbolt does not write checksums and does not change the root's sequence. Martlet does the same without
            // checksums.
            let isOther = number % 4 > 1
            try Self.commit(number, to: disk, isOther ? Self.withoutChecksums : smallSettings)
            #expect(try Self.value(on: disk) == number)
        }
    }

    /// Another program commits a transaction with the same number and pages as our unfinished one. Its meta page
    /// differs only in the digest of the pages.
    @Test func aForeignTransactionWithTheSameIDIsAccepted() throws {
        let disk = makeDisk()
        try Self.commit(1, to: disk, smallSettings)
        var file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        let lost = BoltChange(key: [1], value: Bytes(repeating: 2, count: 600))
        var committer = file.beginCommit([BoltBucketChanges(bucket: Bytes(text: "key"), changes: [lost])])
        // Execute all steps before the meta page is written.
        while !committer.isBeforeMeta {
            let outcome = try committer.step()
            #expect(outcome == nil)
        }
        let metaOfOurs = try #require(committer.plannedRoot)
        file.close()
        try Self.commit(3, to: disk, Self.withoutChecksums)
        file = try BoltFile.open(disk: disk, path: path, settings: Self.withoutChecksums)
        var same = file.root
        #expect(same.transaction == metaOfOurs.transaction)
        same.rootSequence = metaOfOurs.rootSequence
        #expect(same == metaOfOurs, "equal except for the digest")
        file.close()
        #expect(try Self.value(on: disk) == 3)
    }

    /// etcd's defragmentation writes a new file without a digest, and its transactions keep an existing one. Files of
    /// similar contents then have equal meta pages.
    @Test(arguments: [false, true]) func aForeignFileWithTheSameMetaPageIsAccepted(hadDigest: Bool) throws {
        let (disk, other) = (makeDisk(), makeDisk())
        if hadDigest { for each in [disk, other] { try Self.commit(0, to: each, smallSettings) } }
        try Self.commit(1, to: disk, Self.withoutChecksums)
        try Self.commit(2, to: other, Self.withoutChecksums)
        #expect(try Self.value(on: disk) == 1)
        try disk.remove(path)
        disk.place(try #require(other.contents(of: path)), at: path)
        #expect(try Self.value(on: disk) == 2)
        // A saved key index would be trusted for the same reason.
        let file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        defer { file.close() }
        #expect(file.stateID == nil)
    }

    /// The next transaction does not write the pages in which two such files differ.
    @Test func theFirstDigestCoversForeignPages() throws {
        let states = try [1, 2].map { (number: UInt8) in
            let disk = makeDisk()
            try Self.commit(number, to: disk, Self.withoutChecksums)
            let file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
            defer { file.close() }
            let change = BoltChange(key: [1], value: [1])
            try file.commit([BoltBucketChanges(bucket: Bytes(text: "meta"), changes: [change])])
            return try #require(file.stateID)
        }
        #expect(states[0] != states[1])
    }

    @Test func commitsUpdateTheChecksums() throws {
        let disk = makeDisk()
        try Self.commit(1, to: disk, smallSettings)
        let renames = disk.count(of: .rename)
        for number in 2..<9 as Range<UInt8> {
            try Self.commit(number, to: disk, smallSettings)
            #expect(try Self.value(on: disk) == number)
        }
        #expect(disk.count(of: .rename) == renames)
        // The file starts with a description of itself.
        let bytes = try #require(disk.contents(of: ChecksumFile.path(for: path)))
        #expect(Bytes(bytes[..<60]).text.hasPrefix("Martlet: CRC-32C checksums of the pages"))
    }

    /// A block has the checksums of 126 pages. The file ends before, at or after the end of the first block, or has
    /// blocks in which no node begins.
    @Test(arguments: Array(118...123) + [400])
    func aGrowingFileKeepsItsChecksums(valuePageCount: Int) throws {
        let disk = makeDisk()
        let file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        let change = BoltChange(key: [1], value: Bytes(repeating: 1, count: valuePageCount * 1024))
        try file.commit([BoltBucketChanges(bucket: Bytes(text: "key"), changes: [change])])
        file.close()
        let inspection = try BoltInspection(disk: disk, path: path)
        defer { inspection.close() }
        #expect(inspection.checksums == .verified)
    }

    @Test func aMissingChecksumFileIsCreated() throws {
        let disk = makeDisk()
        try Self.commit(1, to: disk, Self.withoutChecksums)
        #expect(try !disk.exists(ChecksumFile.path(for: path)))
        #expect(try Self.value(on: disk) == 1)
        #expect(try disk.exists(ChecksumFile.path(for: path)))
        #expect(try !disk.exists(path + ".tmp.checksums"))
    }
}

extension BoltCommitter {
    /// The root of the planned state.
    fileprivate var plannedRoot: BoltMeta? { plan?.outcome.root }

    /// True if the next step writes the meta page.
    fileprivate var isBeforeMeta: Bool {
        guard let plan, case .writeMeta = plan.effects[done] else { return false }
        return true
    }
}
