internal import Environment
internal import EtcdMessages
package import Primitives

/// A preallocated file for the next segment.
struct PreparedSegment {
    let path: String
    let file: any DiskFile
}

/// Creation, release and removal of segments.
extension WALWriter {
    /// Names of preallocated segments. etcd also alternates between these two names.
    static let preparedNames = ["0.tmp", "1.tmp"]

    /// True if the next segment has not been preallocated.
    package var needsPreparation: Bool { prepared == nil }

    /// Preallocates the next segment, so that `append` need not wait for it. Call this when there is nothing to write.
    ///
    /// After an error the log remains usable, and `append` tries again when it needs the file.
    package func prepareNextSegment() throws(WALError) {
        guard prepared == nil else { return }
        let path = "\(directory)/\(WALWriter.preparedNames[preparedCount % 2])"
        let file = try onDisk { () throws(DiskError) in
            if try disk.exists(path) { try disk.remove(path) }
            let file = try disk.open(path, .createNew)
            do throws(DiskError) {
                try file.lock(.openFileDescription)
                try file.allocate(byteCount: settings.segmentByteCount)
                try file.sync()
            } catch {
                // Frees the allocated space, which other files need if the disk is full. If this fails too, the next
                // call removes the file.
                try? disk.remove(path)
                throw error
            }
            return file
        }
        prepared = PreparedSegment(path: path, file: file)
        preparedCount += 1
    }

    /// Completes the last segment and starts the next one (etcd v3.6 `server/storage/wal/wal.go`, `cut`).
    ///
    /// The old segment is synced before the new one gets its final name, so only the last segment can be torn. The head
    /// of the new segment is synced before the renaming, so every segment has a head.
    func cut() throws(WALError) {
        let old = tail.file
        let usedByteCount = offset
        try syncTail()
        try onDisk { () throws(DiskError) in
            if try old.byteCount() > usedByteCount {
                try old.truncate(byteCount: usedByteCount)
                try old.sync()
            }
        }
        try prepareNextSegment()
        guard let next = prepared else { unreachable("the next segment is preallocated") }
        prepared = nil
        let name = SegmentName(sequence: tail.name.sequence + 1, firstIndex: lastIndex.next)
        segments.append(OpenSegment(name: name, file: next.file))
        offset = 0
        encoder.appendCRC()
        encoder.append(.metadata, data: encodedMetadata)
        if state.term > 0 { encoder.append(.state, state) }
        try writeFrames()
        try syncTail()
        let path = "\(directory)/\(name)"
        try onDisk { () throws(DiskError) in
            try disk.rename(next.path, to: path)
            next.file.wasRenamed(to: path)
            if Canary.lostDirectorySync.isChosen { return }
            try disk.syncDirectory(directory)
        }
    }

    /// Releases the segments that are not needed after a snapshot at `index`. `purge` may then remove them.
    ///
    /// As in etcd, the segment that contains the entry after `index` is kept, and so is a segment that begins with
    /// `index`.
    ///
    /// - Precondition: the snapshot's record **and** the corresponding store file are persisted (ordering rule 6).
    package func releaseSegments(through index: LogIndex) {
        assertAlways(index <= recordedSnapshotIndex, "the log is released only up to a recorded snapshot")
        let kept = segments.firstIndex { $0.name.firstIndex >= index } ?? segments.count
        let releasedCount = max(0, kept - 1)
        if releasedCount > 0 { reached(.walSegmentsReleased) }
        for segment in segments[..<releasedCount] { segment.file.close() }
        segments.removeFirst(releasedCount)
    }

    /// Removes the oldest segments until at most `maxCount` are left. Stops at the first segment that is still needed
    /// or that another process has locked. 0 keeps all segments.
    ///
    /// Each removal is synced before the next one, so that a crash leaves no gap.
    package func purge(keeping maxCount: Int) throws(WALError) {
        guard maxCount > 0, let oldestHeld = segments.first?.name else { return }
        try orStop { () throws(WALError) in
            let names = try WALReader.segmentNames(disk: disk, directory: directory)
            for name in names.dropLast(maxCount) where name.sequence < oldestHeld.sequence {
                guard try remove(name) else { return }
            }
        }
    }

    /// Removes a segment. Returns false if another process has locked it.
    private func remove(_ name: SegmentName) throws(WALError) -> Bool {
        let path = "\(directory)/\(name)"
        do throws(DiskError) {
            let file = try disk.open(path, .readWrite)
            defer { file.close() }
            try file.lock(.openFileDescription)
            try disk.remove(path)
            try disk.syncDirectory(directory)
            return true
        } catch {
            if error.kind == .locked { return false }
            throw .disk(error)
        }
    }
}
