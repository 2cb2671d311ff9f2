package import Environment

/// An error while reading or writing a file in bbolt's format.
package enum BoltError: Error, Equatable, Sendable, CustomStringConvertible {
    /// The file violates its format, or a page does not match its checksum. The text describes where.
    case corrupt(String)
    /// The file is already open in another process or elsewhere in this process.
    case locked(path: String)
    /// The file would exceed the address space reserved for it (`BoltSettings.reservedByteCount`).
    case tooLarge(reservedByteCount: Int)
    /// The previous commit is still in progress or has failed. After a failed commit, no further commit is possible.
    case unfinishedCommit
    case disk(DiskError)

    package var description: String {
        switch self {
        case .corrupt(let problem): "corrupt file: \(problem)"
        case .locked(let path): "\(path) is in use by another process"
        case .tooLarge(let byteCount): "the file would exceed the \(byteCount) bytes of address space reserved for it"
        case .unfinishedCommit: "an earlier commit is still running or has failed"
        case .disk(let error): error.description
        }
    }
}

extension BoltError {
    /// Returns the error for a page whose contents do not match its checksum.
    static func wrongChecksum(ofPage page: UInt64) -> BoltError {
        .corrupt("page \(page): checksum mismatch")
    }
}

/// Runs disk operations and converts their errors to `BoltError`.
func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(BoltError) -> Result {
    do throws(DiskError) {
        return try body()
    } catch {
        throw error.kind == .locked ? .locked(path: error.path) : .disk(error)
    }
}
