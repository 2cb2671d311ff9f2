package import Environment
package import Primitives

/// A file saved by `etcdctl snapshot save`: a copy of the backend file, followed by its SHA-256 digest (etcd v3.6
/// `client/v3/snapshot/v3_snapshot.go`). A file copied from a data directory has no digest.
package struct SavedSnapshot {
    private let file: any DiskFile
    /// Length of the backend file in bytes, without the digest.
    package let databaseByteCount: Int
    /// The stored digest; nil if the file has none.
    package let digest: Bytes?

    /// Number of bytes read at once, so that the size of the file does not matter.
    private static let chunkByteCount = 1 << 20

    package init(_ file: any DiskFile) throws(DiskError) {
        self.file = file
        let byteCount = try file.byteCount()
        // Pages are multiples of 512 bytes, so the remainder reveals the digest (`hasChecksum` of etcdutl).
        guard byteCount % 512 == SHA256.byteCount else {
            databaseByteCount = byteCount
            digest = nil
            return
        }
        databaseByteCount = byteCount - SHA256.byteCount
        digest = try file.read(at: databaseByteCount, count: SHA256.byteCount)
    }

    /// Copies the backend file and syncs the copy.
    package func copyDatabase(to target: any DiskFile) throws(DiskError) {
        try Self.read(file, byteCount: databaseByteCount) { (chunk, offset) throws(DiskError) in
            try target.write(chunk, at: offset)
        }
        try target.sync()
    }

    /// Compares the digest of the backend file with the stored one, if there is one.
    package func checkDatabase() throws(OfflineError) { try check(copy: file) }

    /// Compares the digest of a copy of the backend file with the stored one, if there is one.
    package func check(copy: any DiskFile) throws(OfflineError) {
        guard let digest else { return }
        var running = SHA256.Running()
        try reporting { () throws(DiskError) in
            try Self.read(copy, byteCount: databaseByteCount) { chunk, _ in running.update(chunk) }
        }
        let actual = running.finish()
        if actual != digest {
            throw OfflineError("expected sha256 \(Self.text(digest)), got \(Self.text(actual))")
        }
    }

    /// Calls `visit` with consecutive chunks of a file and their offsets.
    private static func read(
        _ file: any DiskFile, byteCount: Int, _ visit: (Bytes, Int) throws(DiskError) -> Void
    ) throws(DiskError) {
        var offset = 0
        while offset < byteCount {
            let chunk = try file.read(at: offset, count: min(chunkByteCount, byteCount - offset))
            // The file has become shorter.
            guard !chunk.isEmpty else { throw DiskError(.inputOutput, operation: "read", path: file.path) }
            try visit(chunk, offset)
            offset += chunk.count
        }
    }

    /// Formats bytes like Go: `[1 2 3]`.
    private static func text(_ bytes: Bytes) -> String {
        "[" + bytes.map { String($0) }.joined(separator: " ") + "]"
    }
}

/// The reason why an offline command failed, with etcdutl's text if it has one.
package struct OfflineError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) {
        self.description = description
    }
}

/// Runs an operation and converts its error.
func reporting<Result, Failure: Error & CustomStringConvertible>(
    _ body: () throws(Failure) -> Result
) throws(OfflineError) -> Result {
    do throws(Failure) {
        return try body()
    } catch {
        throw OfflineError(error.description)
    }
}
