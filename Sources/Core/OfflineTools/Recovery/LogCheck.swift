internal import Environment
internal import EtcdMessages
internal import Primitives
internal import RaftStorage

/// Verifies the write-ahead log, and reads the part that a start would need.
struct LogCheck {
    /// Path of the log for findings.
    let directory: String
    private(set) var findings: [Finding] = []
    /// The committed snapshots that the log has recorded.
    private(set) var snapshots: [WALSnapshot] = []
    /// The snapshot from which a start reads the log; index 0 for the start of the log.
    private(set) var start = WALSnapshot()
    /// The log after `start` up to its first error, without the data of requests; nil if nothing can be read.
    private(set) var contents: WALContents?
    /// True if the log after `start` has no error.
    private(set) var isComplete = false

    /// - Parameter appliedIndex: Index of the last entry in the database; nil if it is unknown.
    init(disk: any Disk, path: String, directory: String, appliedIndex: LogIndex?) {
        self.directory = directory
        do throws(WALError) {
            for problem in try WALReader.problems(disk: disk, directory: path) { report(problem) }
            let recorded = try WALReader.readableSnapshots(disk: disk, directory: path)
            snapshots = recorded.snapshots
            // Like a start: a later snapshot may never have been installed.
            let newest = snapshots.last { $0.index <= appliedIndex?.rawValue ?? .max } ?? snapshots.last
            start = newest ?? WALSnapshot()
            let (contents, failure) = try WALReader.readReadable(
                disk: disk, directory: path, from: start, retention: .withoutData)
            self.contents = contents
            isComplete = failure == nil
            // `problems` has already found damaged records, with a more precise position.
            if let failure = recorded.failure ?? failure, findings.allSatisfy({ $0.severity == .warning }) {
                report(failure)
            }
            if contents.end.isTorn { reportTornEnd(contents) }
        } catch {
            report(error)
        }
    }

    /// Returns the term of an entry after `start`, or of `start` itself; nil for other entries.
    func term(at index: LogIndex) -> Term? {
        if index.rawValue == start.index { return Term(start.term) }
        guard let contents, index.rawValue > start.index, index <= contents.lastIndex else { return nil }
        return Term(contents.entries[Int(index.rawValue - start.index) - 1].term)
    }

    /// Returns whether the log contains all data, so that a start without a database is complete.
    static func containsAllData(disk: any Disk, path: String) -> Bool {
        guard
            let (contents, failure) = try? WALReader.readReadable(
                disk: disk, directory: path, from: nil, retention: .withoutData)
        else { return false }
        return failure == nil && !contents.entries.isEmpty && !contents.beginsWithRestoredSnapshot
    }

    private mutating func reportTornEnd(_ contents: WALContents) {
        findings.append(
            Finding(
                .warning, "\(directory)/\(contents.end.segment)", at: "byte \(contents.end.offset)",
                "the last write was interrupted",
                recovery: "the next start removes the incomplete data, which was never acknowledged"))
    }

    private mutating func report(_ error: WALError) {
        let recovery = "the entries before this position, and the database"
        let finding =
            switch error {
            case .corrupt(let segment, let offset, let problem):
                Finding(.error, "\(directory)/\(segment)", at: "byte \(offset)", problem, recovery: recovery)
            case .notContiguous(let segment):
                Finding(
                    .warning, "\(directory)/\(segment)", "the segment before this one is missing",
                    recovery: "older segments are not used")
            default: Finding(.error, directory, "\(error)", recovery: "the database")
            }
        findings.append(finding)
    }
}
