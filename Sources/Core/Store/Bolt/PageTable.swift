internal import Synchronization

/// In-memory state of each page: its checksum, whether it has been verified since it was last written, and the
/// transaction that wrote it, counted from the opening of the file.
///
/// A page takes eight bytes. The table consists of chunks that are allocated as the file grows and never move, so
/// readers on other threads need no lock. Only the committer and the code that opens the file record checksums. Any
/// reader may mark a page as verified.
@safe
final class PageTable: @unchecked Sendable {
    // `Sendable` is unchecked because of the pointers. They refer to atomics, which are freed when the last reference
    // to the table is released.
    private typealias Slot = Atomic<UInt64>
    private typealias Chunk = UnsafeMutablePointer<Slot>
    private let chunks: UnsafeMutablePointer<Atomic<Chunk?>>
    private let chunkCount: Int
    /// Number of slots in a chunk, as a power of two.
    private let chunkShift: Int

    private static let hasChecksum: UInt64 = 1 << 32
    private static let isVerified: UInt64 = 1 << 33
    private static let birthShift: UInt64 = 34
    private static let maxBirth: UInt64 = (1 << 30) - 1

    /// - Parameter pageCount: the maximum number of pages of the file.
    init(pageCount: Int) {
        // The number of chunks is about the number of slots in a chunk, so both allocations are small while the file is
        // small.
        chunkShift = max(6, (Int.bitWidth - pageCount.leadingZeroBitCount) / 2)
        chunkCount = (pageCount >> chunkShift) + 1
        unsafe chunks = .allocate(capacity: chunkCount)
        for index in 0..<chunkCount { unsafe (chunks + index).initialize(to: Atomic(nil)) }
    }

    @inline(__always)
    private var slotsInChunk: Int { 1 &<< chunkShift }

    deinit {
        for index in 0..<chunkCount {
            if let chunk = unsafe chunks[index].load(ordering: .relaxed) {
                unsafe chunk.deinitialize(count: slotsInChunk)
                unsafe chunk.deallocate()
            }
        }
        unsafe chunks.deinitialize(count: chunkCount)
        unsafe chunks.deallocate()
    }

    /// Allocates slots for the pages below `highWaterMark`.
    ///
    /// - Precondition: only the thread that records checksums may call this function.
    func grow(to highWaterMark: UInt64) {
        guard highWaterMark > 0 else { return }
        let last = min(chunkCount - 1, Int((highWaterMark - 1) >> UInt64(chunkShift)))
        var index = last
        while index >= 0, unsafe chunks[index].load(ordering: .relaxed) == nil {
            let chunk = Chunk.allocate(capacity: slotsInChunk)
            for slot in 0..<slotsInChunk { unsafe (chunk + slot).initialize(to: Atomic(0)) }
            unsafe chunks[index].store(chunk, ordering: .releasing)
            index -= 1
        }
    }

    @inline(__always)
    private func withSlot<Result>(_ page: UInt64, _ body: (borrowing Slot) -> Result) -> Result? {
        let index = Int(truncatingIfNeeded: page &>> UInt64(chunkShift))
        guard index < chunkCount, let chunk = unsafe chunks[index].load(ordering: .acquiring) else { return nil }
        return unsafe body(chunk[Int(truncatingIfNeeded: page) & (slotsInChunk &- 1)])
    }

    /// Returns true if the page has been verified since it was last written.
    @inline(__always)
    func isVerified(_ page: UInt64) -> Bool {
        withSlot(page) { $0.load(ordering: .relaxed) & Self.isVerified != 0 } ?? false
    }

    func markVerified(_ page: UInt64) {
        _ = withSlot(page) { $0.bitwiseOr(Self.isVerified, ordering: .relaxed) }
    }

    func markUnverified(_ page: UInt64) {
        _ = withSlot(page) { $0.bitwiseAnd(~Self.isVerified, ordering: .relaxed) }
    }

    /// Records a page that is about to be written and marks it as not verified.
    ///
    /// - Parameters:
    ///   - checksum: nil if checksums are disabled.
    ///   - birth: the transaction that writes the page, counted from the opening of the file, which is 0.
    func record(_ page: UInt64, checksum: UInt32?, birth: UInt64) {
        // A birth that does not fit the slot is recorded as 0. The page is then retained for readers longer than
        // necessary.
        let birth = birth <= Self.maxBirth ? birth : 0
        let known = checksum.map { Self.hasChecksum | UInt64($0) } ?? 0
        _ = withSlot(page) { $0.store(birth << Self.birthShift | known, ordering: .relaxed) }
    }

    /// Records continuation pages. This removes the checksums of nodes that previously began at these pages.
    func recordContinuation(_ pages: Range<UInt64>) {
        for page in pages { record(page, checksum: nil, birth: 0) }
    }

    /// Records the checksum of a page that existed when the file was opened.
    func setChecksum(_ checksum: UInt32, of page: UInt64) {
        record(page, checksum: checksum, birth: 0)
    }

    /// Returns the transaction that wrote the page, counted from the opening of the file; 0 if the page already existed
    /// then.
    func birth(of page: UInt64) -> UInt64 {
        (withSlot(page) { $0.load(ordering: .relaxed) } ?? 0) >> Self.birthShift
    }

    /// Returns the checksum of the node that begins at `page`; nil if it is unknown or `page` is a continuation page.
    func checksum(of page: UInt64) -> UInt32? {
        let slot = withSlot(page) { $0.load(ordering: .relaxed) } ?? 0
        return slot & Self.hasChecksum != 0 ? UInt32(truncatingIfNeeded: slot) : nil
    }
}
