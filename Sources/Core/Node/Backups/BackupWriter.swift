package import Environment
package import EtcdMessages
internal import Primitives
package import Store

/// Writes the backups of one member. Only one thread may use it. After an error or a crash, any call can be repeated.
package final class BackupWriter {
    /// The bytes that stay free, because the member may use the same file system. A small one keeps a quarter.
    private static let maxReserveByteCount = 1 << 30

    private let disk: any Disk
    private let directory: String
    private var lock: (any DiskFile)?
    /// The newest series with its last file; nil if it must be read from the disk.
    private var tail: (name: BackupSeries.Name, last: BackupManifest)?
    /// Returns true to abandon the file that is being written.
    package var isCancelled: () -> Bool = { false }
    /// Receives the path of each complete file and its name within the directory, in order and at least once.
    package var recipient: ((_ path: String, _ name: String) throws -> Void)?

    package init(disk: any Disk, directory: String) {
        self.disk = disk
        self.directory = directory
    }

    /// Unix time in seconds of the newest snapshot, after a successful `start` or `append`.
    package var snapshotUnixSeconds: Int64? { tail?.name.unixSeconds }

    /// Returns the existing series. Creates and locks the directory if necessary.
    private func open() throws -> [BackupSeries.Name] {
        if try lock == nil || !disk.exists(directory) {
            try disk.makeDirectory(directory)
            let file = try disk.open("\(directory)/lock", .create)
            try file.lock(.flock)
            lock = file
        }
        return try BackupSeries.names(in: directory, disk)
    }

    /// Starts a new series.
    package func start(_ snapshot: StoreSnapshot, _ manifest: BackupManifest) throws {
        tail = nil
        let name = BackupSeries.Name(
            number: (try open().last?.number ?? 0) + 1, unixSeconds: manifest.unixNanoseconds / 1_000_000_000)
        // The series gets its name when it is complete, so that failed attempts leave at most one directory.
        let temporary = "\(directory)/incomplete"
        try disk.removeTree(temporary)
        defer { try? disk.removeTree(temporary) }
        try disk.makeDirectory(temporary)
        let written = try write(manifest, in: temporary) { append in
            var digest = SHA256.Running()
            for offset in stride(from: 0, to: snapshot.byteCount, by: BackupSeries.chunkByteCount) {
                let chunk = try snapshot.read(offset: offset, count: BackupSeries.chunkByteCount)
                digest.update(chunk)
                try append(chunk)
            }
            try append(digest.finish())
        }
        try disk.rename(temporary, to: "\(directory)/\(name.text)")
        try disk.syncDirectory(directory)
        tail = (name, written)
    }

    /// Adds the entries that the newest series lacks. Returns false if they do not continue it.
    ///
    /// - Parameter state: The state after the entries.
    package func append(_ entries: [ArchivedEntry], _ state: BackupManifest) throws -> Bool {
        if tail == nil { tail = try series(endingIn: entries, state) }
        guard let (name, last) = tail, try disk.exists("\(directory)/\(name.text)/\(last.name)") else { return false }
        let added = entries.drop { $0.index <= last.index }
        guard let newest = added.last else { return state.index == last.index }
        guard added.first?.index == last.index + 1 else { return false }
        var manifest = state
        (manifest.number, manifest.previousDigest, manifest.entryDigest) = (last.number + 1, last.digest, newest.digest)
        let written = try write(manifest, in: "\(directory)/\(name.text)") { append in
            var chunk = Bytes()
            for entry in added {
                chunk += Bytes(bigEndian: UInt64(entry.encodedByteCount)) + entry.encoded()
                if chunk.count >= BackupSeries.chunkByteCount { try append(exchange(&chunk, with: [])) }
            }
            try append(chunk)
        }
        tail = (name, written)
        return true
    }

    /// Returns the newest series if its last entry is among these. An equal index is not enough, because the member may
    /// have been restored since.
    private func series(endingIn entries: [ArchivedEntry], _ state: BackupManifest) throws -> (
        BackupSeries.Name, BackupManifest
    )? {
        guard let name = try open().last, case let series = BackupSeries(name, in: directory, disk),
            series.problem == nil,
            let last = series.manifests.last, last.clusterID == state.clusterID,
            entries.first(where: { $0.index == last.index })?.digest == last.entryDigest
        else { return nil }
        return (name, last)
    }

    /// Writes a file, and then its manifest, which it returns.
    private func write(_ manifest: BackupManifest, in path: String, _ contents: ((Bytes) throws -> Void) throws -> Void)
        throws -> BackupManifest
    {
        var manifest = manifest
        var digest: SHA256.Running? = SHA256.Running()
        // An attempt that failed at its very end may have left a manifest for other contents.
        try disk.removeTree("\(path)/\(manifest.name)")
        try disk.syncDirectory(path)
        try replace(manifest.fileName, in: path) { file in
            try contents { chunk in
                if isCancelled() { throw BackupError("the member is stopping") }
                try checkSpace(byteCount: chunk.count)
                try file.write(chunk, at: manifest.byteCount)
                // One large sync would delay those of the log, if it is on the same disk.
                try file.sync()
                digest?.update(chunk)
                manifest.byteCount += chunk.count
            }
        }
        manifest.digest = digest.take()?.finish().hexadecimal ?? ""
        try replace(manifest.name, in: path) { try $0.write(manifest.encoded, at: 0) }
        return manifest
    }

    private func checkSpace(byteCount: Int) throws {
        // A file system that does not report its space can still store backups.
        guard let space = try? disk.space(of: directory), space.byteCount > 0 else { return }
        let reserve = min(Self.maxReserveByteCount, space.byteCount / 4)
        if space.freeByteCount - byteCount < reserve {
            throw BackupError("the file system of \(directory) must keep \(reserve) bytes free")
        }
    }

    private func replace(_ name: String, in path: String, _ write: (any DiskFile) throws -> Void) throws {
        let temporary = "\(path)/tmp"
        try disk.removeTree(temporary)
        let file = try disk.open(temporary, .createNew)
        defer { file.close() }
        try write(file)
        try file.sync()
        try disk.rename(temporary, to: "\(path)/\(name)")
        try disk.syncDirectory(path)
    }

    /// Removes the series that are not needed to restore any time from this one on. The two newest always stay, in case
    /// the clock is wrong.
    package func removeSeries(before unixSeconds: Int64) throws {
        let names = try open()
        let removed = "\(directory)/removed"
        try disk.removeTree(removed)
        for (name, next) in zip(names.dropLast(2), names.dropFirst()) where next.unixSeconds <= unixSeconds {
            try disk.rename("\(directory)/\(name.text)", to: removed)
            try disk.syncDirectory(directory)
            try disk.removeTree(removed)
        }
    }

    /// Passes new files to the recipient. The file `delivered` contains the name of the last one.
    package func deliver() throws {
        guard let recipient else { return }
        let last = try disk.open("\(directory)/delivered", .create).read(at: 0, count: 4096).text
        for series in try open().map(\.text) where series >= last.prefix(series.count) {
            let files = try disk.list("\(directory)/\(series)")
            // A file without a manifest may still be replaced.
            guard let end = files.lastIndex(where: { $0.hasSuffix(".json") }) else { continue }
            for name in files[...end].map({ "\(series)/\($0)" }) where name > last {
                try recipient("\(directory)/\(name)", name)
                try replace("delivered", in: directory) { try $0.write(Bytes(text: name), at: 0) }
            }
        }
    }
}
