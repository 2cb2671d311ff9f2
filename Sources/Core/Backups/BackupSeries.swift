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
