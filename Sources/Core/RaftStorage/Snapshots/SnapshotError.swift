package import Environment

/// An error while saving or reading a snapshot.
package enum SnapshotError: Error, Equatable, Sendable, CustomStringConvertible {
    case disk(DiskError)
    /// The file is not a valid snapshot. The text describes the reason.
    case corrupt(String)

    package var description: String {
        switch self {
        case .disk(let error): "snapshot: \(error)"
        case .corrupt(let problem): "snapshot: \(problem)"
        }
    }
}

extension SnapshotError {
    /// Runs disk operations and converts their errors.
    static func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(SnapshotError) -> Result {
        do throws(DiskError) {
            return try body()
        } catch {
            throw .disk(error)
        }
    }
}
