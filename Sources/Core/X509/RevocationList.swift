package import Primitives

/// The serial numbers in a certificate revocation list (RFC 5280, 5.1).
///
/// etcd ignores the issuer, the signature and the dates (etcd v3.6 `client/pkg/transport/listener_tls.go`, `checkCRL`).
package struct RevocationList: Equatable, Sendable {
    private static let label = "X509 CRL"

    /// Absolute values without leading zeros.
    private var serials: Set<Fingerprint> = []

    /// Creates an empty list.
    package init() {}

    /// Parses a list of version 1 or 2 in DER, or the lists of several authorities in PEM; nil if a list is malformed.
    package init?(file: Bytes) {
        let isDER = file.first == DERTag.sequence.rawValue
        let lists = isDER ? [file] : PEM.blocks(in: file).filter { $0.label == Self.label }.map(\.contents)
        // `PEM` skips damaged blocks, whose revocations would be lost.
        let isComplete =
            isDER || lists.count == PEM.markedBlockCount(in: file, label: Self.label) && !PEM.isTruncated(file)
        guard !lists.isEmpty, isComplete else { return nil }
        for list in lists {
            guard let entries = Self.entries(of: list) else { return nil }
            serials.formUnion(entries)
        }
    }

    func contains(serial: Fingerprint) -> Bool { serials.contains(serial) }

    private static func entries(of list: Bytes) -> [Fingerprint]? {
        var reader = DERReader(list[...])
        guard var outer = reader.nested(), var fields = outer.nested(), !fields.isAt(.integer) || fields.integer() == 1,
            let algorithm = fields.contents(.sequence), outer.contents(.sequence) == algorithm, outer.bits() != nil,
            DistinguishedName(&fields) != nil, CalendarTime.read(&fields) != nil
        else { return nil }
        if fields.isAt(.utcTime) || fields.isAt(.generalizedTime) {
            guard CalendarTime.read(&fields) != nil else { return nil }
        }
        guard let entries = fields.isAt(.sequence) ? fields.list(.sequence, Self.entry) : [],
            fields.skipOptional(.constructed(0))
        else { return nil }
        return entries
    }

    private static func entry(_ reader: inout DERReader) -> Fingerprint? {
        guard var fields = reader.nested(), var serial = fields.integerBytes(), CalendarTime.read(&fields) != nil,
            fields.skipOptional(.sequence)
        else { return nil }
        if serial.isNegativeInteger, let lowest = serial.lastIndex(where: { $0 != 0 }) {
            // Negation in two's complement: the carry ends at the lowest byte that is not zero.
            serial = serial[..<lowest].map { ~$0 } + [0 &- serial[lowest]] + serial[(lowest + 1)...]
        }
        return Fingerprint(serial.drop { $0 == 0 })
    }
}
