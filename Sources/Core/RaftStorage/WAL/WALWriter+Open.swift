package import Environment
package import EtcdMessages
internal import Primitives

/// Creates a writer for a new log, or for an existing log that has been read.
extension WALWriter {
    /// Creates a log (etcd v3.6 `server/storage/wal/wal.go`, `Create`).
    ///
    /// The first segment receives its name when it is synced, so that a crash leaves either a complete log or none.
    /// etcd replaces the whole directory instead. Here it stays with its other files, so it can be a link or a mount
    /// point.
    ///
    /// - Throws: `exists` if the directory already contains a log.
    package static func create(
        disk: any Disk, directory: String, metadata: WALMetadata,
        settings: WALSettings = WALSettings()
    ) throws(WALError) -> WALWriter {
        guard try !WALReader.exists(disk: disk, directory: directory) else { throw .exists(directory: directory) }
        let encodedMetadata = metadata.encoded()
        let name = SegmentName(sequence: 0, firstIndex: .zero)
        var encoder = FrameEncoder(continuing: CRC32C())
        encoder.appendCRC()
        encoder.append(.metadata, data: encodedMetadata)
        encoder.append(.snapshot, WALSnapshot())
        let head = encoder.bytes
        let path = "\(directory)/\(name)"
        let file = try onDisk { () throws(DiskError) in
            let ancestors = try missingAncestors(of: directory, disk: disk)
            try disk.makeDirectory(directory)
            let temporary = "\(directory)/\(preparedNames[0])"
            do throws(DiskError) {
                let file = try createSegment(disk, temporary, for: path, head, settings)
                try disk.rename(temporary, to: path)
                file.wasRenamed(to: path)
                for path in [path, directory] + ancestors { try disk.syncDirectory(parent(of: path)) }
                return file
            } catch {
                throw error.path == temporary ? error.naming(path) : error
            }
        }
        return WALWriter(
            disk: disk, directory: directory, encodedMetadata: encodedMetadata, settings: settings,
            segments: [OpenSegment(name: name, file: file)], offset: head.count, crc: encoder.crc, state: HardState(),
            lastIndex: .zero)
    }

    /// Creates and syncs the first segment under a temporary name.
    private static func createSegment(
        _ disk: any Disk, _ temporary: String, for path: String, _ head: Bytes, _ settings: WALSettings
    ) throws(DiskError) -> any DiskFile {
        let file = try disk.createLocked(temporary, .openFileDescription)
        // Another member with the same `--wal-dir` may have finished before this one had the lock.
        guard try !disk.exists(path) else { throw DiskError(.exists, operation: "open", path: path) }
        try file.allocate(byteCount: settings.segmentByteCount)
        try file.write(head, at: 0)
        try file.sync()
        return file
    }

    /// Continues a log that was read with `WALAccess.append`. The writer takes over the locks.
    ///
    /// The space after the last record is filled with zeros first, so that readers can detect the end of the log.
    package static func open(
        continuing contents: WALContents, disk: any Disk,
        settings: WALSettings = WALSettings()
    ) throws(WALError) -> WALWriter {
        let end = contents.end
        assertAlways(end.access == .append && !end.isTorn, "the log was read for appending")
        let writer = WALWriter(
            disk: disk, directory: end.directory, encodedMetadata: contents.encodedMetadata,
            settings: settings, segments: end.segments, offset: end.offset,
            crc: CRC32C(continuing: end.crc), state: contents.hardState, lastIndex: contents.lastIndex)
        let file = writer.tail.file
        try onDisk { () throws(DiskError) in
            for name in preparedNames where try disk.exists("\(end.directory)/\(name)") {
                reached(.walPreallocatedSegmentRemained)
                try disk.remove("\(end.directory)/\(name)")
            }
            // This must be synced before the next write. Otherwise old data could reappear after new records.
            try file.truncate(byteCount: end.offset)
            if end.offset < settings.segmentByteCount { try file.allocate(byteCount: settings.segmentByteCount) }
            try file.sync()
        }
        return writer
    }

    /// Returns the missing parent directories of a path.
    private static func missingAncestors(of path: String, disk: any Disk) throws(DiskError) -> [String] {
        var missing: [String] = []
        var next = parent(of: path)
        while next != "/", try !disk.exists(next) {
            missing.append(next)
            next = parent(of: next)
        }
        return missing
    }

    private static func parent(of path: String) -> String {
        guard let slash = path.utf8.lastIndex(of: UInt8(ascii: "/")), slash != path.startIndex else { return "/" }
        return String(path[..<slash])
    }
}
