internal import HTTPMessages

/// Parsers and formatters that are compatible with Go's standard library.
package enum GoText {
    /// Parses a boolean like `strconv.ParseBool`.
    package static func boolean(_ text: String) -> Bool? {
        switch text {
        case "1", "t", "T", "true", "TRUE", "True": true
        case "0", "f", "F", "false", "FALSE", "False": false
        default: nil
        }
    }

    /// Returns a text in double quotes. Equivalent to `%q` for printable text.
    package static func quoted(_ text: String) -> String {
        "\"" + text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"") + "\""
    }

    /// Returns a list of quoted texts. Equivalent to `%q` for printable texts.
    package static func quoted(_ texts: [String]) -> String {
        "[" + texts.map { quoted($0) }.joined(separator: " ") + "]"
    }

    /// Splits a text at each comma, even if Swift regards that as a part of an adjacent character.
    package static func split(_ text: String) -> [String] {
        text.unicodeScalars.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }

    private static let units: [(name: String, nanoseconds: UInt64)] = [
        ("ns", 1), ("us", 1000), ("µs", 1000), ("μs", 1000), ("ms", 1_000_000), ("s", 1_000_000_000),
        ("m", 60_000_000_000), ("h", 3_600_000_000_000),
    ]

    /// Parses a duration like `time.ParseDuration`: an optional sign, and numbers with units.
    package static func nanoseconds(_ text: String) -> Int64? {
        let isNegative = text.first == "-"
        var rest = isNegative || text.first == "+" ? text.dropFirst() : text[...]
        if rest == "0" { return 0 }
        if rest.isEmpty { return nil }
        var total: UInt64 = 0
        while !rest.isEmpty {
            let number = rest.prefix { $0.isASCII && $0.isNumber || $0 == "." }
            rest.removeFirst(number.count)
            let unitName = rest.prefix { !($0.isASCII && $0.isNumber) && $0 != "." }
            rest.removeFirst(unitName.count)
            guard let unit = units.first(where: { $0.name == unitName }),
                let part = nanoseconds(number, of: unit.nanoseconds)
            else { return nil }
            let (sum, overflows) = total.addingReportingOverflow(part)
            if overflows { return nil }
            total = sum
        }
        return Int64(exactly: isNegative ? -Int128(total) : Int128(total))
    }

    /// Converts a decimal number of units to nanoseconds.
    private static func nanoseconds(_ number: Substring, of unit: UInt64) -> UInt64? {
        let parts = number.split(separator: ".", maxSplits: 1, omittingEmptySubsequences: false)
        let fraction = parts.count == 2 ? parts[1] : ""
        guard !(parts[0].isEmpty && fraction.isEmpty), let whole = parts[0].isEmpty ? 0 : UInt64(parts[0]) else {
            return nil
        }
        let (product, overflows) = whole.multipliedReportingOverflow(by: unit)
        guard !overflows else { return nil }
        if fraction.isEmpty { return product }
        guard let share = Double("0." + fraction) else { return nil }
        let (sum, tooLarge) = product.addingReportingOverflow(UInt64(share * Double(unit)))
        return tooLarge ? nil : sum
    }

    /// Formats a duration like Go's `time.Duration`, such as `1m30s`, `300ms`, `1.5s`, `0s`.
    package static func duration(_ nanoseconds: Int64) -> String {
        let magnitude = nanoseconds.magnitude
        let sign = nanoseconds < 0 ? "-" : ""
        switch magnitude {
        case 0: return "0s"
        case ..<1000: return "\(sign)\(magnitude)ns"
        case ..<1_000_000: return sign + decimal(magnitude, unit: 1000) + "µs"
        case ..<1_000_000_000: return sign + decimal(magnitude, unit: 1_000_000) + "ms"
        default: break
        }
        let (minutes, rest) = magnitude.quotientAndRemainder(dividingBy: 60_000_000_000)
        let (hours, minute) = minutes.quotientAndRemainder(dividingBy: 60)
        let seconds = decimal(rest, unit: 1_000_000_000) + "s"
        if hours > 0 { return "\(sign)\(hours)h\(minute)m\(seconds)" }
        return minutes > 0 ? "\(sign)\(minutes)m\(seconds)" : sign + seconds
    }

    private static let sizeUnits = ["B", "kB", "MB", "GB", "TB", "PB", "EB"]

    /// Formats a number of bytes like etcd's log, which uses `humanize.Bytes` (github.com/dustin/go-humanize): `7 B`,
    /// `1.5 MB`, `234 MB`.
    package static func size(_ byteCount: Int) -> String {
        let count = max(0, byteCount)
        if count < 10 { return "\(count) B" }
        var (unit, power) = (0, 1)
        while count / power >= 1000 { (unit, power) = (unit + 1, power * 1000) }
        let value = (Double(count) / Double(power) * 10 + 0.5).rounded(.down) / 10
        if value < 10 { return "\(value) \(sizeUnits[unit])" }
        return "\(Int(value.rounded(.toNearestOrEven))) \(sizeUnits[unit])"
    }

    /// Formats a number of units without trailing zeros.
    private static func decimal(_ value: UInt64, unit: UInt64) -> String {
        let (whole, rest) = value.quotientAndRemainder(dividingBy: unit)
        guard rest > 0 else { return "\(whole)" }
        let width = String(unit).count - 1
        let digits = String(rest)
        var fraction = String(repeating: "0", count: width - digits.count) + digits
        while fraction.last == "0" { fraction.removeLast() }
        return "\(whole).\(fraction)"
    }

    /// Returns a time in UTC with microseconds, such as `2026-11-23T09:32:28.668042Z` (etcd v3.6
    /// `client/pkg/logutil/zap.go`).
    ///
    /// - Parameter unixNanoseconds: Nanoseconds since 1970.
    package static func timestamp(_ unixNanoseconds: Int64) -> String {
        let microseconds = unixNanoseconds / 1000
        let date = CivilDate(unixSeconds: microseconds / 1_000_000)
        let day = [CivilDate.padded(date.year, 4), CivilDate.padded(date.month, 2), CivilDate.padded(date.day, 2)]
        return "\(day.joined(separator: "-"))T\(date.clock).\(CivilDate.padded(microseconds % 1_000_000, 6))Z"
    }
}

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
