package import Environment
package import EtcdMessages
package import Primitives

/// The snapshot directory, `member/snap`. It also contains the store's file `db`, which this type does not manage
/// except in `moveDatabase`.
///
/// A `.snap` file is a `snappb.Snapshot`: an encoded `raftpb.Snapshot` and its CRC-32C (etcd v3.6
/// `server/etcdserver/api/snap/snapshotter.go`).
package struct SnapshotDirectory: Sendable {
    private let disk: any Disk
    package let path: String

    package init(disk: any Disk, path: String) {
        self.disk = disk
        self.path = path
    }

    /// Saves and syncs a snapshot. A crash leaves either the complete file or none. Does nothing if the snapshot is
    /// empty.
    package func save(_ snapshot: RaftSnapshot) throws(SnapshotError) {
        guard snapshot.metadata.index > 0 else { return }
        let name = SnapshotName(term: Term(snapshot.metadata.term), index: LogIndex(snapshot.metadata.index))
        assertAlways(SnapshotName(name.description) == name, "the next start recognizes the file")
        let data = snapshot.encoded()
        var contents = SnapshotFile()
        contents.crc = CRC32C.checksum(data)
        contents.data = data
        let bytes = contents.encoded()
        // Files with such a name are removed at the next start, also by a real etcd.
        let temporary = "\(path)/tmp.\(name).part"
        try SnapshotError.onDisk { () throws(DiskError) in
            let file = try disk.open(temporary, .create, permissions: 0o644)
            defer { file.close() }
            try file.truncate(byteCount: 0)
            try file.write(bytes, at: 0)
            try file.sync()
            try disk.rename(temporary, to: "\(path)/\(name)")
            if Canary.snapshotNameNotSynced.isChosen { return }
            try disk.syncDirectory(path)
        }
    }

    /// Returns the newest snapshot that has a valid record in the log (see `WALReader.validSnapshots`); nil if there is
    /// none.
    ///
    /// A corrupt file is renamed to `<name>.broken`, and the next older one is tried.
    package func loadNewest(matching records: [WALSnapshot]) throws(SnapshotError) -> RaftSnapshot? {
        for name in try snapshotNames().reversed() {
            do throws(SnapshotError) {
                let snapshot = try load(name)
                let isRecorded = records.contains {
                    $0.index == snapshot.metadata.index && $0.term == snapshot.metadata.term
                }
                if isRecorded { return snapshot }
                reached(.snapshotFileUnrecorded)
            } catch .corrupt(_) {
                try SnapshotError.onDisk { () throws(DiskError) in
                    try disk.rename("\(path)/\(name)", to: "\(path)/\(name).broken")
                    try disk.syncDirectory(path)
                }
            }
        }
        return nil
    }

    /// Reads a `.snap` file.
    package func load(_ name: SnapshotName) throws(SnapshotError) -> RaftSnapshot {
        let bytes = try SnapshotError.onDisk { () throws(DiskError) in
            let file = try disk.open("\(path)/\(name)", .readOnly)
            defer { file.close() }
            return try file.read(at: 0, count: try file.byteCount())
        }
        let contents: SnapshotFile = try decode(bytes, name)
        guard let data = contents.data, !data.isEmpty else { throw .corrupt("\(name) is empty") }
        guard CRC32C.checksum(data) == contents.crc else { throw .corrupt("\(name): checksum mismatch") }
        return try decode(data, name)
    }

    private func decode<Message: EtcdMessage>(_ bytes: Bytes, _ name: SnapshotName) throws(SnapshotError) -> Message {
        do throws(MessageError) {
            return try Message(decoding: bytes)
        } catch {
            throw .corrupt("\(name): \(error)")
        }
    }

    /// Removes the oldest `.snap` files until at most `maxCount` are left. 0 keeps all files.
    package func purge(keeping maxCount: Int) throws(SnapshotError) {
        guard maxCount > 0 else { return }
        try remove(try snapshotNames().dropLast(maxCount).map(\.description))
    }

    /// Returns the indexes of the received database files, ascending.
    package func databases() throws(SnapshotError) -> [LogIndex] {
        try names().compactMap { SnapshotName.databaseIndex($0) }.sorted()
    }

    /// Returns the indexes after `index` that have both a received database file and a `.snap` file, ascending. Such a
    /// pair is complete before the log records it.
    package func databasesWithSnapshots(after index: LogIndex) throws(SnapshotError) -> [LogIndex] {
        let saved = try snapshotNames().map(\.index)
        return try databases().filter { $0 > index && saved.contains($0) }
    }

    /// Gives a received database file its final name and syncs the directory.
    package func takeDatabase(_ received: String, of index: LogIndex) throws(SnapshotError) {
        let name = "\(path)/\(SnapshotName.database(index: index))"
        try SnapshotError.onDisk { () throws(DiskError) in
            if received != name { try disk.rename(received, to: name) }
            if Canary.snapshotNameNotSynced.isChosen { return }
            try disk.syncDirectory(path)
        }
    }

    /// Replaces the member's own store file with a received database file and syncs the directory. A crash leaves one
    /// of the two files, complete. The checksum file is renamed together with the database file. The old checksum file
    /// is removed first, so that it is never compared with the new database.
    ///
    /// - Parameters:
    ///   - target: path of the member's own store file, in this directory.
    ///   - checksums: path of the received file's checksum file, if there is one.
    package func moveDatabase(
        of index: LogIndex, at target: String, checksums: String? = nil
    ) throws(SnapshotError) {
        assertAlways(target.hasPrefix(path + "/"), "one sync of this directory makes the replacement durable")
        try SnapshotError.onDisk { () throws(DiskError) in
            let oldChecksums = Self.checksumsPath(of: target)
            if try disk.exists(oldChecksums) {
                try disk.remove(oldChecksums)
                try disk.syncDirectory(path)
            }
            try disk.rename("\(path)/\(SnapshotName.database(index: index))", to: target)
            if let checksums, try disk.exists(checksums) { try disk.rename(checksums, to: oldChecksums) }
            if Canary.snapshotNameNotSynced.isChosen { return }
            try disk.syncDirectory(path)
        }
    }

    /// Removes the received database files with an index below `index`, except for those in `kept`.
    ///
    /// - Precondition: none of these files will be opened again.
    package func removeDatabases(before index: LogIndex, keeping kept: [LogIndex] = []) throws(SnapshotError) {
        try remove(try databases().filter { $0 < index && !kept.contains($0) }.map { SnapshotName.database(index: $0) })
    }

    /// Removes leftovers of interrupted operations at startup: `tmp*`, `db.tmp.*` from a real etcd's defragmentation,
    /// and files derived from received database files.
    package func removeLeftovers() throws(SnapshotError) {
        let leftovers = try names().filter {
            $0.utf8.starts(with: "tmp".utf8) || $0.utf8.starts(with: "db.tmp".utf8)
                || SnapshotName.isBesideDatabase($0)
        }
        assertAlways(
            leftovers.allSatisfy { $0 != "db" && SnapshotName($0) == nil && SnapshotName.databaseIndex($0) == nil },
            "no leftover is a file from which the member can start")
        if !leftovers.isEmpty { reached(.snapshotLeftoversRemoved) }
        try remove(leftovers)
    }

    /// Returns the path of the checksum file of a store's file, as `BoltFile.checksumsPath(of:)` does.
    private static func checksumsPath(of path: String) -> String { path + ".checksums" }

    /// Returns the snapshots in the directory, oldest first.
    package func snapshotNames() throws(SnapshotError) -> [SnapshotName] {
        try names().compactMap { SnapshotName($0) }.sorted()
    }

    private func names() throws(SnapshotError) -> [String] {
        try SnapshotError.onDisk { () throws(DiskError) in try disk.list(path) }
    }

    private func remove(_ names: [String]) throws(SnapshotError) {
        if names.isEmpty { return }
        try SnapshotError.onDisk { () throws(DiskError) in
            for name in names {
                do throws(DiskError) {
                    try disk.remove("\(path)/\(name)")
                } catch  where error.kind == .isDirectory || error.kind == .notFound {
                    // Directories belong to the operator. So do names that are not UTF-8, which `list` alters.
                }
            }
            try disk.syncDirectory(path)
        }
    }
}

/// The names of snapshot files. They contain the term and the index, so the newest sorts last.
///
///     0000000000000002-0000000000000065.snap     Raft snapshot at entry 0x65 of term 2
///     0000000000000065.snap.db                   database file received from a leader
///
/// (etcd v3.6 `server/etcdserver/api/snap`.)
package struct SnapshotName: Equatable, Comparable, Sendable, CustomStringConvertible {
    package var term: Term
    package var index: LogIndex

    package init(term: Term, index: LogIndex) {
        self.term = term
        self.index = index
    }

    /// Parses the name of a `.snap` file. Returns nil for other names.
    package init?(_ name: String) {
        let bytes = Bytes(text: name)
        guard bytes.count == 38, bytes[16] == UInt8(ascii: "-"), name.utf8.suffix(5).elementsEqual(".snap".utf8),
            let term = UInt64(fixedHexadecimal: bytes[0..<16]), let index = UInt64(fixedHexadecimal: bytes[17..<33])
        else { return nil }
        self.init(term: Term(term), index: LogIndex(index))
    }

    package var description: String { "\(term.rawValue.fixedHexadecimal)-\(index.rawValue.fixedHexadecimal).snap" }

    package static func < (left: SnapshotName, right: SnapshotName) -> Bool {
        (left.term, left.index) < (right.term, right.index)
    }

    /// Returns the name of a received database file.
    package static func database(index: LogIndex) -> String { "\(index.rawValue.fixedHexadecimal).snap.db" }

    /// Returns true for the checksum files of a received database file. Other suffixes belong to an operator's copies.
    static func isBesideDatabase(_ name: String) -> Bool {
        name.utf8.suffix(10).elementsEqual(".checksums".utf8) && databaseIndex(String(name.prefix(24))) != nil
    }

    /// Parses the name of a received database file. Returns nil for other names.
    package static func databaseIndex(_ name: String) -> LogIndex? {
        let bytes = Bytes(text: name)
        guard bytes.count == 24, name.utf8.suffix(8).elementsEqual(".snap.db".utf8) else { return nil }
        return UInt64(fixedHexadecimal: bytes[0..<16]).map { LogIndex($0) }
    }
}

/// The contents of a Raft snapshot: the applied index of the store's file, and the members.
///
/// All values are read from that file (ordering rule 11). They are recorded after the file has been persisted (rule 6):
/// first in the `.snap` file, then in the log. Old segments are released last (etcd v3.7 `server/storage/storage.go`).
/// A crash can therefore leave a `.snap` file without a log record, which is not used, but never a record without its
/// `.snap` file.
package struct SnapshotContents: Equatable, Sendable {
    /// Index and term of the last applied entry.
    package var index: LogIndex
    package var term: Term
    package var confState: ConfState
    package var membership: V2StoreMembership

    package init(index: LogIndex, term: Term, confState: ConfState, membership: V2StoreMembership) {
        self.index = index
        self.term = term
        self.confState = confState
        self.membership = membership
    }

    /// The snapshot for the `.snap` file, or for a member that needs a snapshot.
    package var raftSnapshot: RaftSnapshot {
        var snapshot = RaftSnapshot()
        snapshot.data = membership.encoded()
        snapshot.metadata.confState = confState
        snapshot.metadata.index = index.rawValue
        snapshot.metadata.term = term.rawValue
        return snapshot
    }

    /// The record for the log.
    package var record: WALSnapshot {
        var record = WALSnapshot()
        record.index = index.rawValue
        record.term = term.rawValue
        record.confState = confState
        return record
    }
}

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
