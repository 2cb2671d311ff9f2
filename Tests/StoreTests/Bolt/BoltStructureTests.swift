import Environment
import Primitives
import SimulatedPlatform
import Testing

@testable import Store

/// Files with structures that Martlet does not write. They have no checksums, like the files of etcd.
@Suite struct BoltStructureTests {
    private let disk = makeDisk()
    private let a = Bytes(text: "a")
    private let b = Bytes(text: "b")
    private let c = Bytes(text: "c")

    /// Returns a leaf with one element.
    private func leaf(_ id: UInt64, key: Bytes, value: Bytes, isBucket: Bool) -> Bytes {
        var page = Bytes(pageHeader: PageID(id), flags: .leaf, count: 1, overflow: 0)
        for number in [isBucket ? 1 : 0, 16, key.count, value.count] { page.append(number32: UInt32(number)) }
        return page + key + value
    }

    private func bucketHeader(root: UInt64) -> Bytes {
        var header = Bytes()
        header.append(number64: root)
        header.append(number64: 0)
        return header
    }

    /// Writes a file whose pages after the meta pages are the free list, the root and any further pages.
    private func place(freeList: Bytes? = nil, _ pages: [Bytes]) {
        let meta = BoltMeta(
            pageSizeByteCount: 1024, rootPage: PageID(3), rootSequence: 0, freeListPage: PageID(2),
            highWaterMark: UInt64(3 + pages.count), transaction: 1)
        let freeList = freeList ?? Bytes(pageHeader: PageID(2), flags: .freeList, count: 0, overflow: 0)
        let all = [meta.page(id: PageID(0)), meta.page(id: PageID(1)), freeList] + pages
        disk.place(all.flatMap { $0 + Bytes(repeating: 0, count: 1024 - $0.count) }, at: path)
    }

    private var emptyRoot: Bytes { Bytes(pageHeader: PageID(3), flags: .leaf, count: 0, overflow: 0) }

    /// Writes bucket `a`, whose branch on page 4 has two leaves: the nested bucket `b`, and the record `c`.
    private func placeNestedBucket() {
        var branch = Bytes(pageHeader: PageID(4), flags: .branch, count: 2, overflow: 0)
        for (position, child) in [(32, 5), (17, 6)] as [(UInt32, UInt64)] {
            branch.append(number32: position)
            branch.append(number32: 1)
            branch.append(number64: child)
        }
        let nested = bucketHeader(root: 0) + Bytes(pageHeader: PageID(0), flags: .leaf, count: 0, overflow: 0)
        place([
            leaf(3, key: a, value: bucketHeader(root: 4), isBucket: true), branch + b + c,
            leaf(5, key: b, value: nested, isBucket: true), leaf(6, key: c, value: [1], isBucket: false),
        ])
    }

    private func open() throws -> BoltFile {
        var settings = smallSettings
        settings.keepsChecksums = false
        return try BoltFile.open(disk: disk, path: path, settings: settings)
    }

    @Test func aFreeListOfAnotherTypeIsDetected() throws {
        place(freeList: Bytes(pageHeader: PageID(2), flags: .leaf, count: 0, overflow: 0), [emptyRoot])
        #expect(throws: BoltError.corrupt("page 2 is not a free list")) { try open() }
        let inspection = try BoltInspection(disk: disk, path: path)
        defer { inspection.close() }
        #expect(inspection.headProblems.map(\.text) == ["page 2 is not a free list"])
    }

    /// One page has space for the count and 125 page numbers.
    @Test(arguments: [1, 126] as [UInt64]) func theCountOfALongFreeListFollowsItsHeader(count: UInt64) throws {
        var freeList = Bytes(pageHeader: PageID(2), flags: .freeList, count: 0xFFFF, overflow: 0)
        freeList.append(number64: count)
        freeList.append(number64: 4)
        place(freeList: freeList, [emptyRoot, []])
        let file = try open()
        defer { file.close() }
        if count == 1 { return try file.check() }
        #expect(throws: BoltError.corrupt("the free list is longer than its pages")) { try file.check() }
    }

    @Test func aFileBeyondTheReservedSpaceIsRejected() {
        place([emptyRoot])
        let settings = BoltSettings(pageSizeByteCount: 1024, reservedByteCount: 3072, growthByteCount: 0)
        #expect(throws: BoltError.tooLarge(reservedByteCount: 3072)) {
            try BoltFile.open(disk: disk, path: path, settings: settings)
        }
    }

    @Test func aRecordInTheRootIsNotChangedAsABucket() throws {
        place([leaf(3, key: a, value: [1], isBucket: false)])
        let file = try open()
        defer { file.close() }
        #expect(throws: BoltError.corrupt("'a' is a record, not a bucket")) {
            try file.commit([BoltBucketChanges(bucket: a, changes: [BoltChange(key: b, value: [1])])])
        }
    }

    @Test func aNestedBucketIsNeitherStoredInlineNorReplaced() throws {
        placeNestedBucket()
        let file = try open()
        defer { file.close() }
        try file.commit([BoltBucketChanges(bucket: a, changes: [BoltChange(key: c, value: nil)])])
        try file.check()
        let root = file.pin().root.rootPage.rawValue
        let expected = leaf(root, key: a, value: bucketHeader(root: 5), isBucket: true)
        #expect(disk.contents(of: path)?.dropFirst(Int(root) * 1024).starts(with: expected) == true)
        #expect(throws: BoltError.corrupt("'b' is a bucket instead of a record, or the reverse")) {
            try file.commit([BoltBucketChanges(bucket: a, changes: [BoltChange(key: b, value: [1])])])
        }
    }

    @Test func aFileWithoutBucketsCanBeDefragmented() throws {
        place([emptyRoot])
        let file = try open()
        defer { file.close() }
        file.beginDefragmentation()
        for _ in 0..<20 { try file.commit([]) }
        try file.check()
        #expect(try file.contents() == [:] && file.defragmentationProgress == nil)
    }

    // MARK: Damage to an open file

    @Test func pagesThatBecomeUnreachableAreDetected() throws {
        placeNestedBucket()
        let file = try open()
        defer { file.close() }
        // The commit removes the free list from the file.
        try file.commit([BoltBucketChanges(bucket: b, changes: [])])
        try file.check()
        // The count of the branch.
        disk.replace(with: [1], at: 4 * 1024 + 10, of: path)
        #expect(throws: BoltError.corrupt("the unused pages differ from the free pages")) { try file.check() }
    }

    @Test func aNewCycleEndsTheVerificationOfARecord() throws {
        placeNestedBucket()
        let file = try open()
        defer { file.close() }
        // The second child of the branch.
        disk.replace(with: [4], at: 4 * 1024 + 40, of: path)
        #expect(throws: BoltError.corrupt("the tree is deeper than \(PageSource.maxDepth) pages")) {
            try file.pin().reverify(bucket: a, key: c)
        }
    }

    @Test func aCopyOfATruncatedFileFails() throws {
        placeNestedBucket()
        let file = try open()
        defer { file.close() }
        let copy = file.copy(of: file.pin())
        try disk.open(path, .readWrite).truncate(byteCount: 6 * 1024)
        #expect(throws: BoltError.corrupt("the file is shorter than its high-water mark")) {
            try copy.read(offset: 0, count: copy.byteCount)
        }
    }

    /// The survey releases the mapped pages from time to time, while it still refers to keys in them.
    @Test func aSurveyOfALargeFileVisitsAllRecords() throws {
        let file = try BoltFile.open(disk: disk, path: path, settings: smallSettings)
        let changes = (0..<20 as Range<UInt8>).map {
            BoltChange(key: [$0], value: Bytes(repeating: $0, count: 1 << 20))
        }
        try file.commit([BoltBucketChanges(bucket: a, changes: changes)])
        file.close()
        let inspection = try BoltInspection(disk: disk, path: path)
        defer { inspection.close() }
        var records: [Bytes] = []
        let problems = inspection.survey { _, key, value in records += [Bytes(copying: key), Bytes(copying: value)] }
        let isComplete = records == changes.flatMap { [$0.key, $0.value ?? []] }
        #expect(problems.isEmpty && isComplete)
    }

    /// Packing the empty leaves would create a leaf without a first key for its parent.
    @Test func aDefragmentationKeepsAFileWithEmptyLeavesValid() throws {
        var branch = Bytes(pageHeader: PageID(4), flags: .branch, count: 3, overflow: 0)
        for (position, child) in [(48, 5), (33, 6), (18, 7)] as [(UInt32, UInt64)] {
            branch.append(number32: position)
            branch.append(number32: 1)
            branch.append(number64: child)
        }
        let value = Bytes(repeating: 1, count: 900)
        let empty = (6...11).map { Bytes(pageHeader: PageID($0), flags: .leaf, count: 0, overflow: 0) }
        var freeList = Bytes(pageHeader: PageID(2), flags: .freeList, count: 4, overflow: 0)
        for page in UInt64(8)...11 { freeList.append(number64: page) }
        place(
            freeList: freeList,
            [
                leaf(3, key: a, value: bucketHeader(root: 4), isBucket: true), branch + a + b + c,
                leaf(5, key: a, value: value, isBucket: false),
            ] + empty)
        let file = try open()
        defer { file.close() }
        try file.check()
        try file.defragment()
        #expect(try file.contents() == [a: [a: value]])
    }
}
