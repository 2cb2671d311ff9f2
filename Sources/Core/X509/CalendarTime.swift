/// Conversions between dates in the Gregorian calendar and seconds since 1970.
enum CalendarTime {
    private static let secondsPerDay: Int64 = 86_400

    /// Reads a UTCTime or a GeneralizedTime. Beyond RFC 5280, Go 1.26 accepts an offset from UTC, and a UTCTime without
    /// seconds (`cryptobyte/asn1.go`).
    static func read(_ reader: inout DERReader) -> Int64? {
        guard let (tag, text, _) = reader.any() else { return nil }
        let digits = text.prefix(while: \.isDigit)
        guard var fields = pairs(digits), let offset = offsetSeconds(text.dropFirst(digits.count)) else { return nil }
        if tag == .utcTime, let year = fields.first {
            fields.insert(year < 50 ? 20 : 19, at: 0)
            if fields.count == 6 { fields.append(0) }
        }
        guard tag == .utcTime || tag == .generalizedTime, fields.count == 7 else { return nil }
        let (year, month, day) = (fields[0] * 100 + fields[1], fields[2], fields[3])
        guard (1...12).contains(month), day >= 1, day <= days(year, month + 1) - days(year, month),
            fields[4] < 24, fields[5] < 60, fields[6] < 60
        else { return nil }
        return (days(year, month) + day - 1) * secondsPerDay + fields[4] * 3600 + fields[5] * 60 + fields[6] - offset
    }

    /// Returns a time in the format of RFC 3339. The time is clamped to the years 0 to 9999.
    static func text(_ unixSeconds: Int64) -> String {
        let time = min(max(unixSeconds, days(0, 1) * secondsPerDay), days(10_000, 1) * secondsPerDay - 1)
        // The estimate is never too early.
        var (year, month) = ((time / secondsPerDay - days(0, 1)) / 365, Int64(12))
        while days(year, 1) * secondsPerDay > time { year -= 1 }
        while days(year, month) * secondsPerDay > time { month -= 1 }
        let seconds = time - days(year, month) * secondsPerDay
        let fields = [
            year / 100, year % 100, month, seconds / secondsPerDay + 1, seconds / 3600 % 24, seconds / 60 % 60,
            seconds % 60,
        ]
        return zip(fields, ["", "-", "-", "T", ":", ":", "Z"]).map { "\($0 / 10)\($0 % 10)\($1)" }.joined()
    }

    /// Returns the days from 1970 to the start of a month. Month 13 is January of the next year.
    private static func days(_ year: Int64, _ month: Int64) -> Int64 {
        // Years start in March, so that the leap day is their last day. 400 additional years avoid negative numbers.
        let years = year + 400 - (month < 3 ? 1 : 0)
        let months = (month + 9) % 12
        let leapDays = years / 4 - years / 100 + years / 400
        return years * 365 + leapDays + (153 * months + 2) / 5 - 865_565
    }

    /// Returns the values of pairs of decimal digits.
    private static func pairs(_ digits: ByteSlice) -> [Int64]? {
        guard digits.count.isMultiple(of: 2), digits.allSatisfy(\.isDigit) else { return nil }
        return stride(from: digits.startIndex, to: digits.endIndex, by: 2).map {
            Int64(digits[$0] & 15) * 10 + Int64(digits[$0 + 1] & 15)
        }
    }

    private static func offsetSeconds(_ zone: ByteSlice) -> Int64? {
        if zone == [UInt8(ascii: "Z")] { return 0 }
        guard let fields = pairs(zone.dropFirst()), fields.count == 2, fields != [0, 0], fields[0] <= 24, fields[1] < 60
        else { return nil }
        let seconds = fields[0] * 3600 + fields[1] * 60
        return zone.first == UInt8(ascii: "+") ? seconds : zone.first == UInt8(ascii: "-") ? -seconds : nil
    }
}
