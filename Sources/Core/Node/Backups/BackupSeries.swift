package import Environment
package import EtcdMessages
package import Primitives

/// A snapshot and the entries that were applied after it, without gaps.
///
/// ```
/// backup directory ── 00000007-1798175262     number of the series, Unix time of its snapshot
///                       00000000.db           a snapshot, as `etcdctl snapshot save` writes it
///                       00000000.json         `BackupManifest`
///                       00000001.entries      for each entry: length u64 (big-endian), `ArchivedEntry`
///                       00000001.json ...
/// ```
package struct BackupSeries {
    /// The name of a series' directory.
    struct Name {
        let number: Int
        let unixSeconds: Int64

        var text: String { "\(number.padded)-\(unixSeconds)" }
    }

    static let chunkByteCount = 1 << 20

    private let disk: any Disk
    package let name: String
    package let path: String
    /// The files up to the first problem. Empty if the snapshot was not completed.
    package private(set) var manifests: [BackupManifest] = []
    /// The reason why further files cannot be used; nil if there are none.
    package private(set) var problem: BackupError?

    /// Returns the series in a directory, oldest first.
    static func names(in directory: String, _ disk: any Disk) throws(DiskError) -> [Name] {
        try disk.list(directory).compactMap { text in
            let parts = text.split(separator: "-").compactMap { UInt32($0) }
            guard parts.count == 2, case let name = Name(number: Int(parts[0]), unixSeconds: Int64(parts[1])) else {
                return nil
            }
            return name.text == text ? name : nil
        }
    }

    /// Reads the manifests of all series that have any, oldest first.
    package static func all(in directory: String, _ disk: any Disk) throws(DiskError) -> [BackupSeries] {
        try names(in: directory, disk).map { BackupSeries($0, in: directory, disk) }.filter {
            !$0.manifests.isEmpty || $0.problem != nil
        }
    }

    init(_ name: Name, in directory: String, _ disk: any Disk) {
        self.disk = disk
        self.name = name.text
        path = "\(directory)/\(name.text)"
        do {
            for file in try disk.list(path) where file.hasSuffix(".json") {
                guard
                    let manifest = BackupManifest(try disk.open("\(path)/\(file)", .readOnly).read(at: 0, count: 4096))
                else {
                    throw BackupError("\(path)/\(file) is damaged")
                }
                guard manifest.number == manifests.count, manifest.previousDigest == manifests.last?.digest ?? "" else {
                    throw BackupError("the manifest before \(path)/\(file) is missing")
                }
                manifests.append(manifest)
            }
        } catch {
            problem = BackupError("\(error)")
        }
    }

    /// Compares a file with its manifest.
    ///
    /// - Parameter take: Receives the contents in chunks.
    package func verify(_ manifest: BackupManifest, take: (Bytes) -> Void = { _ in }) throws {
        let file = try disk.open("\(path)/\(manifest.fileName)", .readOnly)
        var digest = SHA256.Running()
        for offset in stride(from: 0, to: try file.byteCount(), by: Self.chunkByteCount) {
            let chunk = try file.read(at: offset, count: Self.chunkByteCount)
            digest.update(chunk)
            take(chunk)
        }
        guard digest.finish().hexadecimal == manifest.digest else {
            throw BackupError("\(file.path) does not match its checksum")
        }
    }

    /// Verifies and decodes a file with entries.
    package func entries(of manifest: BackupManifest) throws -> [ArchivedEntry] {
        var rest: ArraySlice<UInt8> = []
        try verify(manifest) { rest += $0 }
        var entries: [ArchivedEntry] = []
        while !rest.isEmpty {
            guard let length = UInt64(bigEndianBytes: Bytes(rest.prefix(8))), length <= rest.count - 8 else {
                throw BackupError("\(path)/\(manifest.fileName) is malformed")
            }
            entries.append(try ArchivedEntry(decoding: Bytes(rest.dropFirst(8).prefix(Int(length)))))
            rest = rest.dropFirst(8 + Int(length))
        }
        return entries
    }
}

extension ArchivedEntry {
    package var index: UInt64 { entry?.index ?? 0 }
    var digest: String { (entry?.encoded() ?? []).digestText }
}

/// Describes a file of a backup. A file is complete once its manifest exists, as JSON with the same number.
package struct BackupManifest: Equatable, Sendable {
    /// Position in the series. Number 0 is a snapshot, and all others contain entries.
    package var number = 0
    package var clusterID: ClusterID
    /// Index of the last entry whose effects the file contains, and the revision after it.
    package var index: UInt64
    package var revision: Int64
    /// A time at which the member had this state.
    package var unixNanoseconds: Int64
    package var byteCount = 0
    /// SHA-256 in hexadecimal of the file, of the previous file, and of the last entry. A snapshot has only the first.
    var digest = ""
    var previousDigest = ""
    var entryDigest = ""

    private static let format: Int64 = 1

    package init(clusterID: ClusterID, index: UInt64, revision: Int64, unixNanoseconds: Int64) {
        self.clusterID = clusterID
        self.index = index
        self.revision = revision
        self.unixNanoseconds = unixNanoseconds
    }

    /// Both names sort in the order in which the files are written.
    package var fileName: String { number.padded + (number == 0 ? ".db" : ".entries") }
    var name: String { number.padded + ".json" }

    /// The manifest ends with the digest of its other fields, because they decide which backup is restored.
    var encoded: Bytes {
        let fields = [
            JSONMember("format", .number(Self.format)), JSONMember("number", .number(number)),
            JSONMember("cluster_id", .number(clusterID.rawValue)), JSONMember("index", .number(index)),
            JSONMember("revision", .number(revision)), JSONMember("unix_nanoseconds", .number(unixNanoseconds)),
            JSONMember("bytes", .number(byteCount)), JSONMember("sha256", .string(text: digest)),
            JSONMember("previous_sha256", .string(text: previousDigest)),
            JSONMember("entry_sha256", .string(text: entryDigest)),
        ]
        let own = JSONValue.object(fields).encoded().digestText
        return JSONValue.object(fields + [JSONMember("manifest_sha256", .string(text: own))]).encoded()
    }

    /// Returns nil if the manifest is damaged or has another format.
    init?(_ bytes: Bytes) {
        guard let json = try? JSONValue.parse(bytes) else { return nil }
        func number(_ name: String) -> Int64 { json[field: name]?.int64Value ?? 0 }
        func text(_ name: String) -> String { json[field: name]?.stringValue?.text ?? "" }
        self.init(
            clusterID: ClusterID(json[field: "cluster_id"]?.uint64Value ?? 0), index: UInt64(clamping: number("index")),
            revision: number("revision"), unixNanoseconds: number("unix_nanoseconds"))
        (self.number, byteCount) = (Int(number("number")), Int(number("bytes")))
        (digest, previousDigest, entryDigest) = (text("sha256"), text("previous_sha256"), text("entry_sha256"))
        guard encoded == bytes else { return nil }
    }
}

/// The reason why a backup cannot be written or read.
package struct BackupError: Error, CustomStringConvertible {
    package let description: String

    package init(_ description: String) {
        self.description = description
    }
}

extension Int {
    var padded: String { String(repeating: "0", count: Swift.max(0, 8 - description.count)) + description }
}

extension Bytes {
    var hexadecimal: String { map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined() }
    var digestText: String { SHA256.digest(self).hexadecimal }
}
