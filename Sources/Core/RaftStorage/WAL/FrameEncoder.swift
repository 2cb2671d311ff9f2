internal import Environment
internal import EtcdMessages
internal import Primitives

/// Encodes records as frames in a reusable buffer.
///
///     | length, 8 bytes | walpb.Record: type, crc, data | zeros up to a multiple of 8 |
///
/// The checksum in a record covers the data of all records in the log up to and including this one.
struct FrameEncoder: ~Copyable {
    /// The frames encoded since the last `flush`.
    private(set) var bytes: Bytes = []
    /// The checksum of the data of all records in the log so far.
    private(set) var crc: CRC32C
    /// The encoded fields of an entry that precede its data.
    private var prefix: Bytes = []

    /// Maximum capacity of the buffer that is kept between batches, in bytes.
    private static let keptCapacity = 4 << 20

    init(continuing crc: CRC32C) {
        self.crc = crc
    }

    /// Writes all frames with one call and clears the buffer.
    ///
    /// - Returns: the number of bytes written.
    mutating func flush(to file: any DiskFile, at offset: Int) throws(DiskError) -> Int {
        unsafe try file.write(bytes.span.bytes, at: offset)
        let byteCount = bytes.count
        bytes.removeAll(keepingCapacity: bytes.capacity <= FrameEncoder.keptCapacity)
        return byteCount
    }

    /// Encodes the first record of a segment. It contains the checksum of all previous segments.
    mutating func appendCRC() {
        appendHead(.crc, dataByteCount: nil)
        appendPadding(dataByteCount: nil)
    }

    mutating func append(_ type: RecordType, _ message: some EtcdMessage) {
        append(type, data: message.encoded())
    }

    mutating func append(_ type: RecordType, data: Bytes) {
        crc.update(data)
        appendHead(type, dataByteCount: data.count)
        bytes.append(contentsOf: data)
        appendPadding(dataByteCount: data.count)
    }

    /// Encodes an entry in the format of gogo/protobuf, without an intermediate copy of its data.
    mutating func append(_ entry: RaftEntry) {
        prefix.removeAll(keepingCapacity: true)
        prefix.append(0x08)
        prefix.append(varint: UInt64(bitPattern: Int64(entry.type.rawValue)))
        prefix.append(0x10)
        prefix.append(varint: entry.term)
        prefix.append(0x18)
        prefix.append(varint: entry.index)
        var byteCount = 0
        if let data = entry.data {
            prefix.append(0x22)
            prefix.append(varint: UInt64(data.count))
            byteCount = data.count
        }
        byteCount += prefix.count
        crc.update(prefix)
        if let data = entry.data { crc.update(data) }
        appendHead(.entry, dataByteCount: byteCount)
        bytes.append(contentsOf: prefix)
        if let data = entry.data { bytes.append(contentsOf: data) }
        appendPadding(dataByteCount: byteCount)
    }

    /// Encodes the length field and the part of the record before its data.
    private mutating func appendHead(_ type: RecordType, dataByteCount: Int?) {
        var length = FrameLength(recordByteCount: recordByteCount(dataByteCount)).encoded.littleEndian
        unsafe withUnsafeBytes(of: &length) { unsafe bytes.append(contentsOf: $0) }
        bytes.append(0x08)
        bytes.append(UInt8(truncatingIfNeeded: type.rawValue))
        bytes.append(0x10)
        bytes.append(varint: UInt64(crc.value))
        if let dataByteCount {
            bytes.append(0x1a)
            bytes.append(varint: UInt64(dataByteCount))
        }
    }

    private mutating func appendPadding(dataByteCount: Int?) {
        let length = FrameLength(recordByteCount: recordByteCount(dataByteCount))
        for _ in length.recordByteCount..<length.paddedByteCount { bytes.append(0) }
    }

    /// Returns the size of a record with the current checksum, in bytes.
    private func recordByteCount(_ dataByteCount: Int?) -> Int {
        let fixed = 3 + ProtoSize.varint(UInt64(crc.value))
        guard let dataByteCount else { return fixed }
        return fixed + 1 + ProtoSize.varint(UInt64(dataByteCount)) + dataByteCount
    }
}

/// The length field before a record: eight bytes, little-endian.
///
///     bits 0-55   length of the record, in bytes
///     bits 56-58  number of padding bytes after the record, so that the next frame starts at a multiple of eight
///     bit 63      set if there is padding
///
/// The field is aligned and never spans two sectors, so an interrupted write leaves either the whole field or none of
/// it (etcd v3.6 `server/storage/wal/encoder.go`).
struct FrameLength {
    static let byteCount = 8

    /// Size of the record in bytes.
    let recordByteCount: Int

    init(recordByteCount: Int) {
        self.recordByteCount = recordByteCount
    }

    /// Decodes the field. Returns nil for zero, which marks the end of the log, and for invalid values.
    init?(encoded: UInt64) {
        let record = encoded & 0x00ff_ffff_ffff_ffff
        self.init(recordByteCount: Int(record))
        guard record > 0, encoded == self.encoded else { return nil }
    }

    /// Size of the record and its padding in bytes.
    var paddedByteCount: Int { (recordByteCount + 7) & ~7 }

    var encoded: UInt64 {
        let padding = UInt64(paddedByteCount - recordByteCount)
        return UInt64(recordByteCount) | (padding == 0 ? 0 : (0x80 | padding) << 56)
    }
}

/// The size of a record, derived from its first bytes.
///
/// All writers encode the fields of a record in this order: type, checksum, data (optional).
enum RecordHead: Equatable {
    /// There are too few bytes to determine the size.
    case incomplete
    /// The bytes are not the start of a record.
    case malformed
    /// The size of the whole record in bytes.
    case record(byteCount: Int)

    init(_ bytes: ArraySlice<UInt8>) {
        var position = 0
        func nextByte() -> UInt8? {
            guard position < bytes.count else { return nil }
            defer { position += 1 }
            return bytes[bytes.startIndex + position]
        }
        for tag in [0x08, 0x10] as Bytes {
            guard let first = nextByte() else { self = .incomplete; return }
            guard first == tag else { self = .malformed; return }
            guard unsafe bytes.span.bytes.varint(at: &position) != nil else {
                self = position == bytes.count ? .incomplete : .malformed
                return
            }
        }
        let headByteCount = position
        guard let next = nextByte() else { self = .incomplete; return }
        // If the record has no data, the next byte is padding or belongs to the next frame.
        guard next == 0x1a else { self = .record(byteCount: headByteCount); return }
        guard let dataByteCount = unsafe bytes.span.bytes.varint(at: &position) else {
            self = position == bytes.count ? .incomplete : .malformed
            return
        }
        guard dataByteCount < UInt64(1) << 56 else { self = .malformed; return }
        self = .record(byteCount: position + Int(dataByteCount))
    }
}

/// The type of a log record (etcd v3.6 `server/storage/wal/wal.go`).
package enum RecordType: Int64, Sendable {
    /// The ids of the member and the cluster. Every segment begins with identical metadata.
    case metadata = 1
    case entry = 2
    /// A `HardState`. The last one in the log is valid.
    case state = 3
    /// The checksum of the data in all previous segments: the first record of each segment.
    case crc = 4
    /// A snapshot that has been persisted.
    case snapshot = 5
}

/// The record of a client's request, encoded exactly as etcd and Martlet write it.
///
/// Most records of a log are older than its last snapshot, and only need to be verified. Decoding them took two thirds
/// of a start.
struct PlainEntry {
    let crc: UInt64
    /// Position in the record of the encoded entry, which the checksum covers.
    let dataOffset: Int
    let index: UInt64

    /// Returns nil for all other records, valid or not.
    @inline(__always)
    init?(_ record: RawSpan) {
        var position = 0
        func number(tag: UInt8) -> UInt64? {
            guard position < record.byteCount, unsafe record.unsafeLoad(fromByteOffset: position, as: UInt8.self) == tag
            else { return nil }
            position += 1
            return record.varint(at: &position)
        }
        func fillsRest(field: UInt8) -> Bool { number(tag: field << 3 | 2) == UInt64(record.byteCount - position) }

        guard number(tag: 1 << 3) == UInt64(RecordType.entry.rawValue), let crc = number(tag: 2 << 3),
            fillsRest(field: 3)
        else { return nil }
        dataOffset = position
        guard number(tag: 1 << 3) == 0, let term = number(tag: 2 << 3), let index = number(tag: 3 << 3),
            fillsRest(field: 4),
            term > 0, index > 0, index < .max
        else { return nil }
        self.crc = crc
        self.index = index
    }
}
