package import Environment

/// An error while reading or writing the store.
package enum StoreError: Error, Equatable, CustomStringConvertible {
    /// The file violates its format, or a checksum does not match. The text describes where.
    case corrupt(String)
    /// The file is open in another process.
    case locked(path: String)
    /// The file would exceed the address space reserved for it, in bytes.
    case tooLarge(reservedByteCount: Int)
    /// An earlier commit is still running or has failed. The store cannot be committed.
    case unfinishedCommit
    case disk(DiskError)

    package init(_ error: BoltError) {
        self =
            switch error {
            case .corrupt(let problem): .corrupt(problem)
            case .locked(let path): .locked(path: path)
            case .tooLarge(let byteCount): .tooLarge(reservedByteCount: byteCount)
            case .unfinishedCommit: .unfinishedCommit
            case .disk(let error): .disk(error)
            }
    }

    package var description: String {
        switch self {
        case .corrupt(let problem): "corrupt store: \(problem)"
        case .locked(let path): "store: \(path) is in use by another process"
        case .tooLarge(let byteCount): "store: the file would exceed the \(byteCount) bytes reserved for it"
        case .unfinishedCommit: "store: an earlier commit is still running or has failed"
        case .disk(let error): "store: \(error)"
        }
    }
}
