internal import Environment
internal import EtcdMessages
internal import Primitives
internal import RaftStorage
internal import SimulatedPlatform

/// Reads the input as a `.snap` file, and decodes the members that it contains.
///
/// The first byte selects the input's format. 0: the complete file. 1: the contents, to which a valid checksum is
/// added. Otherwise: the JSON with the members.
func fuzzSnap(_ data: Bytes) {
    guard data.count > 0 else { return }
    let input = Bytes(data[1...])
    switch data[0] {
    case 0: load(input)
    case 1:
        var file = SnapshotFile()
        file.crc = CRC32C.checksum(input)
        file.data = input
        load(file.encoded())
    default: membership(input)
    }
}

private func load(_ file: Bytes) {
    let disk = SimulatedDisk()
    disk.place(file, at: "/snap/0000000000000001-0000000000000001.snap")
    let directory = SnapshotDirectory(disk: disk, path: "/snap")
    var record = WALSnapshot()
    record.index = 1
    record.term = 1
    _ = try? directory.loadNewest(matching: [record])
    for name in (try? directory.snapshotNames()) ?? [] {
        guard let snapshot = try? directory.load(name) else { continue }
        if let data = snapshot.data { membership(data) }
    }
}

private func membership(_ json: Bytes) {
    do throws(SnapshotError) {
        let members = try V2StoreMembership(decoding: json)
        _ = try V2StoreMembership(decoding: members.encoded())
    } catch {
        // All errors are valid results.
    }
}
