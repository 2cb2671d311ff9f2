internal import Primitives

/// An absolute name in the format of DNS messages: labels with length prefixes, and a zero (RFC 1035, section 3.1).
package struct DomainName: Equatable, Sendable {
    static let maxByteCount = 255
    private static let maxLabelByteCount = 63

    let bytes: Bytes

    /// Returns nil if a label is empty, or if it or the name is too long. A final dot is optional.
    init?(_ text: String) {
        let labels = Self.labels(of: text)
        guard labels.allSatisfy({ (1...Self.maxLabelByteCount).contains($0.count) }) else { return nil }
        bytes = labels.flatMap { [UInt8($0.count)] + $0 } + [0]
        guard bytes.count <= Self.maxByteCount else { return nil }
    }

    /// Creates the name of the PTR records of an address with 4 or 16 bytes (RFC 1035, 3.5; RFC 3596, 2.5).
    init?(reverseOf address: Bytes) {
        let labels = address.reversed().map {
            address.count == 4 ? "\($0)" : "\(String($0 & 15, radix: 16)).\(String($0 >> 4, radix: 16))"
        }
        self.init(labels.joined(separator: ".") + (address.count == 4 ? ".in-addr.arpa" : ".ip6.arpa"))
    }

    /// Returns whether a text is a host name (RFC 1123, 2.1), with underscores as in Go 1.26 (`net/dnsclient.go`).
    package static func isHostName(_ text: String) -> Bool {
        let (hyphen, digits) = (UInt8(ascii: "-"), UInt8(ascii: "0")...UInt8(ascii: "9"))
        func isPermitted(_ byte: UInt8) -> Bool {
            digits.contains(byte) || byte == hyphen || byte == UInt8(ascii: "_")
                || (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(lowercased(byte))
        }
        let labels = labels(of: text)
        return DomainName(text) != nil && !labels.joined().allSatisfy(digits.contains)
            && labels.allSatisfy { $0.first != hyphen && $0.last != hyphen && $0.allSatisfy(isPermitted) }
    }

    /// Returns whether bytes are this name, regardless of their case. No length prefix is a letter.
    func matches(_ other: ArraySlice<UInt8>) -> Bool {
        bytes.elementsEqual(other) { Self.lowercased($0) == Self.lowercased($1) }
    }

    private static func lowercased(_ byte: UInt8) -> UInt8 {
        (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte) ? byte | 0x20 : byte
    }

    private static func labels(of text: String) -> [ArraySlice<UInt8>] {
        let (bytes, dot) = (Bytes(text: text), UInt8(ascii: "."))
        return bytes.dropLast(bytes.last == dot ? 1 : 0).split(separator: dot, omittingEmptySubsequences: false)
    }
}
