internal import Environment
internal import EtcdMessages
internal import Primitives

/// Reads the records of one segment in order. Distinguishes interrupted writes from corruption.
///
/// The reader does not trust the file: it compares each length with the size of the file before it allocates memory. It
/// follows etcd's rules (v3.6 `server/storage/wal/decoder.go`), but is stricter if a truncated frame may have been
/// synced; see `isTorn`.
struct SegmentReader {
    enum Item {
        case record(WALRecord)
        /// The log ends at `offset`.
        case end
        /// The write at `offset` was interrupted.
        case torn
    }

    /// Name of the segment for error messages.
    let name: String
    let file: any DiskFile
    /// True for the last segment, the only one that can end with an interrupted write.
    let isLast: Bool
    let fileByteCount: Int
    /// Position of the next frame in bytes.
    private(set) var offset = 0
    /// The checksum of all data so far; nil before the first record of the first segment.
    private(set) var crc: CRC32C?
    private var recordCount = 0
    /// Size of the frame at `offset` in bytes, after it has been read.
    private var frameByteCount = 0
    private var window: Bytes = []
    private var windowOffset = 0
    private let decoder = MessageDecoder()

    /// Minimum number of bytes per read. A larger frame is read at once.
    static let windowByteCount = 1 << 20

    /// - Parameter crc: the checksum at the end of the previous segment; nil if this segment is read first.
    init(name: String, file: any DiskFile, isLast: Bool, continuing crc: CRC32C?) throws(WALError) {
        self.name = name
        self.file = file
        self.isLast = isLast
        self.crc = crc
        fileByteCount = try onDisk { () throws(DiskError) in try file.byteCount() }
    }

    /// Reads the next record. No records follow `end` or `torn`.
    mutating func next() throws(WALError) -> Item {
        let item = try nextItem()
        // The head of a segment is synced before the segment is renamed, so it cannot be torn.
        if recordCount < 2 {
            guard case .record(let record) = item else {
                throw corrupt("the segment does not start with a checksum and metadata")
            }
            let expected: RecordType = recordCount == 0 ? .crc : .metadata
            guard record.type == expected.rawValue else {
                throw corrupt("the segment starts with a record of type \(record.type) instead of \(expected.rawValue)")
            }
        }
        guard case .record(let record) = item else { return item }
        offset += frameByteCount
        recordCount += 1
        return .record(record)
    }

    /// Skips the next records as long as they are loaded, intact, and plain entries up to an index. Returns false if
    /// there are none.
    mutating func skipEntries(through index: UInt64) -> Bool {
        guard recordCount >= 2, offset >= windowOffset, var crc else { return false }
        let (window, first) = (window, offset)
        let bytes = unsafe window.span.bytes
        while case let start = offset - windowOffset + FrameLength.byteCount, start <= bytes.byteCount {
            let word = unsafe bytes.unsafeLoadUnaligned(fromByteOffset: start - FrameLength.byteCount, as: UInt64.self)
            guard let length = FrameLength(encoded: word.littleEndian),
                length.paddedByteCount <= bytes.byteCount - start
            else { break }
            let record = bytes.extracting(start..<start + length.recordByteCount)
            guard let entry = PlainEntry(record), entry.index <= index else { break }
            unsafe record.extracting(entry.dataOffset...).withUnsafeBytes { unsafe crc.update($0) }
            guard crc.value == entry.crc else { break }
            self.crc = crc
            offset += FrameLength.byteCount + length.paddedByteCount
            recordCount += 1
        }
        return offset > first
    }

    func corrupt(_ problem: String) -> WALError {
        .corrupt(segment: name, offset: offset, problem: problem)
    }

    /// Reads the record at the offset without advancing.
    private mutating func nextItem() throws(WALError) -> Item {
        let rest = fileByteCount - offset
        if rest == 0 { return .end }
        guard rest >= FrameLength.byteCount else { return try broken(nil, "an incomplete length field") }
        let encodedLength = try word(at: offset)
        if encodedLength == 0 {
            try checkEnd()
            return .end
        }
        guard let length = FrameLength(encoded: encodedLength) else { throw corrupt("an invalid length field") }
        guard length.paddedByteCount <= rest - FrameLength.byteCount else {
            return try broken(length, "a record of \(length.recordByteCount) bytes, longer than the rest of the file")
        }
        frameByteCount = FrameLength.byteCount + length.paddedByteCount
        guard let record = try record(at: offset, length) else { return try broken(length, "not a record") }
        if record.type == RecordType.crc.rawValue {
            guard recordCount == 0 else { throw corrupt("a checksum record after the start of the segment") }
            if let crc, crc.value != record.crc { throw corrupt("the checksum does not continue the previous segment") }
            crc = CRC32C(continuing: record.crc)
            return .record(record)
        }
        // If the checksum is nil, the segment does not begin with a checksum record, and `next` rejects it.
        var expected = crc ?? CRC32C()
        if let data = record.data { expected.update(data) }
        guard expected.value == record.crc else { return try broken(length, "checksum mismatch") }
        crc = expected
        return .record(record)
    }

    /// Classifies an unreadable frame: returns `torn`, or throws an error if the segment is corrupt.
    private mutating func broken(_ length: FrameLength?, _ problem: String) throws(WALError) -> Item {
        guard isLast, try isTorn(length) else { throw corrupt(problem) }
        // A client's value can contain records, so the search skips a frame whose length is confirmed.
        let skippedByteCount = try plausibleFrame(at: offset)?.paddedByteCount ?? 0
        if try hasSyncedRecords(from: offset + FrameLength.byteCount + skippedByteCount) {
            throw corrupt("\(problem), followed by later records")
        }
        return .torn
    }

    /// Decodes the record of the frame at `position`; nil if it is invalid.
    ///
    /// - Precondition: the frame is within the file.
    mutating func record(at position: Int, _ length: FrameLength) throws(WALError) -> WALRecord? {
        let start = position + FrameLength.byteCount
        try load(start..<start + length.recordByteCount)
        let range = start - windowOffset..<start - windowOffset + length.recordByteCount
        return unsafe try? decoder.decode(WALRecord.self, window.span.bytes.extracting(range))
    }

    /// Returns the eight bytes at a position within the file.
    mutating func word(at position: Int) throws(WALError) -> UInt64 {
        try load(position..<position + 8)
        let start = position - windowOffset
        return unsafe window.withUnsafeBytes {
            unsafe UInt64(littleEndian: $0.loadUnaligned(fromByteOffset: start, as: UInt64.self))
        }
    }

    /// Returns up to `count` bytes at a position; fewer at the end of the file.
    mutating func bytes(at position: Int, count: Int) throws(WALError) -> ArraySlice<UInt8> {
        let range = position..<max(position, min(position + count, fileByteCount))
        try load(range)
        return window[(range.lowerBound - windowOffset)..<(range.upperBound - windowOffset)]
    }

    /// Returns true if all bytes in a range of the file are zero.
    mutating func isZero(_ range: Range<Int>) throws(WALError) -> Bool {
        var position = range.lowerBound
        while position < range.upperBound {
            let part = try bytes(at: position, count: min(range.upperBound - position, SegmentReader.windowByteCount))
            if !isAllZero(part) { return false }
            position += part.count
        }
        return true
    }

    /// Loads a range of the file into the window.
    ///
    /// - Precondition: the range is within the file.
    private mutating func load(_ range: Range<Int>) throws(WALError) {
        if range.lowerBound >= windowOffset, range.upperBound <= windowOffset + window.count { return }
        let count = max(range.count, SegmentReader.windowByteCount)
        let file = file
        window = try onDisk { () throws(DiskError) in try file.read(at: range.lowerBound, count: count) }
        windowOffset = range.lowerBound
        guard window.count >= range.count else {
            throw .disk(DiskError(.inputOutput, operation: "read", path: file.path))
        }
    }
}

private func isAllZero(_ bytes: ArraySlice<UInt8>) -> Bool {
    unsafe bytes.withUnsafeBytes { buffer in
        var position = 0
        while position + 8 <= buffer.count {
            if unsafe buffer.loadUnaligned(fromByteOffset: position, as: UInt64.self) != 0 { return false }
            position += 8
        }
        while position < buffer.count {
            if unsafe buffer[position] != 0 { return false }
            position += 1
        }
        return true
    }
}
