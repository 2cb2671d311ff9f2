internal import Apply
internal import Auth
internal import Environment
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import RaftStorage
internal import Store

/// Verifies the backend file: its pages, the history of the keys, and the records of the other buckets.
struct DatabaseCheck {
    let bolt: BoltInspection
    /// Path of the file for findings.
    let file: String
    private(set) var findings: [Finding] = []
    private var damagedPages: [BoltProblem] = []
    private(set) var keys: KeyHistoryCheck
    /// The revision of the last finished compaction; `Int64.max` if it cannot be read.
    let finishedCompactRevision: Int64
    /// The contents; nil if the indexes in the `meta` bucket cannot be read.
    private(set) var store: Store?
    /// The members; nil if they cannot be read.
    private(set) var cluster: Cluster?
    private(set) var leases: Lessor?
    /// False also if the record cannot be read.
    private(set) var isAuthenticationEnabled = false

    init(_ bolt: BoltInspection, file: String) {
        self.bolt = bolt
        self.file = file
        finishedCompactRevision = Self.compactRevision(MetaKey.finishedCompactRevision, in: bolt)
        let scheduled = Self.compactRevision(MetaKey.scheduledCompactRevision, in: bolt)
        keys = KeyHistoryCheck(compactedRevision: max(finishedCompactRevision, scheduled))
        checkHead()
        damagedPages = surveyKeys()
        for problem in damagedPages { findings.append(Finding(problem, file: file)) }
        readRecords()
        while keys.finishPass(leaseExists: { [leases] in leases?.exists(LeaseID($0)) ?? true }) { _ = surveyKeys() }
        reportKeys()
    }

    /// Whether the file has an error, so that some of its data may be lost.
    var hasErrors: Bool { findings.contains { $0.severity == .error } }

    /// Whether the list of buckets, which also contains the small ones, or the bucket `auth` has a damaged page.
    var mayLackBuckets: Bool { damagedPages.contains { $0.bucket == nil || $0.bucket == Bucket.auth.name } }

    /// Returns whether this state has lost a page of its own, and with it records that its older state still has.
    func hasLostMore(than older: DatabaseCheck) -> Bool {
        let shared = Set(older.damagedPages.map(\.page))
        let hasLostPage = damagedPages.contains { !$0.isReadable && !shared.contains($0.page) }
        return hasLostPage && (store == nil || keys.recordCount < older.keys.recordCount)
    }

    /// Returns whether a record of the bucket `key` may have been read from a page with a wrong checksum.
    func isDoubtful(_ key: Bytes) -> Bool {
        damagedPages.contains { page in
            guard page.isReadable, page.bucket == Bucket.key.name else { return false }
            return !key.lexicographicallyPrecedes(page.firstKey ?? [])
                && page.endKey.map { key.lexicographicallyPrecedes($0) } ?? true
        }
    }

    private mutating func surveyKeys() -> [BoltProblem] {
        let name = Bucket.key.name
        var keys = keys
        defer { self.keys = keys }
        return bolt.survey { bucket, key, value in
            if bucket == name { keys.add(key: key, value: value) }
        }
    }

    /// Returns a compaction's revision: 0 if there is none, `Int64.max` if it cannot be read.
    private static func compactRevision(_ key: Bytes, in bolt: BoltInspection) -> Int64 {
        let view = bolt.file.pin()
        defer { bolt.file.release(view) }
        do throws(BoltError) {
            guard let value = try view.get(bucket: Bucket.meta.name, key: key) else { return 0 }
            return Revision.parse(bucketKey: value)?.revision.main ?? .max
        } catch {
            return .max
        }
    }

    private mutating func checkHead() {
        for page in bolt.invalidMetaPages {
            findings.append(
                Finding(
                    .warning, file, at: "page \(page)", "the meta page is invalid",
                    recovery: "the other meta page is used; the log contains the entries of the last transaction"))
        }
        for problem in bolt.headProblems { findings.append(Finding(problem, file: file)) }
        if bolt.checksums == .unusable {
            findings.append(
                Finding(
                    .warning, "\(file).checksums",
                    "the page checksums are damaged or belong to another state of the database",
                    recovery: "the next start computes them again; this check could not verify the values in the pages")
            )
        }
    }

    // MARK: Records

    /// Reads the buckets as the server does when it starts.
    private mutating func readRecords() {
        do throws(StoreError) {
            let store = try Store(file: bolt.file)
            guard store.appliedIndex > .zero || keys.recordCount == 0 else {
                let problem = "the database has keys, but no index of its last entry"
                return findings.append(Finding(.error, file, at: "bucket meta", problem, recovery: "the keys"))
            }
            self.store = store
            cluster = read("members", from: store) { (store) throws(StoreError) in try Cluster(store: store) }
            leases = read("leases", from: store) { (store) throws(StoreError) in try Lessor(store: store) }
            let auth = read("users and roles", from: store) { store throws(StoreError) in try AuthStore(store: store) }
            isAuthenticationEnabled = auth?.isEnabled ?? false
            _ = read("alarms", from: store) { (store) throws(StoreError) in try AlarmStore(store: store) }
            for key in [MetaKey.scheduledCompactRevision, MetaKey.finishedCompactRevision] {
                _ = read("compactions", from: store) { store throws(StoreError) in try store.compactRevision(key) }
            }
            if let problem = try store.versionProblem() {
                findings.append(Finding(.error, file, at: "bucket meta", problem, recovery: "the other records"))
            }
        } catch {
            findings.append(
                Finding(
                    .error, file, at: "bucket meta", error.problem,
                    recovery: "the other buckets; the log position of the database is lost"))
        }
    }

    private mutating func read<Records>(
        _ name: String, from store: Store, _ read: (Store) throws(StoreError) -> Records
    ) -> Records? {
        do throws(StoreError) {
            return try read(store)
        } catch {
            findings.append(
                Finding(
                    .error, file, "the \(name) cannot be read: \(error.problem)",
                    recovery: "the records of the other buckets"))
            return nil
        }
    }

    private mutating func reportKeys() {
        for problem in keys.problems {
            findings.append(
                Finding(
                    .error, file, at: problem.revision.map { "bucket key, revision \($0)" } ?? "bucket key",
                    problem.text,
                    recovery: "the other records"))
        }
        if keys.unleasedKeyCount > 0 {
            findings.append(
                Finding(
                    .warning, file, at: "bucket key",
                    "\(keys.unleasedKeyCount) keys belong to leases that do not exist",
                    recovery: "the keys are complete, but never expire"))
        }
    }
}

extension Finding {
    /// Describes a damaged page, and the records that it affects.
    fileprivate init(_ problem: BoltProblem, file: String) {
        var position = problem.page.map { "page \($0)" } ?? ""
        if let bucket = problem.bucket { position += " (bucket \(bucket.text))" }
        let records = problem.records
        let recovery =
            if problem.page == nil {
                "the pages that are still there"
            } else if problem.isReadable {
                "\(records) can be read, but some of their bytes may be wrong"
            } else {
                "all records except \(records)"
            }
        // The text starts with the page if the error came from the server's own verification.
        let prefix = problem.page.map { "page \($0): " } ?? ""
        let text = problem.text.hasPrefix(prefix) ? String(problem.text.dropFirst(prefix.count)) : problem.text
        self.init(.error, file, at: position, text, recovery: recovery)
    }
}

extension BoltProblem {
    /// Describes the records that the page may contain.
    fileprivate var records: String {
        guard let bucket else { return "the buckets on this page" }
        guard bucket == Bucket.key.name else { return "records of bucket \(bucket.text)" }
        let first = firstKey.flatMap { Revision.parse(bucketKey: $0)?.revision }
        let end = endKey.flatMap { Revision.parse(bucketKey: $0)?.revision }
        return switch (first, end) {
        case (nil, nil): "the keys"
        case (let first?, nil): "the changes from revision \(first) on"
        case (nil, let end?): "the changes before revision \(end)"
        case (let first?, let end?): "the changes from revision \(first) to \(end)"
        }
    }
}

extension StoreError {
    /// The description without the prefix that says that the store is corrupt.
    fileprivate var problem: String {
        if case .corrupt(let problem) = self { problem } else { description }
    }
}

/// Verifies the `.snap` files.
struct SnapshotCheck {
    /// Path of the snapshot directory for findings.
    let directory: String
    private(set) var findings: [Finding] = []
    /// The snapshot from which a start reads the log; nil if there is none, or its file is damaged.
    private(set) var current: RaftSnapshot?
    /// The greatest index in the name of a file.
    private(set) var newestIndex = LogIndex.zero

    init(_ snapshots: SnapshotDirectory, directory: String, log: LogCheck) {
        self.directory = directory
        do throws(SnapshotError) {
            for name in try snapshots.snapshotNames() {
                check(name, snapshots, log)
                newestIndex = max(newestIndex, name.index)
            }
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
