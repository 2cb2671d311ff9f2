internal import Environment
internal import Primitives
internal import SimulatedPlatform
internal import Store

private let path = "/db"
private let settings = BoltSettings(
    pageSizeByteCount: 1024, reservedByteCount: 1 << 24, keepsChecksums: false, growthByteCount: 1024)

/// A valid file with small buckets, a bucket larger than a page, an inline bucket, and free pages.
private let validFile: Bytes = {
    let disk = SimulatedDisk()
    do throws(BoltError) {
        let file = try BoltFile.open(disk: disk, path: path, settings: settings)
        for round in 0..<3 {
            let changes = (0..<60).map { index in
                BoltChange(
                    key: Bytes(bigEndian: UInt64(index)),
                    value: index % 7 == round ? nil : Bytes(repeating: 7, count: index * 3))
            }
            var committer = file.beginCommit([
                BoltBucketChanges(bucket: Bytes(text: "key"), changes: changes),
                BoltBucketChanges(bucket: Bytes(text: "meta"), changes: [BoltChange(key: [1], value: [UInt8(round)])]),
            ])
            file.finish(try committer.run())
        }
        file.close()
    } catch {
        unreachable("a new file: \(error)")
    }
    return disk.contents(of: path) ?? []
}()

/// Opens the input as a backend file, verifies and reads it, and commits changes.
///
/// If the first byte is 0, the rest is the file. Otherwise, the rest modifies a valid file in steps of four bytes: two
/// for the offset, one for the number of bytes, and one for their new value. The checksums of the meta pages are then
/// corrected, because the fuzzer would not find them.
func fuzzBolt(_ data: Bytes) {
    guard data.count > 0 else { return }
    let input = Bytes(data[1...])
    let disk = SimulatedDisk()
    disk.place(data[0] == 0 ? input : changed(input), at: path)
    do throws(BoltError) {
        let file = try BoltFile.open(disk: disk, path: path, settings: settings)
        defer { file.close() }
        try use(file)
    } catch {
        // All errors are valid results.
    }
}

private func use(_ file: BoltFile) throws(BoltError) {
    try file.check()
    let view = file.pin()
    var byteCount = 0
    for name in try view.bucketNames() {
        try view.scan(bucket: name, from: [], to: nil) { key, value in
            byteCount += key.byteCount + value.byteCount
            return true
        }
        _ = try view.get(bucket: name, key: [1])
    }
    file.release(view)
    var committer = file.beginCommit([
        BoltBucketChanges(
            bucket: Bytes(text: "key"), changes: [BoltChange(key: [1], value: Bytes(repeating: 1, count: 700))])
    ])
    file.finish(try committer.run())
    try file.check()
}

private func changed(_ changes: Bytes) -> Bytes {
    var file = validFile
    var rest = changes[...]
    while rest.count >= 4 {
        let change = Bytes(rest.prefix(4))
        rest = rest.dropFirst(4)
        let start = Int(change[0]) << 8 | Int(change[1])
        for offset in start..<start + Int(change[2] & 15) + 1 where offset < file.count { file[offset] = change[3] }
    }
    for meta in [16, 1024 + 16] where file.count >= meta + 64 {
        let checksum = file.withUnsafeBytes { FNV1a.hash64(UnsafeRawBufferPointer(rebasing: $0[meta..<meta + 56])) }
        file.replaceSubrange(meta + 56..<meta + 64, with: Bytes(bigEndian: checksum).reversed())
    }
    return file
}
