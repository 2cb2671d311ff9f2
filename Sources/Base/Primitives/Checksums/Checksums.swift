internal import CChecksums
internal import COpenSSL

/// An incremental CRC-32C (Castagnoli). As in etcd's files, a checksum can be continued from a previous value.
package struct CRC32C: Equatable, Sendable {
    /// The checksum of all bytes so far; 0 if there were none.
    package private(set) var value: UInt32

    /// Creates a checksum that continues from `value`.
    package init(continuing value: UInt32 = 0) {
        self.value = value
    }

    package mutating func update(_ bytes: UnsafeRawBufferPointer) {
        value = unsafe martlet_crc32c(value, bytes.baseAddress, bytes.count)
    }

    package mutating func update(_ bytes: Bytes) {
        unsafe bytes.withUnsafeBytes { unsafe update($0) }
    }

    /// Returns the checksum of a byte string.
    package static func checksum(_ bytes: Bytes) -> UInt32 {
        var crc = CRC32C()
        crc.update(bytes)
        return crc.value
    }
}

/// The 64-bit FNV-1a hash, used as checksum in bbolt's meta pages.
package enum FNV1a {
    private static let offsetBasis: UInt64 = 14_695_981_039_346_656_037
    private static let prime: UInt64 = 1_099_511_628_211

    package static func hash64(_ bytes: UnsafeRawBufferPointer) -> UInt64 {
        var hash = offsetBasis
        for index in 0..<bytes.count {
            hash = unsafe (hash ^ UInt64(bytes[index])) &* prime
        }
        return hash
    }
}

/// SHA-1 (FIPS 180-4). etcd derives the IDs of members and clusters from it. Not used for security.
package enum SHA1 {
    package static let byteCount = 20

    /// Returns the digest: 20 bytes.
    package static func digest(_ bytes: Bytes) -> Bytes {
        unsafe oneShotDigest(EVP_sha1(), byteCount: byteCount, bytes)
    }
}

/// SHA-256 (FIPS 180-4), used for the checksum at the end of a snapshot.
package enum SHA256 {
    package static let byteCount = 32

    /// Returns the digest: 32 bytes.
    package static func digest(_ bytes: Bytes) -> Bytes {
        unsafe oneShotDigest(EVP_sha256(), byteCount: byteCount, bytes)
    }

    /// An incremental digest.
    @safe package struct Running: ~Copyable {
        private let context: OpaquePointer

        package init() {
            guard let context = unsafe EVP_MD_CTX_new(), unsafe EVP_DigestInit_ex(context, EVP_sha256(), nil) == 1
            else { unreachable("OpenSSL supports SHA-256") }
            unsafe self.context = context
        }

        package mutating func update(_ bytes: UnsafeRawBufferPointer) {
            let updated = unsafe EVP_DigestUpdate(context, bytes.baseAddress, bytes.count)
            assertAlways(updated == 1, "updating a digest succeeds")
        }

        package mutating func update(_ bytes: Bytes) {
            unsafe bytes.withUnsafeBytes { unsafe update($0) }
        }

        /// Returns the digest of all bytes: 32 bytes.
        package consuming func finish() -> Bytes {
            unsafe Bytes(unsafeUninitializedCapacity: SHA256.byteCount) { buffer, count in
                let finished = unsafe EVP_DigestFinal_ex(context, buffer.baseAddress, nil)
                assertAlways(finished == 1, "finishing a digest succeeds")
                count = SHA256.byteCount
            }
        }

        deinit {
            unsafe EVP_MD_CTX_free(context)
        }
    }
}

private func oneShotDigest(_ algorithm: OpaquePointer?, byteCount: Int, _ bytes: Bytes) -> Bytes {
    unsafe Bytes(unsafeUninitializedCapacity: byteCount) { buffer, count in
        let done = unsafe bytes.withUnsafeBytes { source in
            unsafe EVP_Digest(source.baseAddress, source.count, buffer.baseAddress, nil, algorithm, nil)
        }
        assertAlways(done == 1, "OpenSSL supports the digest")
        count = byteCount
    }
}
