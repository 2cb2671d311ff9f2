internal import CChecksums

/// An incremental CRC-32C (Castagnoli). As in etcd's files, a checksum can be continued from a previous value.
package struct CRC32C: Equatable, Sendable {
    /// The checksum of all bytes so far; 0 if there were none.
    package private(set) var value: UInt32

    /// Creates a checksum that continues from `value`.
    package init(continuing value: UInt32 = 0) {
        self.value = value
    }

    package mutating func update(_ bytes: UnsafeRawBufferPointer) {
        value = unsafe martlet_crc32c(value, bytes.baseAddress, bytes.count)
    }

    package mutating func update(_ bytes: Bytes) {
        unsafe bytes.withUnsafeBytes { unsafe update($0) }
    }

    /// Returns the checksum of a byte string.
    package static func checksum(_ bytes: Bytes) -> UInt32 {
        var crc = CRC32C()
        crc.update(bytes)
        return crc.value
    }
}
