import Environment
import Platform
import Primitives
import SimulatedPlatform
import Testing

@testable import Store

extension BoltCopy {
    /// Returns the whole copy, read in chunks.
    func bytes(chunkByteCount: Int = .max) throws -> Bytes {
        var bytes = Bytes()
        while bytes.count < byteCount {
            let chunk = try read(offset: bytes.count, count: chunkByteCount)
            #expect(chunk.count == min(chunkByteCount, byteCount - bytes.count))
            bytes += chunk
        }
        return bytes
    }
}

/// Copies verify the checksum of every node, and report no false errors.
@Suite struct BoltCopyTests {
    private static let bucket = Bytes(text: "key")

    /// Creates a file with free pages, and with nodes of one page and of several pages.
    private static func sample(_ disk: SimulatedDisk, settings: BoltSettings = smallSettings) throws -> BoltFile {
        let file = try BoltFile.open(disk: disk, path: path, settings: settings)
        func put(_ keys: Range<UInt8>, byteCount: Int, mark: UInt8) throws {
            let changes = keys.map {
                BoltChange(key: [$0], value: Bytes(repeating: $0 ^ mark, count: byteCount))
            }
            try file.commit([BoltBucketChanges(bucket: bucket, changes: changes)])
        }
        try put(0..<100, byteCount: 60, mark: 1)
        try put(100..<103, byteCount: 9000, mark: 1)
        try put(40..<60, byteCount: 60, mark: 2)
        try put(101..<102, byteCount: 7000, mark: 2)
        return file
    }

    /// Returns the number of pages of each node by its first page.
    private static func nodes(of view: BoltView) -> [UInt64: Int] {
        var nodes: [UInt64: Int] = [:]
        func visit(_ id: UInt64) {
            let page = unsafe Page(base: view.pages.mapping.base + Int(id) * 1024, byteCount: 1 << 20)
            nodes[id] = page.overflow + 1
            for index in 0..<page.count {
                if !page.isLeaf { visit(page.child(index)) }
                guard page.isLeaf, page.isBucket(index), let start = unsafe page.value(index).baseAddress else {
                    continue
                }
                let header = unsafe BucketHeader(start, byteCount: page.value(index).count)
                if header.inlineLeaf == nil { visit(header.rootPage) }
            }
        }
        visit(view.root.rootPage.rawValue)
        return nodes
    }

    @Test func flippedBitsInUsedPagesAreDetected() throws {
        let disk = makeDisk()
        let file = try Self.sample(disk)
        let view = file.pin()
        let copy = file.copy(of: view)
        let nodes = Self.nodes(of: view)
        var heads: [UInt64: UInt64] = [:]
        for (first, count) in nodes { for page in first..<first + UInt64(count) { heads[page] = first } }
        #expect(nodes.values.contains { $0 > 8 } && heads.count < Int(view.root.highWaterMark) - 8)
        for offset in stride(from: 2048, to: copy.byteCount, by: 97) {
            disk.flipBit(offset % 8, at: offset, of: path)
            let page = UInt64(offset / 1024)
            if let head = heads[page] {
                #expect(throws: BoltError.wrongChecksum(ofPage: head)) { try copy.bytes() }
                #expect(throws: BoltError.wrongChecksum(ofPage: head)) { try copy.bytes(chunkByteCount: 3000) }
                #expect(throws: BoltError.wrongChecksum(ofPage: head)) { try copy.read(offset: offset, count: 1) }
            } else {
                #expect(throws: Never.self, "page \(page) is free") { try copy.bytes(chunkByteCount: 3000) }
            }
            disk.flipBit(offset % 8, at: offset, of: path)
        }
        #expect(try copy.bytes().count == copy.byteCount)
        file.close()
    }

    @Test func aLostWriteIsDetected() throws {
        let disk = makeDisk()
        let file = try Self.sample(disk)
        disk.inject(.dropWrite, atNext: .write, leastOffset: 2048)
        let change = BoltChange(key: [7], value: Bytes(repeating: 200, count: 60))
        try file.commit([BoltBucketChanges(bucket: Self.bucket, changes: [change])])
        #expect(!disk.hasFaults)
        let view = file.pin()
        let copy = file.copy(of: view)
        #expect { try copy.bytes(chunkByteCount: 2048) } throws: { error in
            guard case .corrupt(let text) = error as? BoltError else { return false }
            return text.hasSuffix("checksum mismatch")
        }
        file.close()
    }

    /// Chunks can start and end within nodes, between them, and in free pages.
    @Test func chunksOfAnyLengthEqualTheFile() throws {
        let disk = makeDisk()
        let file = try Self.sample(disk)
        let copy = file.copy(of: file.pin())
        let image = try #require(disk.contents(of: path))
        for count in [1, 100, 1023, 1024, 1025, 4000, 9500, 100_000] {
            for offset in stride(from: 2048, to: copy.byteCount, by: 331) {
                let end = min(offset + count, copy.byteCount)
                #expect(try copy.read(offset: offset, count: count) == Bytes(image[offset..<end]))
            }
            #expect(
                try Bytes(copy.bytes(chunkByteCount: max(64, count))[2048...]) == Bytes(image[2048..<copy.byteCount]))
        }
        file.close()
    }

    /// The pages after a node's first page can have outdated checksums from an earlier use: from older versions, or
    /// from a commit whose node continues in another block of checksums. These checksums are removed when the pages are
    /// written and when the file is opened.
    @Test func checksumsOfOverflowPagesAreIgnored() throws {
        let disk = makeDisk()
        let file = try Self.sample(disk)
        let view = file.pin()
        let contents = try view.contents()
        let continued = Self.nodes(of: view).flatMap { first, count in first + 1..<first + UInt64(count) }
        let table = view.pages.table
        #expect(continued.count > 20 && continued.allSatisfy { table.checksum(of: $0) == nil })
        for page in continued { table.setChecksum(7, of: page) }
        _ = try ChecksumFile.make(disk: disk, path: path, meta: view.root, table: table)
        file.close()
        let opened = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        #expect(try Self.contents(of: opened.copy(of: opened.pin()).bytes(chunkByteCount: 1500)) == contents)
        opened.close()
    }

    /// A file without checksums is copied without verification.
    @Test func withoutChecksumsDamageIsNotDetected() throws {
        let disk = makeDisk()
        var settings = smallSettings
        settings.keepsChecksums = false
        let file = try Self.sample(disk, settings: settings)
        let copy = file.copy(of: file.pin())
        let offset = Int(file.root.rootPage.rawValue) * 1024 + 1000
        disk.flipBit(0, at: offset, of: path)
        #expect(try copy.bytes(chunkByteCount: 900)[offset] == disk.contents(of: path)?[offset])
        file.close()
    }

    @Test func aFileCanBeCopiedAfterAFailedCommit() throws {
        let disk = makeDisk()
        let file = try Self.sample(disk)
        let contents = try file.contents()
        disk.inject(.fail(.inputOutput), atNext: .sync)
        let change = BoltChange(key: [7], value: Bytes(repeating: 200, count: 3000))
        #expect(throws: BoltError.self) {
            try file.commit([BoltBucketChanges(bucket: Self.bucket, changes: [change])])
        }
        for _ in 0..<2 {
            let view = file.pin()
            #expect(try Self.contents(of: file.copy(of: view).bytes(chunkByteCount: 777)) == contents)
            file.release(view)
            #expect(throws: BoltError.unfinishedCommit) { try file.commit([]) }
        }
        file.close()
    }

    /// Opens a copy as a backend file, checks it, and returns its contents.
    private static func contents(of bytes: Bytes) throws -> Contents {
        let disk = makeDisk()
        disk.place(bytes, at: path)
        let file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        defer { file.close() }
        try file.check()
        return try file.contents()
    }

    /// A copy in progress, with the contents of its state.
    private struct Reading {
        let view: BoltView
        let copy: BoltCopy
        let contents: Contents
        let chunkByteCount: Int
        var bytes = Bytes()
    }

    /// Reads copies during commits that reuse pages, extend the file and defragment it. The file is also reopened with
    /// its checksums, without them, and after a crash.
    @Test(arguments: 0..<8 as Range<UInt64>) func intactFilesPassTheCheck(seed: UInt64) throws {
        var disk = makeDisk(seed: seed)
        var workload = Workload(seed: seed)
        var random = SeededEntropy(seed: seed + 1000)
        func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }
        var file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        var readings: [Reading] = []
        var (copied, grown, reused) = (0, 0, 0)

        func read(_ chunks: Int) throws {
            for _ in 0..<chunks where !readings.isEmpty {
                let position = Int.random(in: 0..<readings.count, using: &random)
                var reading = readings.remove(at: position)
                reading.bytes += try reading.copy.read(offset: reading.bytes.count, count: reading.chunkByteCount)
                guard reading.bytes.count == reading.copy.byteCount else {
                    readings.append(reading)
                    continue
                }
                file.release(reading.view)
                copied += 1
                #expect(try Self.contents(of: reading.bytes) == reading.contents)
            }
        }
        func begin() throws {
            guard readings.count < 4 else { return }
            let view = file.pin()
            let count = [500, 1024, 3000, 10_000, 40_000][Int.random(in: 0..<5, using: &random)]
            readings.append(
                Reading(
                    view: view, copy: file.copy(of: view), contents: try view.contents(), chunkByteCount: count))
        }

        for _ in 0..<120 {
            if chance(5) { file.beginDefragmentation() }
            if chance(30) { try begin() }
            let before = file.sizeByteCount
            var committer = file.beginCommit(workload.next())
            while true {
                // Copies can also start between the steps of a commit.
                if chance(10) { try begin() }
                if let outcome = try committer.step() {
                    file.finish(outcome)
                    break
                }
                try read(Int.random(in: 0..<3, using: &random))
            }
            if file.sizeByteCount > before { grown += 1 } else { reused += 1 }
            guard chance(10) else { continue }
            // Copies are either finished or abandoned before the file is closed.
            if chance(50) { try read(10_000) }
            readings = []
            if chance(30) {
                var interrupted = file.beginCommit(workload.next())
                for _ in 0..<Int.random(in: 0..<5, using: &random) { _ = try interrupted.step() }
                disk = disk.crashClone(.random(survivalPercent: 50), entropy: &random)
            }
            file.close()
            let checksums = ChecksumFile.path(for: path)
            if chance(20) { disk.lose(checksums) }
            if chance(20), let byteCount = disk.contents(of: checksums)?.count {
                disk.flipBit(0, at: Int.random(in: 0..<byteCount, using: &random), of: checksums)
            }
            file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        }
        try read(10_000)
        #expect(readings.isEmpty && copied > 5 && grown > 5 && reused > 20)
        file.close()
    }

    /// Copies the file on another thread, while commits reuse pages and update the table of checksums.
    @Test func aFileCanBeCopiedOnAnotherThread() async throws {
        let disk = RealDisk()
        let directory = try temporaryDirectory()
        defer { try? disk.removeTree(directory) }
        let file = try BoltFile.open(
            disk: disk, path: directory + "/db", settings: BoltSettings(growthByteCount: 1 << 20))
        var workload = Workload(seed: 78)
        for _ in 0..<20 {
            try file.commit(workload.next())
            let view = file.pin()
            let copy = file.copy(of: view)
            let contents = workload.contents
            async let bytes = copy.bytes(chunkByteCount: 5000)
            for _ in 0..<5 { try file.commit(workload.next()) }
            #expect(try await Self.contents(of: bytes) == contents)
            file.release(view)
        }
        file.close()
    }
}
