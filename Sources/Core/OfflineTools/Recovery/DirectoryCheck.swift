internal import Apply
package import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
internal import RaftStorage
internal import Store

/// Verifies the data directory of a stopped member without changing it: each file by itself, then the files against
/// each other. The database stays locked until `close`, so that the member cannot start in the meantime.
package final class DirectoryCheck {
    let disk: RecordingDisk
    let files: MemberFiles
    private(set) var findings: [Finding] = []
    /// nil if there is no database, or if it has no valid meta page.
    private(set) var database: DatabaseCheck?
    /// The database that a received file will replace. Its lock excludes a start.
    private var replaced: DatabaseCheck?
    /// Indexes of received files that are newer than the database, and that the log has not recorded.
    private var unconfirmedIndexes: [LogIndex] = []
    /// The greatest index of a received file.
    private var receivedIndex = LogIndex.zero
    /// nil if there is no log.
    private(set) var log: LogCheck?
    private(set) var snapshots: SnapshotCheck?

    /// Performs all checks.
    ///
    /// - Throws: If the directory is in use, cannot be accessed or is not a data directory.
    package init(disk base: any Disk, files: MemberFiles) throws(RecoveryError) {
        disk = RecordingDisk(base)
        self.files = files
        let hasDatabase: Bool
        let hasLog: Bool
        do throws(DiskError) {
            hasDatabase = try disk.exists(files.databasePath)
            hasLog = try disk.exists(files.logDirectory)
        } catch {
            throw .disk(error)
        }
        guard hasDatabase || hasLog else { throw .notDataDirectory(files.dataDirectory) }
        do throws(RecoveryError) {
            if hasDatabase { try openDatabase(at: files.databasePath) }
            try useReceivedDatabase()
            if hasLog { checkLog() }
        } catch {
            close()
            throw error
        }
        findings += database?.findings ?? []
        checkPositions()
        checkMembers()
        // Without damage, the log has lost no record, and the member has never acknowledged these files.
        if isSound {
            let kept = (try? snapshotDirectory.databasesWithSnapshots(after: appliedIndex ?? .zero)) ?? []
            for index in exchange(&unconfirmedIndexes, with: []) {
                warnOfReceivedDatabase(at: receivedPath(index), kept.contains(index) ? "keeps and ignores" : "removes")
            }
        }
        findings += omissions
    }

    package func close() {
        database.take()?.bolt.close()
        replaced.take()?.bolt.close()
    }

    /// Index of the last entry in the database; nil if it is unknown.
    var appliedIndex: LogIndex? { database?.store?.appliedIndex }

    /// False if a file has an error.
    var isSound: Bool { findings.allSatisfy { $0.severity == .warning } }

    /// The files that may contain more data than the check or a repair has used. Their paths are absolute, because the
    /// report of a repaired directory repeats them.
    var omissions: [Finding] {
        let unconfirmed = unconfirmedIndexes.map {
            Finding(
                .error, receivedPath($0),
                "the file from the leader is newer than the database, but the log does not name it",
                recovery: "its data, with 'snapshot restore --skip-hash-check'; a repair does not use it")
        }
        guard let failure = disk.firstFailure else { return unconfirmed }
        let problem = "\(failure.operation) failed: \(failure.kind)"
        return unconfirmed + [Finding(.error, failure.path, problem, recovery: "possibly more; \(Self.diskAdvice)")]
    }

    /// Returns whether the files suggest committed entries after an index.
    func mayHaveEntries(after index: LogIndex) -> Bool {
        // An error before the part that a start reads can mean that this part is not the newest.
        guard let log, log.isSound, !log.mayLackLastSegment, let contents = log.contents else { return true }
        for mismatch in database.map(log.mismatches) ?? [] {
            switch mismatch {
            case .endsEarlier, .outdatedEntry, .noMemberID: return true
            case .startsLater, .restoredDataMissing, .otherCluster, .interruptedForce: break
            }
        }
        return max(LogIndex(contents.hardState.commit), snapshotIndex) > index
    }

    /// The greatest index in the name of a snapshot or of a received file.
    private var snapshotIndex: LogIndex { max(snapshots?.newestIndex ?? .zero, receivedIndex) }

    static let diskAdvice = "remove the cause, or copy the directory to another disk, and try again"

    func add(_ finding: Finding) { findings.append(finding) }

    // MARK: Files

    private func openDatabase(at path: String) throws(RecoveryError) {
        let shown = files.shown(path)
        do throws(BoltError) {
            database = DatabaseCheck(try BoltInspection(disk: disk, path: path), file: shown)
        } catch {
            switch error {
            case .locked: throw .inUse(files.dataDirectory)
            case .disk(let error) where error.kind != .inputOutput: throw .disk(error)
            default: add(Finding(.error, shown, "\(error)", recovery: "the entries in the log"))
            }
        }
    }

    /// If the installation of a snapshot from the leader was interrupted, the next start replaces the database with the
    /// received file (`InterruptedInstallation`). That file is then verified instead.
    private func useReceivedDatabase() throws(RecoveryError) {
        guard let received = try? snapshotDirectory.databases(), !received.isEmpty else { return }
        let records = try? WALReader.readableSnapshots(disk: disk, directory: files.logDirectory).snapshots
        let newest = LogIndex(records?.last?.index ?? 0)
        for index in received {
            receivedIndex = max(receivedIndex, index)
            let path = receivedPath(index)
            if index > max(newest, appliedIndex ?? .zero) {
                unconfirmedIndexes.append(index)
                continue
            }
            let isNeeded = index == newest && index > appliedIndex ?? .zero
            warnOfReceivedDatabase(at: path, isNeeded ? "uses" : "removes")
            guard isNeeded else { continue }
            replaced = database.take()
            try openDatabase(at: path)
            if let appliedIndex, appliedIndex < index {
                add(
                    Finding(
                        .error, files.shown(path), "the file ends before its snapshot, at entry \(appliedIndex)",
                        recovery: "possibly all data, if you move this file away"))
            }
        }
    }

    private var snapshotDirectory: SnapshotDirectory { SnapshotDirectory(disk: disk, path: files.snapDirectory) }

    private func receivedPath(_ index: LogIndex) -> String {
        "\(files.snapDirectory)/\(SnapshotName.database(index: index))"
    }

    /// - Parameter action: What the next start does with the file, as a verb.
    private func warnOfReceivedDatabase(at path: String, _ action: String) {
        add(
            Finding(
                .warning, files.shown(path), "the file was received from the leader and has not replaced the database",
                recovery: "the next start \(action) it"))
    }

    private func checkLog() {
        let log = LogCheck(
            disk: disk, path: files.logDirectory, directory: files.shown(files.logDirectory), appliedIndex: appliedIndex
        )
        let snapshots = SnapshotCheck(snapshotDirectory, directory: files.shown(files.snapDirectory), log: log)
        findings += log.findings + snapshots.findings
        self.log = log
        self.snapshots = snapshots
    }

    // MARK: Consistency

    /// Compares the positions of the log and the database (ordering rule 7 in docs/architecture.md).
    private func checkPositions() {
        let directory = files.shown(files.logDirectory)
        guard let log else {
            add(Finding(.error, directory, "there is no log", recovery: "the database"))
            return
        }
        guard let database, let store = database.store else {
            if database == nil {
                let recovery =
                    if replaced != nil {
                        "this older database, if you move the received file away"
                    } else if !LogCheck.containsAllData(disk: disk, path: files.logDirectory) {
                        "nothing"
                    } else if !omissions.isEmpty || mayHaveEntries(after: log.contents?.lastIndex ?? .zero) {
                        "the entries in the log, which may have lost its end"
                    } else {
                        "all data: the log contains all entries"
                    }
                add(Finding(.error, files.shown(files.databasePath), "there is no usable database", recovery: recovery))
            }
            return
        }
        guard log.isComplete else { return }
        for mismatch in log.mismatches(with: database) {
            let file =
                switch mismatch {
                case .startsLater, .restoredDataMissing, .otherCluster: files.shown(files.databasePath)
                case .noMemberID, .endsEarlier, .outdatedEntry, .interruptedForce: directory
                }
            let recovery =
                [.restoredDataMissing, .otherCluster].contains(mismatch) ? "nothing" : "the state of the database"
            add(Finding(.error, file, mismatch.description, recovery: recovery))
        }
        if isSound, let contents = log.contents, snapshotIndex > contents.lastIndex {
            add(
                Finding(
                    .warning, directory, "the log ends before the newest snapshot, at entry \(contents.lastIndex)",
                    recovery: "all data if the member was receiving this snapshot; otherwise the log has lost its end"))
        }
        if store.appliedTerm == .zero, store.appliedIndex > .zero {
            add(
                Finding(
                    .warning, files.shown(files.databasePath), "the database was written by etcd 3.4 or earlier",
                    recovery: "all data; start it with etcd 3.5 before Martlet"))
        }
    }

    /// Compares the members in the database with those in the log.
    private func checkMembers() {
        guard let cluster = database?.cluster, let applied = appliedIndex, applied > .zero, let log,
            let contents = log.contents
        else { return }
        let file = files.shown(files.databasePath)
        let own = MemberID(contents.metadata.nodeID)
        if cluster.isRemoved(own) {
            add(Finding(.warning, file, "member \(own) was removed from the cluster", recovery: "all data"))
        } else if cluster.member(own) == nil {
            add(
                Finding(.warning, file, "member \(own) of the log is not a member of the cluster", recovery: "all data")
            )
        }
        guard let state = configuration(of: cluster, log, applied), !state.voters.isEmpty else { return }
        if !state.consists(of: cluster.members) || !state.hasSameMembers(as: cluster.confState) {
            add(
                Finding(
                    .warning, file,
                    "the Raft configuration (\(cluster.confState.summary)) differs from that in the log (\(state.summary))",
                    recovery: "the next start uses the log; this is normal after a restore from a snapshot"))
        }
    }

    /// Returns Raft's configuration at the last entry in the database according to the log, as a start determines it;
    /// nil if it is unknown.
    private func configuration(of cluster: Cluster, _ log: LogCheck, _ applied: LogIndex) -> ConfState? {
        var recorded = log.start.confState ?? ConfState()
        if log.start.index > 0, recorded.voters.isEmpty {
            // etcd 3.4 writes the configuration only to the `.snap` file.
            guard let state = snapshots?.current?.metadata.confState else { return nil }
            recorded = state
        }
        let entries = log.contents?.entries.prefix { $0.index <= applied.rawValue } ?? []
        return cluster.configuration(after: recorded, entries.compactMap { ConfChange($0) })
    }
}

/// The files of a member in its data directory.
package struct MemberFiles: Sendable {
    package let dataDirectory: String
    let walDirectory: String?

    /// - Parameters:
    ///   - dataDirectory: `--data-dir`, absolute.
    ///   - walDirectory: `--wal-dir`, absolute; nil for `member/wal` in the data directory.
    package init(dataDirectory: String, walDirectory: String? = nil) {
        self.dataDirectory = dataDirectory
        self.walDirectory = walDirectory
    }

    var snapDirectory: String { "\(dataDirectory)/member/snap" }
    var databasePath: String { "\(snapDirectory)/db" }
    var logDirectory: String { walDirectory ?? "\(dataDirectory)/member/wal" }

    /// Returns a path for findings: relative to the data directory if it is there.
    func shown(_ path: String) -> String {
        path.hasPrefix(dataDirectory + "/") ? String(path.dropFirst(dataDirectory.count + 1)) : path
    }
}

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
    /// True if there is a sign of a segment after the last one. Nothing in a segment refers to the next.
    private(set) var mayLackLastSegment = false

    /// True if the whole log has no error.
    var isSound: Bool { findings.allSatisfy { $0.severity == .warning } }

    /// - Parameter appliedIndex: Index of the last entry in the database; nil if it is unknown.
    init(disk: any Disk, path: String, directory: String, appliedIndex: LogIndex?) {
        self.directory = directory
        do throws(WALError) {
            for problem in try WALReader.problems(disk: disk, directory: path) { report(problem) }
            let recorded = try WALReader.readableSnapshots(disk: disk, directory: path)
            snapshots = recorded.snapshots
            // Like a start: the database can be older than the last record.
            let newest = snapshots.last { $0.index <= appliedIndex?.rawValue ?? .max } ?? snapshots.last
            start = newest ?? WALSnapshot()
            let (contents, failure) = try WALReader.readReadable(
                disk: disk, directory: path, from: start, retention: .withoutData)
            self.contents = contents
            isComplete = failure == nil
            // `problems` has already found damaged records, with a more precise position.
            if let failure = recorded.failure ?? failure, isSound { report(failure) }
            if contents.end.isTorn { reportTornEnd(contents) }
            checkEnd(
                contents.end,
                renamed: try WALReader.renamedSegment(after: contents.end.segment, disk: disk, directory: path))
        } catch {
            // This includes a missing segment that a start needs.
            findings.append(Finding(.error, directory, "\(error)", recovery: "the database"))
        }
        assertAlways(isComplete || !isSound, "an incomplete log has an error")
    }

    /// Returns the term of an entry after `start`, or of `start` itself; nil for other entries.
    func term(at index: LogIndex) -> Term? {
        if index.rawValue == start.index { return Term(start.term) }
        guard let contents, index.rawValue > start.index, index <= contents.lastIndex else { return nil }
        return Term(contents.entries[Int(index.rawValue - start.index) - 1].term)
    }

    /// Returns the reasons why the readable part of the log does not belong to a database.
    func mismatches(with database: DatabaseCheck) -> [LogMismatch] {
        guard let contents, let store = database.store else { return [] }
        return LogMismatch.all(in: contents, store: store, cluster: database.cluster)
    }

    /// Returns whether the log contains all data, so that a start without a database is complete.
    static func containsAllData(disk: any Disk, path: String) -> Bool {
        guard
            let (contents, failure) = try? WALReader.readReadable(
                disk: disk, directory: path, from: nil, retention: .withoutData)
        else { return false }
        return failure == nil && !contents.entries.isEmpty && !contents.beginsWithRestoredSnapshot
    }

    /// Looks for signs of a lost last segment.
    private mutating func checkEnd(_ end: WALEnd, renamed: String?) {
        let finding: Finding
        if let renamed {
            finding = Finding(
                .warning, "\(directory)/\(renamed)", "the file may be the renamed last segment, which a start ignores",
                recovery: "its entries, if you restore its name before the next start")
        } else if end.offset >= WALSettings().segmentByteCount {
            finding = Finding(
                .warning, "\(directory)/\(end.segment)", "the last segment is full",
                recovery: "all data if the member stopped just then; otherwise the next segment is lost")
        } else {
            return
        }
        findings.append(finding)
        mayLackLastSegment = true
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
            case .blank(let segment):
                Finding(
                    .warning, "\(directory)/\(segment)", "the segment is empty or begins with zeros",
                    recovery: "the later segments, if the database contains the entries of this one")
            case .outOfOrder:
                Finding(
                    .error, directory, "\(error)",
                    recovery: "possibly all data, if you move the segments after the gap away")
            default: Finding(.error, directory, "\(error)", recovery: "the database")
            }
        findings.append(finding)
    }
}
