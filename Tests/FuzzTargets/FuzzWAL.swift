internal import Environment
internal import EtcdMessages
internal import Primitives
internal import RaftStorage
internal import SimulatedPlatform

private let directory = "/wal"
private let segment = "\(directory)/0000000000000000-0000000000000000.wal"

/// Reads the input as a log segment, repairs it, and appends to it.
///
/// If the first byte is 0, the rest is the file. Otherwise, the rest is a list of records, to which valid checksums are
/// added, because the fuzzer would not find them.
func fuzzWAL(_ data: Bytes) {
    guard data.count > 0 else { return }
    let input = Bytes(data[1...])
    let disk = SimulatedDisk()
    disk.place(data[0] == 0 ? input : framed(input), at: segment)
    _ = try? WALReader.validSnapshots(disk: disk, directory: directory)
    let contents = try? WALReader.read(disk: disk, directory: directory)
    appendAndReread(disk, contents)
}

/// A readable log must also be readable for appending, if necessary after a repair. Appended entries must be readable.
private func appendAndReread(_ disk: SimulatedDisk, _ contents: WALContents?) {
    do throws(WALError) {
        let again = try WALReader.readToAppend(disk: disk, directory: directory)
        if let contents { assertAlways(again.entries == contents.entries, "both reads return the same entries") }
        let last = again.lastIndex.rawValue
        let settings = WALSettings()
        guard last < UInt64.max - 1 else { return }
        let writer = try WALWriter.open(continuing: again, disk: disk, settings: settings)
        var entry = RaftEntry()
        entry.index = last + 1
        entry.term = max(1, again.hardState.term, again.entries.last?.term ?? 0)
        try writer.append(state: nil, entries: [entry])
        try writer.sync()
        writer.close()
        let end = try WALReader.read(disk: disk, directory: directory)
        assertAlways(end.entries.last?.index == entry.index, "the appended entry is readable")
    } catch {
        // All errors are valid results.
    }
}

/// Returns a segment with the records in the input. Each record has one byte for its type, one for its length, and its
/// data.
private func framed(_ input: Bytes) -> Bytes {
    var result: Bytes = []
    var crc = CRC32C()
    var rest = input[...]
    append(type: 4, data: nil, crc, to: &result)
    while let type = rest.popFirst(), let length = rest.popFirst() {
        let data = Bytes(rest.prefix(Int(length)))
        rest = rest.dropFirst(Int(length))
        crc.update(data)
        append(type: Int64(type & 7), data: data, crc, to: &result)
    }
    return result
}

private func append(type: Int64, data: Bytes?, _ crc: CRC32C, to result: inout Bytes) {
    var record = WALRecord()
    record.type = type
    record.crc = crc.value
    record.data = data
    let bytes = record.encoded()
    let padding = (8 - bytes.count % 8) % 8
    // The highest byte of the length contains the number of padding bytes (etcd v3.6 `server/storage/wal/encoder.go`).
    let length = UInt64(bytes.count) | (padding == 0 ? 0 : UInt64(0x80 | padding) << 56)
    result += Bytes(bigEndian: length).reversed() + bytes + Bytes(repeating: 0, count: padding)
}
