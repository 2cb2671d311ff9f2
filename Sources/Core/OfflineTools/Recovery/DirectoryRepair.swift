internal import Apply
package import Environment
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import RaftStorage
internal import Store

/// Writes the recoverable data of a checked directory to a new data directory. The old one is not changed.
///
/// ```
/// the database has errors, but its older state has none        that state, and the log after it
/// both have errors, and the log contains all their data        log only: the next start builds the database
/// both have errors, and the older state has lost less          its readable records, and the log after them
/// otherwise                                                    the readable records, and the log after them
/// the log has errors before the last entry in the database     a log that begins with a snapshot at that entry
/// ```
package struct DirectoryRepair {
    private let check: DirectoryCheck
    private let staging: StagingDirectory
    private var target: MemberFiles { MemberFiles(dataDirectory: staging.path) }
    /// The disk for the new directory. The old one is read through `check.disk`.
    private var disk: any Disk { check.disk.base }

    /// - Parameter directory: Absolute path of a new or empty directory.
    package init(of check: DirectoryCheck, to directory: String) throws(RecoveryError) {
        self.check = check
        staging = StagingDirectory(dataDirectory: directory)
        let old = check.files.dataDirectory
        guard directory != old, !directory.hasPrefix(old + "/") else { throw .unusableTarget(directory) }
        let names = try onDisk { [disk = check.disk.base] () throws(DiskError) in
            try disk.exists(directory) ? try disk.list(directory) : []
        }
        guard names.isEmpty else { throw .unusableTarget(directory) }
    }

    /// Writes the new directory and verifies it.
    ///
    /// - Returns: The report of the new directory.
    package func run() throws(RecoveryError) -> CheckReport {
        let lock = try onDisk { () throws(DiskError) in try staging.lock(disk) }
        defer { lock.close() }
        let source: DatabaseCheck?
        do throws(RecoveryError) {
            try onDisk { () throws(DiskError) in try DataDirectory.make(target.snapDirectory, disk) }
            source = try writeMember()
            try onDisk { () throws(DiskError) in try staging.finish(releasing: lock, disk) }
        } catch {
            staging.abandon(disk)
            throw check.omissions.isEmpty ? error : .withOmissions(error, check.omissions)
        }
        let result = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: staging.dataDirectory))
        defer { result.close() }
        check.omissions.forEach(result.add)
        if check.mayHaveEntries(after: result.log?.contents?.lastIndex ?? .zero) {
            result.add(Self.entriesError)
        }
        // An empty database does not show whether there are other members.
        if !check.isSound, result.database?.cluster?.members.count != 1 { result.add(Self.quorumWarning) }
        if let source, source.hasErrors { result.add(source.mayLackBuckets ? Self.bucketsError : Self.recordsError) }
        if check.files.walDirectory != nil { result.add(Self.walDirectoryWarning) }
        return result.report
    }

    /// Returns the state of the database that was copied; nil if the log replaces it.
    private func writeMember() throws(RecoveryError) -> DatabaseCheck? {
        if check.database?.hasErrors ?? true {
            let older = check.database.flatMap { current in
                (try? current.bolt.previous()).map { DatabaseCheck($0, file: current.file) }
            }
            let olderLog = older.flatMap(completeLog)
            if let older, let olderLog, !older.hasErrors {
                try write(older, olderLog)
                return older
            }
            if let whole = try log(replacing: [check.database, older].compactMap(\.self)) {
                try createStore(at: target.databasePath).close()
                try writeLog(from: WALSnapshot(), nil, whole.entries, whole)
                return nil
            }
            if let older, let olderLog, check.database?.hasLostMore(than: older) == true {
                try write(older, olderLog)
                return older
            }
        }
        guard let database = check.database else {
            throw .nothingToRecover("there is no usable database, and the log does not contain all entries")
        }
        try write(database, check.log)
        return database
    }

    /// Returns the whole log if a start would build all data in these states of the database from it.
    private func log(replacing states: [DatabaseCheck]) throws(RecoveryError) -> WALContents? {
        guard LogCheck.containsAllData(disk: check.disk, path: check.files.logDirectory),
            let whole = try readAgain(check.log, from: WALSnapshot())
        else { return nil }
        guard let compactedRevision = states.map(\.finishedCompactRevision).min() else { return whole }
        // This store is not kept, because the effects of some entries depend on the member's flags.
        let directory = "\(target.snapDirectory)/replay"
        try onDisk { () throws(DiskError) in try disk.makeDirectory(directory) }
        let store = try createStore(at: "\(directory)/db")
        defer {
            store.close()
            try? disk.removeTree(directory)
        }
        let replay = try LogReplay(whole.entries, to: store, compactingThrough: compactedRevision)
        return states.allSatisfy(replay.explains) ? whole : nil
    }

    private func createStore(at path: String) throws(RecoveryError) -> Store {
        do throws(StoreError) {
            return try Store.open(disk: disk, path: path)
        } catch {
            throw .failed("\(error)")
        }
    }

    /// The new directory cannot show these losses itself.
    private static let recordsError = Finding(
        .error, "member/snap/db", "records may be lost or wrong, and the entries after them may have other effects",
        recovery: "prefer a backup or another member; otherwise start without access for clients, and verify the keys")

    private static let entriesError = Finding(
        .error, "member/wal", "acknowledged entries may be lost",
        recovery: "the state at lastIndex; prefer another member or a backup with later entries")

    private static let bucketsError = Finding(
        .error, "member/snap/db", "whole buckets may be lost, and authentication may be disabled",
        recovery: "start the member without access for clients, and verify its keys, its users and 'auth status'")

    private static let walDirectoryWarning = Finding(
        .warning, "member/wal", "the repaired log is in the data directory",
        recovery: "start without --wal-dir, or move the log's files to an empty directory and pass that")

    /// Raft relies on the entries and votes that a member has acknowledged. With fewer of them, it could elect a leader
    /// that lacks committed entries.
    private static let quorumWarning = Finding(
        .warning, "member/wal", "the member may lack entries that it had acknowledged to the other members",
        recovery: "if they still have a quorum, remove this member and add it again instead; otherwise start it with "
            + "--force-new-cluster, unless it is the only member")

    /// Returns the log as a start with an older state of the database would read it; nil if it lacks later entries.
    private func completeLog(after older: DatabaseCheck) -> LogCheck? {
        guard let index = older.store?.appliedIndex, let directory = check.log?.directory else { return nil }
        let log = LogCheck(disk: check.disk, path: check.files.logDirectory, directory: directory, appliedIndex: index)
        return log.isComplete && index.rawValue >= log.start.index ? log : nil
    }

    private func onDisk<Result>(_ body: () throws(DiskError) -> Result) throws(RecoveryError) -> Result {
        do throws(DiskError) {
            return try body()
        } catch {
            throw .disk(error)
        }
    }

    // MARK: Database

    private func write(_ database: DatabaseCheck, _ log: LogCheck?) throws(RecoveryError) {
        guard let store = database.store, store.appliedIndex.rawValue <= WALContents.greatestNumber else {
            throw .nothingToRecover("the position of the database in the log cannot be read")
        }
        let mismatches = log?.mismatches(with: database) ?? []
        guard !mismatches.contains(.restoredDataMissing) else {
            throw .nothingToRecover("the database is empty; restore its snapshot again")
        }
        guard !mismatches.contains(.otherCluster) else { throw .nothingToRecover("\(LogMismatch.otherCluster)") }
        let hasRequests = log?.contents?.entries.contains { $0.type == .normal } ?? false
        guard store.appliedIndex > .zero || hasRequests || check.isSound else {
            throw .nothingToRecover("the database is empty, and the log has no readable requests")
        }
        let contents: SnapshotContents
        do throws(StoreError) {
            let new = try Store.open(disk: disk, path: target.databasePath)
            defer { new.close() }
            try copy(database.bolt, to: new)
            let view = new.committedView()
            defer { new.release(view) }
            contents = try SnapshotContents(view)
        } catch {
            throw .failed("\(error)")
        }
        try writeLog(behind: contents, mismatches.contains(.outdatedEntry(contents.index)) ? nil : log)
    }

    /// Copies the readable records of all buckets.
    private func copy(_ bolt: BoltInspection, to new: Store) throws(StoreError) {
        var failure: StoreError?
        var bucket = Bucket.alarm
        _ = bolt.survey { name, key, value in
            if failure != nil { return }
            if bucket.name != name {
                guard let next = Bucket.allCases.first(where: { $0.name == name }) else { return }
                bucket = next
            }
            if bucket == .key, !KeyHistoryCheck.isReadable(key: key, value: value) { return }
            new.put(bucket, key: Bytes(copying: key), value: Bytes(copying: value))
            guard new.pendingByteCount > Self.commitByteCount || new.pendingChangeCount > Self.commitChangeCount else {
                return
            }
            do throws(StoreError) {
                try Self.commit(new)
            } catch {
                failure = error
            }
        }
        if let failure { throw failure }
        try Self.commit(new)
    }

    /// Limits of one transaction, so that the size of the database does not matter.
    static let commitByteCount = 16 << 20
    private static let commitChangeCount = 50_000

    private static func commit(_ store: Store) throws(StoreError) {
        store.freeze()
        guard var committer = store.beginCommit(syncedIndex: LogIndex(.max)) else { return }
        do throws(BoltError) {
            store.finishCommit(try committer.run())
        } catch {
            throw StoreError(error)
        }
    }

    // MARK: Log

    /// Reads a checked log with the data of its requests; nil if nothing can be read, as during the check.
    ///
    /// - Throws: If the log ends at another position now. On a failing disk, the repair would otherwise lose entries
    ///   that the check has reported as recoverable.
    private func readAgain(_ log: LogCheck?, from start: WALSnapshot?) throws(RecoveryError) -> WALContents? {
        let again = try? WALReader.readReadable(
            disk: check.disk, directory: check.files.logDirectory, from: start, retention: .complete
        ).contents
        guard again?.lastIndex == log?.contents?.lastIndex, again?.hardState == log?.contents?.hardState else {
            throw .failed("two reads of the log differ; \(DirectoryCheck.diskAdvice)")
        }
        return again
    }

    /// Writes the log for a copied database.
    ///
    /// - Parameters:
    ///   - contents: The position and the members in the database.
    ///   - log: The old log; nil if its entries must not be used.
    private func writeLog(behind contents: SnapshotContents, _ log: LogCheck?) throws(RecoveryError) {
        let checked = log ?? check.log
        let old = try readAgain(checked, from: checked?.start)
        let entries = log == nil ? [] : old?.entries ?? []
        let snapshot = check.snapshots?.current
        if let log, log.term(at: contents.index) != nil, [0, snapshot?.metadata.index].contains(log.start.index) {
            return try writeLog(from: log.start, snapshot, entries, old)
        }
        var contents = contents
        contents.term = log?.term(at: contents.index) ?? contents.term
        contents.confState = ConfState()
        contents.confState.voters = contents.membership.members.filter { !$0.isLearner }.map(\.id.rawValue)
        contents.confState.learners = contents.membership.members.filter(\.isLearner).map(\.id.rawValue)
        guard contents.index > .zero, contents.term > .zero, !contents.confState.voters.isEmpty else {
            throw .nothingToRecover("the log is damaged, and the database contains no term or no members")
        }
        try writeLog(from: contents.record, contents.raftSnapshot, entries, old)
    }

    /// Writes a log that begins with a snapshot and continues with the entries after it, and the old log's state.
    private func writeLog(
        from record: WALSnapshot, _ snapshot: RaftSnapshot?, _ entries: [RaftEntry], _ old: WALContents?
    ) throws(RecoveryError) {
        do {
            let directory = check.files.logDirectory
            guard check.log != nil, let metadata = try WALReader.metadata(disk: check.disk, directory: directory) else {
                throw RecoveryError.nothingToRecover(
                    "no log segment contains the IDs of the member and the cluster; restore the database with "
                        + "'snapshot restore --skip-hash-check'")
            }
            var entries = entries.drop { $0.index <= record.index }
            if entries.first?.index != record.index + 1 { entries = [] }
            // Forced changes that the database has begun to apply were complete once.
            if let forced = old?.interruptedForceIndex, forced > check.appliedIndex ?? .zero {
                entries = entries.prefix { $0.index < forced.rawValue }
            }
            var state = old?.hardState ?? HardState()
            let lastTerm = entries.last?.term ?? record.term
            if state.term < lastTerm { (state.term, state.vote) = (lastTerm, 0) }
            // A new commit index alone is not synced. Without it, `--force-new-cluster` would drop applied entries.
            if let store = check.database?.store,
                entries.contains(where: {
                    LogIndex($0.index) == store.appliedIndex && Term($0.term) == store.appliedTerm
                })
            {
                state.commit = max(state.commit, store.appliedIndex.rawValue)
            }
            state.commit = min(max(state.commit, record.index), entries.last?.index ?? record.index)
            let writer = try WALWriter.create(disk: disk, directory: target.logDirectory, metadata: metadata)
            defer { writer.close() }
            if record.index > 0, let snapshot {
                try SnapshotDirectory(disk: disk, path: target.snapDirectory).save(snapshot)
                try writer.saveSnapshot(record)
            }
            // The last batches have one entry each, because a reader takes damage in them for a torn write.
            while entries.count > 1 {
                let batch = Array(entries.prefix(min(Self.batchEntryCount, max(1, entries.count - 3))))
                var earlier = state
                earlier.commit = min(state.commit, batch[batch.count - 1].index)
                try writer.append(state: earlier, entries: batch)
                entries = entries.dropFirst(batch.count)
            }
            try writer.append(state: state, entries: Array(entries))
            try writer.sync()
        } catch let error as RecoveryError {
            throw error
        } catch {
            throw .failed("\(error)")
        }
    }

    /// Number of log entries that are written at once.
    private static let batchEntryCount = 1000
}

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
    /// An error, and the files that the repair could not use, which may be its cause.
    indirect case withOmissions(RecoveryError, [Finding])

    package var description: String {
        switch self {
        case .inUse(let directory): "\(directory) is in use by a running server; stop it first"
        case .notDataDirectory(let directory):
            "\(directory) is not a data directory: it has neither member/snap/db nor member/wal"
        case .disk(let error): "\(error)"
        case .unusableTarget(let directory): "\(directory) must be an empty or new directory outside the damaged one"
        case .nothingToRecover(let reason): "nothing can be recovered: \(reason)"
        case .failed(let reason): "the repair failed: \(reason)"
        case .withOmissions(let error, let findings): "\(error)" + findings.map { "\n" + $0.text }.joined()
        }
    }
}
