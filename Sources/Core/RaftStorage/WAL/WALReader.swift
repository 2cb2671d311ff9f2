package import Environment
package import EtcdMessages
internal import Primitives

/// Reads a log, which is a directory of segments (etcd v3.6 `server/storage/wal/wal.go`).
package enum WALReader {
    /// Returns true if a directory contains a log.
    package static func exists(disk: any Disk, directory: String) throws(WALError) -> Bool {
        try onDisk { () throws(DiskError) in
            guard try disk.exists(directory) else { return false }
            return try disk.list(directory).contains { SegmentName($0) != nil }
        }
    }

    /// Reads the log after a snapshot.
    ///
    /// - Parameters:
    ///   - snapshot: must be recorded in the log; nil reads the log from its first entry.
    ///   - access: with `append`, the segments stay locked as long as the contents, or a writer created from them,
    ///     exist.
    /// - Throws: `torn` if `access` is `append` and the last write is incomplete, see `WALRepair`; `corrupt` for faults
    ///   that an interrupted write cannot cause.
    package static func read(
        disk: any Disk, directory: String, from snapshot: WALSnapshot? = nil, access: WALAccess = .readOnly
    ) throws(WALError) -> WALContents {
        let (contents, failure) = try readReadable(
            disk: disk, directory: directory, from: snapshot, access: access, retention: .complete)
        if let failure { throw failure }
        return contents
    }

    /// Reads the log after a snapshot up to its first error, and returns this error.
    ///
    /// - Throws: If no segment can contain the entries after the snapshot, or a file cannot be opened.
    package static func readReadable(
        disk: any Disk, directory: String, from snapshot: WALSnapshot?, access: WALAccess = .readOnly,
        retention: EntryRetention
    ) throws(WALError) -> (contents: WALContents, failure: WALError?) {
        let start = snapshot ?? WALSnapshot()
        let names = try segmentNames(disk: disk, directory: directory)
        // The first indexes of segments are not always ascending, because a new leader may have replaced the end of the
        // log.
        guard let first = names.lastIndex(where: { $0.firstIndex.rawValue <= start.index }), start.index < UInt64.max
        else { throw .notFound(directory: directory, index: start.index) }
        try checkContiguous(names[first...])
        let (contents, failure) = try readSegments(
            names[first...], disk: disk, directory: directory, from: start, access: access, retention: retention)
        if let failure { return (contents, failure) }
        guard contents.snapshots.contains(where: { $0.index == start.index && $0.term == start.term }),
            !contents.snapshots.contains(where: { $0.index == start.index && $0.term != start.term })
        else { return (contents, .snapshotNotFound(index: start.index, term: start.term)) }
        return (contents, nil)
    }

    /// Reads a log with `WALAccess.append`. Removes the data of an interrupted write first.
    package static func readToAppend(
        disk: any Disk, directory: String, from snapshot: WALSnapshot? = nil
    ) throws(WALError) -> WALContents {
        do throws(WALError) {
            return try read(disk: disk, directory: directory, from: snapshot, access: .append)
        } catch .torn(_, _) {
            let truncation = try WALRepair.repair(disk: disk, directory: directory)
            var contents = try read(disk: disk, directory: directory, from: snapshot, access: .append)
            contents.truncation = truncation
            return contents
        }
    }

    /// Returns the committed snapshots that the log has recorded, in order. Other snapshot files must not be used.
    package static func validSnapshots(disk: any Disk, directory: String) throws(WALError) -> [WALSnapshot] {
        let (snapshots, failure) = try readableSnapshots(disk: disk, directory: directory)
        if let failure { throw failure }
        return snapshots
    }

    /// Reads the whole log up to its first error. Returns the committed snapshots that it has recorded until there, and
    /// the error.
    package static func readableSnapshots(
        disk: any Disk, directory: String
    ) throws(WALError) -> (snapshots: [WALSnapshot], failure: WALError?) {
        let names = try segmentNames(disk: disk, directory: directory)
        guard !names.isEmpty else { throw .notFound(directory: directory, index: 0) }
        let (contents, failure) = try readSegments(
            contiguousEnd(of: names), disk: disk, directory: directory, from: WALSnapshot(), access: .readOnly,
            retention: .none)
        return (contents.snapshots.filter { $0.index <= contents.hardState.commit }, failure)
    }

    /// Returns the segments after the last gap. A purge that was interrupted by a crash may leave segments before it,
    /// which are not read.
    static func contiguousEnd(of names: [SegmentName]) -> ArraySlice<SegmentName> {
        guard let last = names.last else { return [] }
        var first = names.count - 1
        while first > 0, last.sequence - names[first - 1].sequence == UInt64(names.count - first) { first -= 1 }
        return names[first...]
    }

    /// Returns the segments in a directory by sequence number and ignores other files.
    static func segmentNames(disk: any Disk, directory: String) throws(WALError) -> [SegmentName] {
        try onDisk { () throws(DiskError) in try disk.list(directory) }.compactMap { SegmentName($0) }
    }

    private static func checkContiguous(_ names: ArraySlice<SegmentName>) throws(WALError) {
        for (previous, next) in zip(names, names.dropFirst()) {
            guard previous.sequence < next.sequence, next.sequence - previous.sequence == 1 else {
                throw .notContiguous(before: next.description)
            }
        }
    }

    private static func readSegments(
        _ names: ArraySlice<SegmentName>, disk: any Disk, directory: String, from start: WALSnapshot,
        access: WALAccess, retention: EntryRetention
    ) throws(WALError) -> (contents: WALContents, failure: WALError?) {
        var segments: [OpenSegment] = []
        for name in names {
            segments.append(try open(name, disk: disk, directory: directory, access: access))
        }
        guard let last = segments.last else { throw .notFound(directory: directory, index: start.index) }
        var collector = RecordCollector(start: start, retention: retention)
        var crc: CRC32C?
        var offset = 0
        var isTorn = false
        var failure: WALError?
        for segment in segments where failure == nil {
            var reader = try SegmentReader(
                name: segment.name.description, file: segment.file, isLast: segment.name == last.name, continuing: crc)
            do throws(WALError) {
                isTorn = try read(&reader, into: &collector)
            } catch {
                failure = error
            }
            crc = reader.crc
            offset = reader.offset
        }
        if isTorn && access == .append { throw .torn(segment: last.name.description, offset: offset) }
        let end = WALEnd(
            segment: last.name, offset: offset, isTorn: isTorn, crc: crc?.value ?? 0, directory: directory,
            segments: segments, access: access)
        return (collector.contents(end: end), failure)
    }

    static func open(
        _ name: SegmentName, disk: any Disk, directory: String, access: WALAccess
    ) throws(WALError) -> OpenSegment {
        let file = try onDisk { () throws(DiskError) in
            let file = try disk.open("\(directory)/\(name)", access == .append ? .readWrite : .readOnly)
            if access == .append { try file.lock(.openFileDescription) }
            return file
        }
        return OpenSegment(name: name, file: file)
    }

    /// Reads one segment to its end. Returns true if it ends with an interrupted write.
    static func read(
        _ reader: inout SegmentReader, into collector: inout RecordCollector
    ) throws(WALError) -> Bool {
        while true {
            if reader.skipEntries(through: collector.lastUnneededIndex) { collector.addUnneededEntry() }
            let offset = reader.offset
            switch try reader.next() {
            case .end: return false
            case .torn: return true
            case .record(let record):
                do throws(RecordError) {
                    try collector.add(record)
                } catch {
                    throw .corrupt(segment: reader.name, offset: offset, problem: error.problem)
                }
            }
        }
    }
}
