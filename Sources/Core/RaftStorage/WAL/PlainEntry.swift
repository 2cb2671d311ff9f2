internal import EtcdMessages
internal import Primitives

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
