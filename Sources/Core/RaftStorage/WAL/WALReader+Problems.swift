package import Environment
package import EtcdMessages
internal import Primitives

extension WALReader {
    /// Verifies the records of all segments without changing them. After an error, continues with the next segment.
    ///
    /// - Returns: The first error of each segment. `notContiguous` reports old segments before a gap, which are not
    ///   verified.
    package static func problems(disk: any Disk, directory: String) throws(WALError) -> [WALError] {
        let names = try segmentNames(disk: disk, directory: directory)
        let used = contiguousEnd(of: names)
        var problems: [WALError] = []
        if let first = used.first, used.count < names.count {
            problems.append(.notContiguous(before: first.description))
        }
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
