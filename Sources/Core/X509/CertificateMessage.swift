package import Primitives

/// The body of the TLS message `Certificate` (RFC 5246, 7.4.2; RFC 8446, 4.4.2), before OpenSSL decodes it.
///
/// OpenSSL decodes all keys before it calls the policy. For a compressed point on a curve with chosen parameters, that takes 0.4 s, and
/// one message can contain 265 such keys. The policy rejects these certificates as malformed, so OpenSSL does not need their keys.
package enum CertificateMessage {
    /// Returns the rejection if the message or one of its certificates is malformed; nil if OpenSSL may decode the message.
    package static func rejection(of body: Bytes, isTLS13: Bool) -> CertificateRejection? {
        do throws(MalformedCertificate) {
            var rest = body[...]
            if isTLS13 { _ = try vector(&rest, lengthByteCount: 1) }
            var list = try vector(&rest, lengthByteCount: 3)
            while !list.isEmpty {
                _ = try Certificate(der: Bytes(try vector(&list, lengthByteCount: 3)))
                if isTLS13 { _ = try vector(&list, lengthByteCount: 2) }
            }
            return nil
        } catch {
            return .malformed(error)
        }
    }

    /// Returns a message of the same length in which all keys on elliptic curves have an unknown algorithm.
    package static func hidingCurves(in body: Bytes) -> Bytes {
        var result = body
        // An identifier has only one encoding, also in BER.
        for identifier in [ObjectID.ellipticCurve, .sm2] {
            for range in body.ranges(of: identifier.bytes) { result[range.upperBound - 1] = 0x7F }
        }
        return result
    }

    /// Reads bytes with a preceding length (RFC 8446, 3.4).
    private static func vector(_ rest: inout ByteSlice, lengthByteCount: Int) throws(MalformedCertificate) -> ByteSlice
    {
        let count = rest.prefix(lengthByteCount).reduce(0) { $0 << 8 | Int($1) }
        guard lengthByteCount + count <= rest.count else {
            throw MalformedCertificate("truncated list of certificates")
        }
        defer { rest = rest.dropFirst(lengthByteCount + count) }
        return rest.dropFirst(lengthByteCount).prefix(count)
    }
}
