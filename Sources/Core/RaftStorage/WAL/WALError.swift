package import Environment

/// An error while reading or writing the log.
package enum WALError: Error, Equatable, Sendable, CustomStringConvertible {
    case disk(DiskError)
    /// The directory already contains a log.
    case exists(directory: String)
    /// No segment in the directory can contain the entries after this index.
    case notFound(directory: String, index: UInt64)
    /// Segments are missing or exist twice.
    case notContiguous(before: String)
    /// The segment is corrupt. An interrupted write cannot be the cause.
    case corrupt(segment: String, offset: Int, problem: String)
    /// The last write was interrupted. The records before `offset` are complete; `WALRepair` removes the rest.
    case torn(segment: String, offset: Int)
    /// The log contains no record of the requested snapshot, or one with a different term.
    case snapshotNotFound(index: UInt64, term: UInt64)
    /// An earlier write failed, so the state on disk is unknown. The text contains the original error.
    case stopped(String)

    package var description: String {
        switch self {
        case .disk(let error): "log: \(error)"
        case .exists(let directory): "log: \(directory) already contains a log"
        case .notFound(let directory, let index): "log: no segment in \(directory) starts at or before entry \(index)"
        case .notContiguous(let name): "log: the segment before \(name) is missing or duplicated"
        case .corrupt(let segment, let offset, let problem): "log: \(segment) is corrupt at byte \(offset): \(problem)"
        case .torn(let segment, let offset): "log: the last write to \(segment) is incomplete from byte \(offset) on"
        case .snapshotNotFound(let index, let term): "log: no record of the snapshot at entry \(index), term \(term)"
        case .stopped(let reason): "log: closed after an error: \(reason)"
        }
    }
}

/// Runs disk operations and converts their errors to `WALError`.
@inline(__always)
func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(WALError) -> Result {
    do throws(DiskError) {
        return try body()
    } catch {
        throw .disk(error)
    }
}
