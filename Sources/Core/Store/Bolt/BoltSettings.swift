/// Settings of a file in bbolt's format.
package struct BoltSettings: Sendable {
    /// Page size of a new file, in bytes: a power of two from 1 KiB to 16 MiB. An existing file keeps its page size.
    package var pageSizeByteCount: Int
    /// Address space reserved for the file, in bytes. The file cannot exceed this size while it is open.
    package var reservedByteCount: Int
    /// True if the checksums of all pages are stored in a separate file, and pages are verified when they are first
    /// read.
    package var keepsChecksums: Bool
    /// Number of additional bytes allocated when the file must grow (bbolt `DefaultAllocSize`).
    package var growthByteCount: Int

    package init(
        pageSizeByteCount: Int = 4096, reservedByteCount: Int = 1 << 40, keepsChecksums: Bool = true,
        growthByteCount: Int = 16 << 20
    ) {
        self.pageSizeByteCount = pageSizeByteCount
        self.reservedByteCount = reservedByteCount
        self.keepsChecksums = keepsChecksums
        self.growthByteCount = growthByteCount
    }
}
