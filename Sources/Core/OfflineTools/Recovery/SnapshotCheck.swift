internal import Environment
internal import EtcdMessages
internal import Primitives
internal import RaftStorage

/// Verifies the `.snap` files.
struct SnapshotCheck {
    /// Path of the snapshot directory for findings.
    let directory: String
    private(set) var findings: [Finding] = []
    /// The snapshot from which a start reads the log; nil if there is none, or its file is damaged.
    private(set) var current: RaftSnapshot?

    init(_ snapshots: SnapshotDirectory, directory: String, log: LogCheck) {
        self.directory = directory
        do throws(SnapshotError) {
            for name in try snapshots.snapshotNames() { check(name, snapshots, log) }
            let isMissing = !findings.contains { $0.file == file(log.start) }
            if log.start.index > 0, current == nil, isMissing { reportUnusable(log.start, "the file is missing") }
        } catch {
            findings.append(Finding(.error, directory, "\(error)", recovery: "the log and the database"))
        }
    }

    private func file(_ record: WALSnapshot) -> String {
        "\(directory)/\(SnapshotName(term: Term(record.term), index: LogIndex(record.index)))"
    }

    private mutating func check(_ name: SnapshotName, _ snapshots: SnapshotDirectory, _ log: LogCheck) {
        let isCurrent = name.index.rawValue == log.start.index && name.term.rawValue == log.start.term
        do throws(SnapshotError) {
            let snapshot = try snapshots.load(name)
            let metadata = snapshot.metadata
            guard metadata.index == name.index.rawValue, metadata.term == name.term.rawValue else {
                throw .corrupt("the file contains the snapshot at entry \(metadata.index), term \(metadata.term)")
            }
            let membership = try V2StoreMembership(decoding: snapshot.data ?? [])
            if isCurrent { current = snapshot }
            if isCurrent, membership.hasClientData {
                findings.append(
                    Finding(
                        .error, "\(directory)/\(name)", "the snapshot contains keys of the v2 API",
                        recovery: "etcd 3.5 or earlier can read them; Martlet does not start with them"))
            }
        } catch {
            let problem = if case .corrupt(let text) = error { text } else { "\(error)" }
            if isCurrent { return reportUnusable(log.start, problem) }
            findings.append(
                Finding(
                    .warning, "\(directory)/\(name)", problem,
                    recovery: "the file is not used: there is a newer snapshot"))
        }
    }

    private mutating func reportUnusable(_ record: WALSnapshot, _ problem: String) {
        findings.append(
            Finding(
                .error, file(record), problem,
                recovery: "the members are also in the database, where Martlet reads them; a real etcd needs this file")
        )
    }
}
