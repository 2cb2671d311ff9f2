internal import COpenSSL
internal import Primitives

/// A curve that Go supports in certificates.
///
/// `@unchecked Sendable`: the group is never changed or freed.
@safe
final class EllipticCurve: @unchecked Sendable {
    private static let all = [
        EllipticCurve(.p224, name: "P-224"), EllipticCurve(.p256, name: "P-256"),
        EllipticCurve(.p384, name: "P-384"), EllipticCurve(.p521, name: "P-521"),
    ]

    let identifier: ObjectID
    /// The name in FIPS 186, which OpenSSL knows.
    let name: String
    private let group: OpaquePointer

    private init(_ identifier: ObjectID, name: String) {
        self.identifier = identifier
        self.name = name
        guard let group = unsafe EC_GROUP_new_by_curve_name(EC_curve_nist2nid(name)) else {
            unreachable("OpenSSL does not provide the curve \(name)")
        }
        unsafe self.group = group
    }

    /// Returns the curve with an identifier; nil if Go does not support it.
    static func named(_ identifier: ObjectID) -> EllipticCurve? { all.first { $0.identifier == identifier } }

    /// Returns true if the bytes are an uncompressed point on the curve (SEC 1, 2.3.3).
    func hasPoint(_ bytes: ByteSlice) -> Bool {
        guard bytes.first == 4, let point = unsafe EC_POINT_new(group) else { return false }
        defer { unsafe EC_POINT_free(point) }
        return discardingOpenSSLErrors {
            unsafe bytes.withUnsafeBufferPointer {
                unsafe EC_POINT_oct2point(group, point, $0.baseAddress, $0.count, nil)
            }
        } == 1
    }
}
