package import Primitives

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
