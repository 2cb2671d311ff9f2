/// Go's integer types and number formats: `10`, `0x0A`, `0b1010`, `012`, `1_000`.
package enum GoInteger: String, Equatable, Sendable {
    case int
    case int64
    case uint
    case uint32
    case uint64

    package var isSigned: Bool { self == .int || self == .int64 }

    /// Parses a number in the range of this type.
    package func value(of text: String) throws(ConfigurationError) -> Int128 {
        let hasSign = isSigned && (text.first == "-" || text.first == "+")
        let magnitude = Int128(try Self.magnitude(text.dropFirst(hasSign ? 1 : 0)))
        let value = text.first == "-" ? -magnitude : magnitude
        guard isSigned ? Int64(exactly: value) != nil : self != .uint32 || value <= UInt32.max else { throw .range }
        return value
    }

    private static func magnitude(_ text: Substring) throws(ConfigurationError) -> UInt64 {
        let lower = text.lowercased()
        let (radix, body): (UInt64, Substring) =
            if lower.hasPrefix("0x") {
                (16, lower.dropFirst(2))
            } else if lower.hasPrefix("0b") {
                (2, lower.dropFirst(2))
            } else if lower.hasPrefix("0o") {
                (8, lower.dropFirst(2))
            } else if lower.hasPrefix("0"), lower.count > 1 {
                (8, lower.dropFirst(1))
            } else {
                (10, lower[...])
            }
        // Underscores are allowed between digits and after a prefix.
        let mayBeginWithUnderscore = body.count < lower.count
        guard !body.isEmpty, body.last != "_", mayBeginWithUnderscore || body.first != "_", !body.contains("__") else {
            throw .syntax
        }
        var value: UInt64 = 0
        var overflows = false
        for character in body where character != "_" {
            guard let digit = character.hexDigitValue, character.isASCII, UInt64(digit) < radix else { throw .syntax }
            let (product, first) = value.multipliedReportingOverflow(by: radix)
            let (sum, second) = product.addingReportingOverflow(UInt64(digit))
            overflows = overflows || first || second
            value = sum
        }
        if overflows { throw .range }
        return value
    }
}

extension ConfigurationError {
    package static let syntax = ConfigurationError("parse error")
    package static let range = ConfigurationError("value out of range")
}
