internal import Apply
package import Environment
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import RaftStorage
internal import Store

/// Creates the data directory of a member of a new cluster from continuous backups: copies a snapshot, and applies the
/// later entries up to a time or revision. Each entry must change the same records as it did on the original member.
package struct BackupRestore {
    /// The state to restore.
    package enum Target: Equatable, Sendable {
        case latest
        case revision(Int64)
        case time(unixNanoseconds: Int64)
    }

    /// The restored state.
    package struct Result {
        /// Its revision and time in the original cluster.
        package fileprivate(set) var revision: Int64
        package fileprivate(set) var unixNanoseconds: Int64
        /// The revision at which the new cluster starts.
        package let newRevision: Int64
        package fileprivate(set) var keyCount = 0
        /// CRC-32C of all keys, with their values, revisions and leases.
        package fileprivate(set) var checksum: UInt32 = 0
    }

    /// The new revision exceeds all saved ones by at least this number, because clients have seen later revisions than
    /// the restored one. It is a multiple of the number, so that all members get the same although the backups may
    /// still grow.
    private static let revisionStep: Int64 = 1_000_000_000

    private let disk: any Disk
    private let target: Target
    private let series: BackupSeries
    private let newRevision: Int64
    /// Damage that may hide later states than the last one of the series.
    private let problem: BackupError?

    /// Selects the newest series that starts at or before the target.
    package init(directory: String, to target: Target, on disk: any Disk) throws {
        self.disk = disk
        self.target = target
        let all = try BackupSeries.all(in: directory, disk)
        let position = all.lastIndex { series in
            guard let first = series.manifests.first else { return false }
            return switch target {
            case .latest: true
            case .revision(let revision): first.revision <= revision
            case .time(let time): first.unixNanoseconds <= time
            }
        }
        guard let position else {
            throw all.first?.problem
                ?? BackupError("\(directory) contains no backup\(all.isEmpty ? "" : " that is old enough")")
        }
        series = all[position]
        problem = series.problem ?? all.dropFirst(position + 1).prefix { $0.manifests.isEmpty }.first?.problem
        let highest = min(
            MVCCStore.greatestRestoredRevision, all.reduce(0) { max($0, $1.manifests.last?.revision ?? 0) })
        newRevision = (highest / Self.revisionStep + 2) * Self.revisionStep
    }

    /// Restores a member.
    ///
    /// - Parameter member: The new member, without the path of a snapshot.
    package func run(_ member: SnapshotRestore) throws -> Result {
        let first = series.manifests[0]
        try series.verify(first)
        var result = Result(revision: first.revision, unixNanoseconds: first.unixNanoseconds, newRevision: newRevision)
        var restore = member
        restore.snapshotPath = "\(series.path)/\(first.fileName)"
        restore.update = { store throws(OfflineError) in
            do {
                try update(store, &result)
            } catch {
                throw OfflineError("\(error)")
            }
            return UInt64(clamping: newRevision - result.revision)
        }
        try restore.run(on: disk)
        return result
    }

    /// Restores a single member, opens it as a server does, compares its keys with those of the backup, and removes it.
    ///
    /// - Parameter directory: A directory that does not exist yet.
    package func drill(in directory: String) throws -> Result {
        guard try !disk.exists(directory) else { throw BackupError("\(directory) exists") }
        defer { try? disk.removeTree(directory) }
        let settings = NodeSettings(dataDirectory: directory)
        let member = InitialMember(name: settings.name, peerURLs: settings.peerURLs)
        let result = try run(SnapshotRestore(snapshotPath: "", dataDirectory: directory, members: [member]))
        let opened = try Node.open(disk: disk, settings: settings, monotonicNanoseconds: 0, unixNanoseconds: 0)
        defer {
            opened.node.close()
            opened.writer.close()
        }
        try Self.commit(opened.node.applier)
        try opened.node.store.check()
        guard try Self.summary(of: opened.node.mvcc) == (result.keyCount, result.checksum),
            opened.node.mvcc.currentRevision == newRevision
        else {
            throw BackupError("the restored member differs from the backup")
        }
        return result
    }

    private func update(_ store: Store, _ result: inout Result) throws {
        let applier = try Applier.open(store: store, mvcc: MVCCStore(store: store), settings: .permissive)
        if try !replay(applier, &result) {
            if let problem { throw problem }
            if case .revision(let revision) = target {
                throw BackupError(
                    "no backup contains revision \(revision); the closest earlier one is \(result.revision)")
            }
        }
        try Self.commit(applier)
        (result.keyCount, result.checksum) = try Self.summary(of: applier.mvcc)
    }

    /// Applies entries up to the target. Returns false if the series ends before it.
    private func replay(_ applier: Applier, _ result: inout Result) throws -> Bool {
        let mvcc = applier.mvcc
        for manifest in series.manifests.dropFirst() where target != .revision(result.revision) {
            for archived in try series.entries(of: manifest) where target != .revision(result.revision) {
                if case .time(let time) = target, archived.unixNanoseconds > time { return true }
                guard let entry = archived.entry, entry.index == applier.store.appliedIndex.rawValue + 1,
                    entry.term >= applier.store.appliedTerm.rawValue
                else {
                    throw BackupError("entry \(archived.index) does not follow entry \(applier.store.appliedIndex)")
                }
                _ = try applier.apply(entry) { _ in .unwanted }
                let checksum = mvcc.currentRevision > result.revision ? mvcc.lastChangesChecksum : 0
                guard
                    archived.revision == 0 || (archived.revision, archived.checksum) == (mvcc.currentRevision, checksum)
                else {
                    throw BackupError("entry \(entry.index) has other effects than on the original member")
                }
                (result.revision, result.unixNanoseconds) = (mvcc.currentRevision, archived.unixNanoseconds)
            }
            try Self.commit(applier)
        }
        return target == .revision(result.revision)
    }

    private static func commit(_ applier: Applier) throws {
        try applier.mvcc.finishCompactions(commitByteCount: DirectoryRepair.commitByteCount)
        try applier.store.commitChanges()
    }

    private static func summary(of mvcc: MVCCStore) throws(MVCCError) -> (keyCount: Int, checksum: UInt32) {
        var request = RangeRequest()
        (request.key, request.rangeEnd) = ([0], [0])
        var cursor = try mvcc.openRange(request)
        var crc = CRC32C()
        while !cursor.isDone {
            _ = try mvcc.step(&cursor, budget: .slice)
            crc.update(cursor.takeBody())
        }
        return (Int(cursor.keyCount), crc.value)
    }
}
