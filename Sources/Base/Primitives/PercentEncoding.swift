/// Percent encoding in URLs (RFC 3986, section 2.1).
package enum PercentEncoding {
    /// Decodes percent escapes. Returns nil if one is malformed. Invalid UTF-8 is replaced by replacement characters.
    package static func decode(_ text: ArraySlice<UInt8>, plusIsSpace: Bool = false) -> String? {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.count)
        var rest = text
        while let byte = rest.popFirst() {
            switch byte {
            case UInt8(ascii: "%"):
                guard let high = rest.popFirst()?.hexDigitValue, let low = rest.popFirst()?.hexDigitValue else {
                    return nil
                }
                bytes.append(high << 4 | low)
            case UInt8(ascii: "+") where plusIsSpace:
                bytes.append(UInt8(ascii: " "))
            default:
                bytes.append(byte)
            }
        }
        return bytes.text
    }

    /// Returns a key as printable ASCII. Different keys have different texts.
    package static func printable(_ bytes: Bytes) -> String {
        encode(bytes) { (0x20...0x7E).contains($0) && $0 != UInt8(ascii: "%") }
    }

    /// Encodes the path of a URL like Go's `net/url`.
    package static func encode(path: Bytes) -> String {
        encode(path) { byte in
            switch Unicode.Scalar(byte) {
            case "a"..."z", "A"..."Z", "0"..."9", "-", "_", ".", "~", "$", "&", "+", ",", "/", ":", ";", "=", "@": true
            default: false
            }
        }
    }

    private static let digits = Bytes(text: "0123456789ABCDEF")

    private static func encode(_ bytes: Bytes, keeping isKept: (UInt8) -> Bool) -> String {
        var encoded: Bytes = []
        for byte in bytes {
            if isKept(byte) {
                encoded.append(byte)
            } else {
                encoded.append(UInt8(ascii: "%"))
                encoded.append(digits[Int(byte >> 4)])
                encoded.append(digits[Int(byte & 15)])
            }
        }
        return String(decoding: encoded, as: UTF8.self)
    }
}
