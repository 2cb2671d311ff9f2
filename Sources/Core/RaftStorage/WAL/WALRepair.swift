package import Environment
internal import Primitives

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
