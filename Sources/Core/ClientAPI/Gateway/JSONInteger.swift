/// Integers in JSON. Like protobuf's decoder, accepts a fraction or an exponent if the value is whole: `1.0`, `15e2`.
enum JSONInteger {
    /// Parses a valid JSON number. Returns nil if it is not an integer of the type.
    static func parse<Integer: FixedWidthInteger>(_ text: String, as type: Integer.Type) -> Integer? {
        if let value = Integer(text) { return value }
        // Bytes instead of characters, because a number can have megabytes.
        let (minus, zero) = (UInt8(ascii: "-"), UInt8(ascii: "0"))
        let bytes = Array(text.utf8)
        let parts = bytes.split { $0 == UInt8(ascii: "e") || $0 == UInt8(ascii: "E") }
        guard let mantissa = parts.first,
            let exponent = parts.count > 1 ? Int(String(decoding: parts[1], as: UTF8.self)) : 0
        else { return nil }
        let sides = mantissa.drop { $0 == minus }.split(separator: UInt8(ascii: "."))
        let fraction = sides.count > 1 ? sides[1] : []
        let digits = ((sides.first ?? []) + fraction).drop { $0 == zero }
        guard let last = digits.lastIndex(where: { $0 != zero }) else { return 0 }
        // The value consists of the digits up to `last`, followed by zeros. No integer type has 40 digits.
        let (zeroCount, overflows) = exponent.addingReportingOverflow(digits.endIndex - 1 - last - fraction.count)
        guard !overflows, (0..<40).contains(zeroCount), digits[...last].count < 40 else { return nil }
        let whole = mantissa.prefix { $0 == minus } + digits[...last] + repeatElement(zero, count: zeroCount)
        return Integer(String(decoding: whole, as: UTF8.self))
    }
}
