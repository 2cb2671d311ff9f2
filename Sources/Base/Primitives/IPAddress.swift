/// An IPv4 or IPv6 address. As in Go, an IPv4-mapped address equals its IPv4 address.
package struct IPAddress: Hashable, Sendable, CustomStringConvertible {
    private static let mappedPrefix = Bytes(repeating: 0, count: 10) + [0xFF, 0xFF]
    private static let (dot, colon) = (UInt8(ascii: "."), UInt8(ascii: ":"))

    /// 4 or 16 bytes.
    package let bytes: ArraySlice<UInt8>

    package init?(bytes: ArraySlice<UInt8>) {
        guard bytes.count == 4 || bytes.count == 16 else { return nil }
        self.bytes = bytes.starts(with: Self.mappedPrefix) ? bytes.suffix(4) : bytes
    }

    /// Parses an address without brackets and zone, like Go's `net.ParseIP`.
    package init?(_ text: String) {
        self.init(text: ArraySlice<UInt8>(text.utf8))
    }

    package init?(text: ArraySlice<UInt8>) {
        guard let bytes = text.contains(Self.colon) ? Self.version6(text) : Self.version4(text) else { return nil }
        self.init(bytes: bytes[...])
    }

    /// The canonical text (RFC 5952).
    package var description: String {
        if bytes.count == 4 { return bytes.map { String($0) }.joined(separator: ".") }
        let groups = stride(from: bytes.startIndex, to: bytes.endIndex, by: 2).map {
            String(UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 + 1]), radix: 16)
        }
        var zeros = groups[..<0]
        for start in groups.indices {
            let run = groups[start...].prefix { $0 == "0" }
            if run.count > zeros.count { zeros = run }
        }
        guard zeros.count > 1 else { return groups.joined(separator: ":") }
        return groups[..<zeros.startIndex].joined(separator: ":") + "::"
            + groups[zeros.endIndex...].joined(separator: ":")
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) }

    private static func version4(_ text: ArraySlice<UInt8>) -> Bytes? {
        let fields = text.split(separator: dot, omittingEmptySubsequences: false)
        // Other parsers regard a leading zero as the prefix of an octal number.
        let bytes = fields.filter { $0.allSatisfy(isDigit) && ($0.count == 1 || $0.first != UInt8(ascii: "0")) }
            .compactMap { UInt8(String(decoding: $0, as: UTF8.self)) }
        return fields.count == 4 && bytes.count == 4 ? bytes : nil
    }

    private static func version6(_ text: ArraySlice<UInt8>) -> Bytes? {
        guard let gap = text.indices.dropLast().first(where: { text[$0] == colon && text[$0 + 1] == colon }) else {
            return groups(text, isLast: true).flatMap { $0.count == 16 ? $0 : nil }
        }
        guard let head = groups(text[..<gap], isLast: false), let tail = groups(text[(gap + 2)...], isLast: true),
            head.count + tail.count < 16
        else { return nil }
        return head + Bytes(repeating: 0, count: 16 - head.count - tail.count) + tail
    }

    /// Parses hexadecimal groups. The last group of an address can be an IPv4 address.
    private static func groups(_ text: ArraySlice<UInt8>, isLast: Bool) -> Bytes? {
        if text.isEmpty { return [] }
        var bytes: Bytes = []
        for group in text.split(separator: colon, omittingEmptySubsequences: false) {
            if isLast, group.endIndex == text.endIndex, let address = version4(group) { return bytes + address }
            guard group.count <= 4, group.allSatisfy({ $0.hexDigitValue != nil }),
                let value = UInt16(String(decoding: group, as: UTF8.self), radix: 16)
            else { return nil }
            bytes += [UInt8(value >> 8), UInt8(value & 0xFF)]
        }
        return bytes
    }
}
