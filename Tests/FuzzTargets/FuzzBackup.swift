import EtcdMessages
import MVCC
import Node
import OfflineTools
import Primitives
import SimulatedPlatform
import Store

private let series = "/backups/00000001-7"

/// The database of a member with keys, a lease and users, and its position in the log.
private let valid: (database: Bytes, index: UInt64, term: UInt64, revision: Int64) = {
    let cluster = FuzzCluster(memberCount: 1, Traffic(byteCount: 0))
    cluster.addKeys()
    cluster.enableAuthentication()
    cluster.advance(seconds: 1)
    let node = cluster.members[0].node
    guard let snapshot = try? node.store.openSnapshot(),
        let database = try? snapshot.read(offset: 0, count: snapshot.byteCount)
    else { unreachable("the store is readable") }
    node.store.release(snapshot)
    return (database, node.store.appliedIndex.rawValue, node.store.appliedTerm.rawValue, node.mvcc.currentRevision)
}()

/// The offsets in the database that are in use or precede such an offset. Most of the file consists of zeros.
private let usedOffsets = valid.database.indices.filter { valid.database[$0...].prefix(4).contains { $0 != 0 } }

/// Restores a series with a changed snapshot, generated entries and changed manifests, and starts a member from it.
///
/// Most inputs have valid digests, as anybody with access to the backups can create them. All errors are valid results.
func fuzzBackup(_ choices: Choices, _ traffic: Traffic) {
    let isChanged = !choices.isEmpty
    let target: BackupRestore.Target =
        switch choices.below(8) {
        case 6: .revision(Int64(bitPattern: choices.number()))
        case 7: .time(unixNanoseconds: Int64(bitPattern: choices.number()))
        default: .latest
        }
    var database = valid.database
    while choices.oneIn(2) { database[choices.pick(usedOffsets)] = choices.byte() }
    var files = [("00000000.db", database + SHA256.digest(database))]
    var index = valid.index
    repeat {
        var entries = Bytes()
        repeat {
            index += 1
            let entry = choices.damaged(archivedEntry(index: index, choices).encoded())
            entries += Bytes(bigEndian: UInt64(entry.count)) + entry
        } while !choices.isEmpty && !choices.oneIn(8)
        files.append(("0000000\(files.count).entries", choices.damaged(entries)))
    } while files.count < 4 && choices.oneIn(2)
    let disk = SimulatedDisk()
    for (number, (name, contents)) in files.enumerated() {
        let manifest = manifest(number, contents, previous: number == 0 ? nil : files[number - 1].1, choices)
        disk.place(choices.oneIn(32) ? choices.damaged(contents) : contents, at: "\(series)/\(name)")
        disk.place(choices.oneIn(8) ? choices.damaged(manifest) : manifest, at: "\(series)/0000000\(number).json")
        if number > 0 { traffic.byteCount += contents.count }
    }
    do {
        _ = try BackupRestore(directory: "/backups", to: target, on: disk).drill(in: "/drill")
    } catch {
        assertAlways(isChanged, "the valid backup is restored: \(error)")
    }
}

private func archivedEntry(index: UInt64, _ choices: Choices) -> ArchivedEntry {
    let generator = MessageGenerator(choices: choices)
    var (archived, entry) = (ArchivedEntry(), RaftEntry())
    (entry.index, entry.term) = (index, choices.oneIn(16) ? choices.number() : valid.term)
    if choices.oneIn(8) {
        entry.type = .confChange
        entry.data = generator.message(ConfChange.schema)
    } else if !choices.isEmpty {
        var (request, header) = (InternalRaftRequest(), RequestHeader())
        (header.username, header.authRevision) = (Bytes(text: choices.pick(["root", "root", "a"])), 1000)
        request.header = header
        entry.data = request.encoded() + generator.encoded(choices.pick(InternalRaftRequest.schema.fields))
    }
    archived.entry = entry
    // Revision 0 turns off the comparison with the effects on the original member.
    if choices.oneIn(8) { archived.revision = Int64(bitPattern: choices.number()) }
    if choices.oneIn(4) { archived.unixNanoseconds = Int64(bitPattern: choices.number()) }
    return archived
}

/// Returns a manifest in the format of `BackupManifest`.
private func manifest(_ number: Int, _ contents: Bytes, previous: Bytes?, _ choices: Choices) -> Bytes {
    func digest(_ bytes: Bytes?) -> JSONValue {
        .string(text: (bytes.map(SHA256.digest) ?? []).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined())
    }
    let numbers: [(String, Int64)] = [
        ("format", 1), ("number", Int64(number)), ("cluster_id", 1), ("index", Int64(valid.index)),
        ("revision", valid.revision), ("unix_nanoseconds", 0), ("bytes", Int64(contents.count)),
    ]
    var fields = numbers.map { JSONMember($0, .number($1)) }
    if choices.oneIn(4) { fields[choices.below(fields.count)].value = .number(Int64(bitPattern: choices.number())) }
    fields += [("sha256", contents), ("previous_sha256", previous), ("entry_sha256", nil)].map {
        JSONMember($0, digest($1))
    }
    return JSONValue.object(fields + [JSONMember("manifest_sha256", digest(JSONValue.object(fields).encoded()))])
        .encoded()
}
