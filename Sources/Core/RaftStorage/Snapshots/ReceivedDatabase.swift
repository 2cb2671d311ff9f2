package import Environment
package import Primitives

/// Stores the database file of a snapshot while it is being received. The file has a temporary name until it is
/// complete and synced, so that a file with a snapshot's name is always a complete snapshot (etcd v3.6
/// `server/etcdserver/api/snap/db.go`, `SaveDBFrom`).
///
/// ```
///   chunk, chunk, ... ──> tmpN.snap.db ── synced ── read again, checksum verified ── renamed ──> X.snap.db
/// ```
/// bbolt's format has no page checksums, and a member trusts the pages of a file that it opens. A value corrupted
/// during the transfer would therefore remain wrong on this member only. For this reason, Martlet members send the
/// checksum of the file.
///
/// `Sendable` is unchecked because the owner calls the object from only one thread at a time.
package final class ReceivedDatabase: @unchecked Sendable {
    /// The result of a completed transfer.
    package struct Written: Sendable {
        package let path: String
        package let byteCount: Int
        package let syncNanoseconds: UInt64
    }

    private let disk: any Disk
    private let clock: any Clock
    private let directory: String
    private let temporary: String
    private let index: LogIndex
    private let maxByteCount: Int
    private var file: (any DiskFile)?
    private var byteCount = 0
    private var failure: ReceivedDatabaseError?

    /// Number of bytes read at once to verify the checksum.
    private static let chunkByteCount = 1 << 20

    /// - Parameters:
    ///   - temporary: path of the file until it is complete. Files with such a name are removed at the next start.
    ///   - index: the index of the last entry in the file.
    package init(
        disk: any Disk, clock: any Clock, directory: String, temporary: String, index: LogIndex, maxByteCount: Int
    ) {
        assertAlways(temporary.hasPrefix(directory + "/tmp"), "the next start removes an incomplete file")
        self.disk = disk
        self.clock = clock
        self.directory = directory
        self.temporary = temporary
        self.index = index
        self.maxByteCount = maxByteCount
    }

    /// Appends a chunk. `finish` reports any errors.
    package func write(_ bytes: Bytes) {
        guard failure == nil else { return }
        guard byteCount + bytes.count <= maxByteCount else {
            fail(.tooLong(limit: maxByteCount))
            return
        }
        onDisk { () throws(DiskError) in
            let file = try opened()
            try file.write(bytes, at: byteCount)
            byteCount += bytes.count
        }
    }

    /// Syncs and renames the file. If a file with the final name exists, it is kept: it has the same index, was also
    /// synced, and may be in use.
    ///
    /// - Parameter checksum: CRC-32C of the file, computed by the sender; nil if the sender is an etcd member, which
    ///   does not send it.
    package func finish(checksum: UInt32?) -> Result<Written, ReceivedDatabaseError> {
        if byteCount == 0 && failure == nil { fail(.empty) }
        let path = "\(directory)/\(SnapshotName.database(index: index))"
        var syncNanoseconds: UInt64 = 0
        onDisk { () throws(DiskError) in
            let file = try opened()
            let start = clock.monotonicNanoseconds()
            try file.sync()
            syncNanoseconds = clock.monotonicNanoseconds() - start
            guard try isRight(file, checksum) else { return fail(.damaged) }
            if try disk.exists(path) {
                try disk.remove(temporary)
            } else {
                try disk.rename(temporary, to: path)
            }
            // Until here, a failure removes the file (`abandon`).
            file.close()
            self.file = nil
            try disk.syncDirectory(directory)
        }
        assertAlways(file == nil, "the file is closed, whether it was renamed or removed")
        if let failure { return .failure(failure) }
        return .success(Written(path: path, byteCount: byteCount, syncNanoseconds: syncNanoseconds))
    }

    /// Removes the incomplete file.
    package func abandon() {
        guard let file else { return }
        file.close()
        self.file = nil
        // If the removal fails, the next start removes the file because of its name.
        try? disk.remove(temporary)
    }

    /// Reads the file again and compares its checksum. This also detects faults that occurred while it was written.
    private func isRight(_ file: any DiskFile, _ expected: UInt32?) throws(DiskError) -> Bool {
        guard let expected else { return true }
        if Canary.receivedFilesUnchecked.isChosen { return true }
        var checksum = CRC32C()
        var offset = 0
        while true {
            let chunk = try file.read(at: offset, count: Self.chunkByteCount)
            if chunk.isEmpty { return checksum.value == expected }
            checksum.update(chunk)
            offset += chunk.count
        }
    }

    private func opened() throws(DiskError) -> any DiskFile {
        if let file { return file }
        let new = try disk.open(temporary, .create)
        file = new
        try new.truncate(byteCount: 0)
        return new
    }

    private func onDisk(_ work: () throws(DiskError) -> Void) {
        guard failure == nil else { return }
        do throws(DiskError) {
            try work()
        } catch {
            fail(.disk(error))
        }
    }

    private func fail(_ error: ReceivedDatabaseError) {
        failure = error
        abandon()
    }
}

/// An error while receiving the database file of a snapshot.
package enum ReceivedDatabaseError: Error, Equatable, CustomStringConvertible {
    case disk(DiskError)
    case tooLong(limit: Int)
    case empty
    /// The checksum does not match the sender's.
    case damaged

    package var description: String {
        switch self {
        case .disk(let error): "\(error)"
        case .tooLong(let limit): "more than \(limit) bytes"
        case .empty: "unexpected EOF"
        case .damaged: "snapshot: file corrupted in transfer"
        }
    }
}
