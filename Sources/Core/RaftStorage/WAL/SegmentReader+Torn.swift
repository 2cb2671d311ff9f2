internal import EtcdMessages
internal import Primitives

// Detection of interrupted (torn) writes.
//
// A disk writes a sector of 512 bytes completely or not at all, and a segment contains zeros before it is written.
// After an interrupted write, any of its sectors may therefore still contain zeros up to the end of the sector, or the
// file may be shorter than the written data. No other fault is possible.
//
// etcd v3.6 (`decoder.go`, `isTornEntry`) treats any unreadable frame as torn if it contains zeros up to the end of a
// sector or up to its own end. A flipped bit could then remove synced records after it, including votes and entries.
// The rules here are stricter: every write accepted as torn here is also torn for etcd.
extension SegmentReader {
    static let sectorByteCount = 512
    /// The search for records after an unreadable frame ends at a range of this many zero bytes.
    private static let searchByteCount = 1 << 20

    /// Returns true if an interrupted write explains the unreadable frame at the offset.
    ///
    /// - Parameter length: the frame's length field; nil if the file ends within the field.
    mutating func isTorn(_ length: FrameLength?) throws(WALError) -> Bool {
        guard let length else { return true }
        let start = offset + FrameLength.byteCount
        let end = length.paddedByteCount < fileByteCount - start ? start + length.paddedByteCount : fileByteCount
        guard let lost = try firstLostByte(start..<end, isCutOff: length.paddedByteCount > fileByteCount - start) else {
            return false
        }
        // The data before the first missing sector was written, so it must match the length field. A corrupt length
        // field could extend the frame into the zeros after the log, or past the end of the file.
        switch RecordHead(try bytes(at: start, count: min(lost - start, 64))) {
        case .incomplete: return lost - start < 64
        case .malformed: return false
        case .record(let byteCount): return byteCount == length.recordByteCount
        }
    }

    /// Returns the position of the first byte of a record in a sector that was not written; nil if all sectors were
    /// written.
    private mutating func firstLostByte(_ record: Range<Int>, isCutOff: Bool) throws(WALError) -> Int? {
        var position = record.lowerBound
        while position < record.upperBound {
            let sectorEnd = (position / SegmentReader.sectorByteCount + 1) * SegmentReader.sectorByteCount
            if try isZero(position..<min(sectorEnd, fileByteCount)) { return position }
            position = sectorEnd
        }
        return isCutOff ? record.upperBound : nil
    }

    /// Verifies that the log ends at the offset, where the length field is zero.
    mutating func checkEnd() throws(WALError) {
        // In other segments, the checksum at the start of the next segment detects missing records.
        guard isLast else { return }
        let sectorEnd = (offset / SegmentReader.sectorByteCount + 1) * SegmentReader.sectorByteCount
        guard try isZero(offset..<min(sectorEnd, fileByteCount)) else {
            throw corrupt("a length field of zero followed by other bytes")
        }
        if try hasSyncedRecords(from: offset + FrameLength.byteCount) {
            throw corrupt("zeros instead of a record, followed by later records")
        }
    }

    /// Returns true if the following records prove that the data at the offset had been synced.
    ///
    /// No state lies between the entries of a batch. Entries are synced before further entries are written, and a
    /// snapshot record is always synced separately. If entries follow a state twice, or if any record follows a
    /// snapshot record, the preceding data was synced. It is then corrupt, not torn.
    mutating func hasSyncedRecords(from start: Int) throws(WALError) -> Bool {
        var position = start
        var limit = start
        // Limits the search, in bytes. Data can be crafted so that records seem to be nested in other records.
        var remainingWork = 256 << 20
        while position + FrameLength.byteCount <= fileByteCount, remainingWork > 0 {
            if position >= limit {
                limit = min(fileByteCount, position + SegmentReader.searchByteCount)
                if try isZero(position..<limit) { return false }
            }
            var run = RecordRun()
            let runStart = position
            while let length = try plausibleFrame(at: position) {
                remainingWork -= length.paddedByteCount
                guard let record = try record(at: position, length), run.continues(with: record) else { break }
                if run.isAfterSync { return true }
                position += FrameLength.byteCount + length.paddedByteCount
            }
            // A single valid record may be a coincidence; two with consecutive checksums are not.
            if run.recordCount < 2 { position = runStart + FrameLength.byteCount }
        }
        return false
    }

    /// Returns the length of the frame at a position; nil unless it is within the file, and begins like a record.
    mutating func plausibleFrame(at position: Int) throws(WALError) -> FrameLength? {
        let start = position + FrameLength.byteCount
        guard start <= fileByteCount, let length = FrameLength(encoded: try word(at: position)),
            length.paddedByteCount <= fileByteCount - start,
            RecordHead(try bytes(at: start, count: 64)) == .record(byteCount: length.recordByteCount)
        else { return nil }
        return length
    }
}

/// Consecutive records with matching checksums.
private struct RecordRun {
    private var crc: CRC32C?
    private var last: RecordType?
    private var batchCount = 0
    private(set) var recordCount = 0
    /// True if at least the first record must have been synced before the last one was written.
    private(set) var isAfterSync = false

    /// Adds a record. Returns false if its checksum does not continue that of the previous record.
    mutating func continues(with record: WALRecord) -> Bool {
        guard let type = RecordType(rawValue: record.type) else { return false }
        if var expected = crc {
            if let data = record.data { expected.update(data) }
            guard expected.value == record.crc else { return false }
            if last == .state && type == .entry { batchCount += 1 }
            if batchCount == 2 || last == .snapshot { isAfterSync = true }
        }
        crc = CRC32C(continuing: record.crc)
        last = type
        recordCount += 1
        return true
    }
}
