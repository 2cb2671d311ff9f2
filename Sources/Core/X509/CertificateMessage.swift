internal import COpenSSL
package import Primitives

/// The TLS message `Certificate` (RFC 5246, 7.4.2; RFC 8446, 4.4.2), and its limits. OpenSSL parses it before it calls
/// the policy.
///
/// OpenSSL 3.0 needs 0.1 ms even for a certificate of 70 bytes. From version 3.2, it keeps 330 bytes for each key
/// algorithm forever.
package enum CertificateMessage {
    /// Maximum number of certificates. No more ordinary ones fit into OpenSSL's limit of 100 KiB.
    static let maxCount = 256

    /// Returns the certificates in a message's body, or the reason why OpenSSL must not parse it.
    package static func chain(in body: Bytes, isTLS13: Bool) -> Result<[Bytes], CertificateRejection> {
        guard let chain = certificates(in: body, isTLS13: isTLS13) else {
            return .failure(malformed("list of certificates"))
        }
        guard chain.count <= maxCount else { return .failure(.tooManyCertificates) }
        for certificate in chain {
            guard let algorithm = keyAlgorithm(of: certificate) else { return .failure(malformed("certificate")) }
            guard isKnownToOpenSSL(algorithm) else { return .failure(.unsupportedKey) }
        }
        return .success(chain.map(Bytes.init))
    }

    private static func malformed(_ part: String) -> CertificateRejection {
        .malformed(MalformedCertificate("malformed \(part)"))
    }

    private static func certificates(in body: Bytes, isTLS13: Bool) -> [ByteSlice]? {
        var rest = body[...]
        guard !isTLS13 || vector(&rest, lengthByteCount: 1) != nil, var list = vector(&rest, lengthByteCount: 3) else {
            return nil
        }
        var chain: [ByteSlice] = []
        while !list.isEmpty {
            guard let certificate = vector(&list, lengthByteCount: 3),
                !isTLS13 || vector(&list, lengthByteCount: 2) != nil
            else { return nil }
            chain.append(certificate)
        }
        return chain
    }

    /// Reads bytes with a preceding length (RFC 8446, 3.4).
    private static func vector(_ rest: inout ByteSlice, lengthByteCount: Int) -> ByteSlice? {
        let count = rest.prefix(lengthByteCount).reduce(0) { $0 << 8 | Int($1) }
        guard lengthByteCount + count <= rest.count else { return nil }
        defer { rest = rest.dropFirst(lengthByteCount + count) }
        return rest.dropFirst(lengthByteCount).prefix(count)
    }

    private static func keyAlgorithm(of certificate: ByteSlice) -> ObjectID? {
        var reader = DERReader(certificate)
        // The version is followed by the serial number, the signature's algorithm, the issuer, the validity and the
        // subject.
        guard var outer = reader.nested(), var fields = outer.nested(), fields.skipOptional(.constructed(0)),
            (0..<5).allSatisfy({ _ in fields.any() != nil }), var key = fields.nested()
        else { return nil }
        return AlgorithmIdentifier(&key)?.type
    }

    private static func isKnownToOpenSSL(_ identifier: ObjectID) -> Bool {
        var bytes = Bytes(identifier.bytes)
        let object = unsafe ASN1_OBJECT_create(NID_undef, &bytes, Int32(clamping: bytes.count), nil, nil)
        defer { unsafe ASN1_OBJECT_free(object) }
        return unsafe OBJ_obj2nid(object) != NID_undef
    }
}
