package import Environment

/// The reason why a data directory cannot be checked or repaired.
package enum RecoveryError: Error, Equatable, Sendable, CustomStringConvertible {
    /// A running server uses the directory.
    case inUse(String)
    case notDataDirectory(String)
    case disk(DiskError)
    /// The target of a repair exists and is not empty, or is inside the damaged directory.
    case unusableTarget(String)
    /// Neither the database nor the log contains enough data.
    case nothingToRecover(String)
    case failed(String)

    package var description: String {
        switch self {
        case .inUse(let directory): "\(directory) is in use by a running server; stop it first"
        case .notDataDirectory(let directory):
            "\(directory) is not a data directory: it has neither member/snap/db nor member/wal"
        case .disk(let error): "\(error)"
        case .unusableTarget(let directory): "\(directory) must be an empty or new directory outside the damaged one"
        case .nothingToRecover(let reason): "nothing can be recovered: \(reason)"
        case .failed(let reason): "the repair failed: \(reason)"
        }
    }
}
