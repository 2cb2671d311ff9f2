internal import CPlatform
package import Environment
internal import Glibc
package import Primitives

/// Reads small files.
package enum TextFile {
    /// Returns the contents of a file or pipe. Invalid UTF-8 is replaced with replacement characters.
    package static func read(_ path: String) throws(DiskError) -> String { try readBytes(path).text }

    /// Returns the contents of a file or pipe.
    ///
    /// - Parameter maxByteCount: A longer file causes `EFBIG`. Configuration files are smaller than the default.
    package static func readBytes(_ path: String, maxByteCount: Int = 16 << 20) throws(DiskError) -> Bytes {
        let descriptor = unsafe martlet_open(path, O_RDONLY, 0)
        if descriptor == -1 { throw DiskError.last("open", path) }
        defer { close(descriptor) }
        var bytes = Bytes()
        var chunk = Bytes(repeating: 0, count: 64 << 10)
        while true {
            let count = unsafe chunk.withUnsafeMutableBytes { buffer in
                retryingInterrupts { unsafe Glibc.read(descriptor, buffer.baseAddress, buffer.count) }
            }
            if count == -1 { throw DiskError.last("read", path) }
            if count == 0 { return bytes }
            bytes += chunk[..<count]
            if bytes.count > maxByteCount { throw DiskError(errno: EFBIG, operation: "read", path: path) }
        }
    }
}
