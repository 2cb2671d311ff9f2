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
    ///   that an interrupted write cannot cause; `snapshotMissing` if the leader's snapshot has replaced the entries.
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
        if let failure = orderError(in: names) ?? failure { return (contents, failure) }
        guard contents.snapshots.contains(where: { $0.index == start.index && $0.term == start.term }),
            !contents.completedSnapshots.contains(where: { $0.index == start.index && $0.term != start.term })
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

    /// Returns the committed snapshots that the log has recorded, by index. Other snapshot files must not be used.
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
        let used = try withoutBlankStart(contiguousEnd(of: names), disk: disk, directory: directory)
        let (contents, failure) = try readSegments(
            used, disk: disk, directory: directory, from: WALSnapshot(), access: .readOnly, retention: .none)
        // etcd also starts from the record of an interrupted installation, and can then remove the earlier segments.
        let firstIndex = used.map(\.firstIndex.rawValue).min() ?? 0
        let canStart = contents.completedSnapshots.contains { $0.index >= firstIndex }
        let records = canStart ? contents.completedSnapshots : contents.snapshots
        let committed = records.filter { $0.index <= contents.hardState.commit }.sorted { $0.index < $1.index }
        return (committed, orderError(in: names) ?? failure)
    }

    /// Returns the segments after the last gap. A purge that was interrupted by a crash may leave segments before it,
    /// which are not read.
    static func contiguousEnd(of names: [SegmentName]) -> ArraySlice<SegmentName> {
        guard let last = names.last else { return [] }
        var first = names.count - 1
        while first > 0, last.sequence - names[first - 1].sequence == UInt64(names.count - first) { first -= 1 }
        return names[first...]
    }

    /// Omits the oldest segments if they are empty or begin with zeros, as etcd does. Operators truncate old segments
    /// to free space. The last segment is always kept.
    private static func withoutBlankStart(
        _ names: ArraySlice<SegmentName>, disk: any Disk, directory: String
    ) throws(WALError) -> ArraySlice<SegmentName> {
        var rest = names
        while rest.count > 1, let name = rest.first {
            let file = try open(name, disk: disk, directory: directory, access: .readOnly).file
            defer { file.close() }
            let head = try onDisk { () throws(DiskError) in try file.read(at: 0, count: FrameLength.byteCount) }
            guard head.allSatisfy({ $0 == 0 }) else { break }
            rest.removeFirst()
        }
        return rest
    }

    /// Returns an error if a segment before the last gap may contain the newest entries, for example because a copy of
    /// an old segment has a later sequence number.
    private static func orderError(in names: [SegmentName]) -> WALError? {
        let used = contiguousEnd(of: names)
        guard let first = used.first,
            let hidden = names[..<used.startIndex].last(where: { $0.firstIndex >= first.firstIndex })
        else { return nil }
        return .outOfOrder(segment: first.description, hidden: hidden.description)
    }

    /// Returns the segments in a directory by sequence number and ignores other files.
    static func segmentNames(disk: any Disk, directory: String) throws(WALError) -> [SegmentName] {
        try onDisk { () throws(DiskError) in try disk.list(directory) }.compactMap { SegmentName($0) }
            .sorted { ($0.sequence, $0.firstIndex) < ($1.sequence, $1.firstIndex) }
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
            if reader.skipEntries(through: collector.lastSkippableIndex) { collector.addUnneededEntry() }
            let offset = reader.offset
            switch try reader.next() {
            case .end: return false
            case .torn: return true
            case .record(let record):
                do throws(RecordError) {
                    try collector.add(record)
                } catch {
                    switch error {
                    case .invalid(let problem): throw .corrupt(segment: reader.name, offset: offset, problem: problem)
                    case .replacesEntries(let index): throw .snapshotMissing(index: index)
                    }
                }
            }
        }
    }
}

extension WALReader {
    /// Verifies the records of all segments without changing them. After an error, continues with the next segment.
    ///
    /// - Returns: The first error of each segment. `notContiguous` and `blank` report old segments that are not
    ///   verified.
    package static func problems(disk: any Disk, directory: String) throws(WALError) -> [WALError] {
        let names = try segmentNames(disk: disk, directory: directory)
        let contiguous = contiguousEnd(of: names)
        var problems: [WALError] = []
        if let first = contiguous.first, contiguous.count < names.count {
            problems.append(.notContiguous(before: first.description))
        }
        let used = try withoutBlankStart(contiguous, disk: disk, directory: directory)
        problems += contiguous.dropLast(used.count).map { .blank(segment: $0.description) }
        var previous: VerifiedSegment?
        for name in used {
            var segment = try verify(name, disk, directory, isLast: name == used.last, continuing: previous?.crc)
            if let last = previous, last.crc != nil, segment.end == 0 {
                // If the segment is valid by itself, its checksum record proves that the previous one lacks records.
                let alone = try verify(name, disk, directory, isLast: name == used.last, continuing: nil)
                if alone.end > 0 {
                    let problem =
                        "the records from here on are missing or outdated: the next segment does not continue them"
                    problems.append(.corrupt(segment: last.name.description, offset: last.end, problem: problem))
                    segment = alone
                }
            }
            if let failure = segment.failure { problems.append(failure) }
            previous = segment
        }
        return problems
    }

    private struct VerifiedSegment {
        let name: SegmentName
        /// Position after the last valid record, in bytes.
        let end: Int
        /// The checksum at the end; nil after an error.
        let crc: CRC32C?
        let failure: WALError?
    }

    private static func verify(
        _ name: SegmentName, _ disk: any Disk, _ directory: String, isLast: Bool, continuing crc: CRC32C?
    ) throws(WALError) -> VerifiedSegment {
        let segment = try open(name, disk: disk, directory: directory, access: .readOnly)
        defer { segment.file.close() }
        var reader = try SegmentReader(name: name.description, file: segment.file, isLast: isLast, continuing: crc)
        var collector = RecordCollector(start: WALSnapshot(), retention: .none)
        do throws(WALError) {
            _ = try read(&reader, into: &collector)
            return VerifiedSegment(name: name, end: reader.offset, crc: reader.crc, failure: nil)
        } catch {
            return VerifiedSegment(name: name, end: reader.offset, crc: nil, failure: error)
        }
    }

    /// Returns the name of a file that seems to be a renamed segment after the last one, such as `NAME.wal.bak`; nil if
    /// there is none.
    package static func renamedSegment(after last: SegmentName, disk: any Disk, directory: String) throws(WALError)
        -> String?
    {
        try onDisk { () throws(DiskError) in try disk.list(directory) }.sorted().first { name in
            let stem = name.prefix { $0 != "." }
            return SegmentName("\(stem).wal").map { $0.sequence > last.sequence } ?? false
        }
    }

    /// Returns the IDs of the member and the cluster from the newest segment that contains them; nil if there is none.
    package static func metadata(disk: any Disk, directory: String) throws(WALError) -> WALMetadata? {
        for name in try segmentNames(disk: disk, directory: directory).reversed() {
            let segment = try open(name, disk: disk, directory: directory, access: .readOnly)
            defer { segment.file.close() }
            guard
                var reader = try? SegmentReader(
                    name: name.description, file: segment.file, isLast: true, continuing: nil),
                (try? reader.next()) != nil, case .record(let record)? = try? reader.next(),
                let metadata = try? WALMetadata(decoding: record.data ?? [])
            else { continue }
            return metadata
        }
        return nil
    }
}

/// Removes the data of an interrupted write from the end of a log (etcd v3.6 `server/storage/wal/repair.go`).
package enum WALRepair {
    private static let chunkByteCount = 1 << 20

    /// Copies the last segment to `<name>.broken` and truncates it after its last complete record. Does nothing if the
    /// last write is complete.
    ///
    /// The removed data was never synced, so no client or member received a response that depends on it.
    ///
    /// - Returns: the removed data; nil if the last write is complete.
    @discardableResult
    package static func repair(disk: any Disk, directory: String) throws(WALError) -> WALTruncation? {
        guard let name = try WALReader.segmentNames(disk: disk, directory: directory).last else {
            throw .notFound(directory: directory, index: 0)
        }
        let path = "\(directory)/\(name)"
        let file = try onDisk { () throws(DiskError) in
            let file = try disk.open(path, .readWrite)
            try file.lock(.openFileDescription)
            return file
        }
        defer { file.close() }
        var reader = try SegmentReader(name: name.description, file: file, isLast: true, continuing: nil)
        while true {
            switch try reader.next() {
            case .record: continue
            case .end: return nil
            case .torn:
                reached(.walTornTailRemoved)
                let offset = reader.offset
                let end = try onDisk { () throws(DiskError) in
                    let end = try copy(file, to: "\(path).broken", disk: disk)
                    try disk.syncDirectory(directory)
                    try file.truncate(byteCount: offset)
                    try file.sync()
                    return end
                }
                return WALTruncation(segment: name.description, offset: offset, byteCount: max(0, end - offset))
            }
        }
    }

    /// Copies a segment. Returns the position after its last nonzero byte.
    private static func copy(_ file: any DiskFile, to path: String, disk: any Disk) throws(DiskError) -> Int {
        let copy = try disk.open(path, .create)
        defer { copy.close() }
        try copy.truncate(byteCount: 0)
        var offset = 0
        var end = 0
        while true {
            let chunk = try file.read(at: offset, count: chunkByteCount)
            if chunk.isEmpty { break }
            try copy.write(chunk, at: offset)
            if let last = chunk.lastIndex(where: { $0 != 0 }) { end = offset + last + 1 }
            offset += chunk.count
        }
        try copy.sync()
        return end
    }
}
