package import Primitives

/// The name of a segment: its sequence number and the index of the first entry that it may contain.
///
///     0000000000000002-00000000000186a1.wal
///     sequence         first index
///
/// (etcd v3.6 `server/storage/wal/util.go`.)
package struct SegmentName: Equatable, Sendable, CustomStringConvertible {
    package var sequence: UInt64
    package var firstIndex: LogIndex

    package init(sequence: UInt64, firstIndex: LogIndex) {
        self.sequence = sequence
        self.firstIndex = firstIndex
    }

    /// Parses a file name. Returns nil if it is not a segment name, or if its sequence number has no successor.
    package init?(_ name: String) {
        let bytes = Bytes(text: name)
        guard bytes.count == 37, bytes[16] == UInt8(ascii: "-"), name.utf8.suffix(4).elementsEqual(".wal".utf8),
            let sequence = UInt64(fixedHexadecimal: bytes[0..<16]), sequence < UInt64.max,
            let firstIndex = UInt64(fixedHexadecimal: bytes[17..<33])
        else { return nil }
        self.init(sequence: sequence, firstIndex: LogIndex(firstIndex))
    }

    package var description: String { "\(sequence.fixedHexadecimal)-\(firstIndex.rawValue.fixedHexadecimal).wal" }
}
