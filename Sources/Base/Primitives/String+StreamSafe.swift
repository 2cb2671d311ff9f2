extension String {
    /// Maximum number of consecutive combining marks in the Stream-Safe Text Format.
    private static let maxMarkCount = 30
    private static let regionalIndicators: ClosedRange<UInt32> = 0x1F1E6...0x1F1FF

    /// The text with a combining grapheme joiner after every 30 consecutive combining marks (Unicode UAX #15, section
    /// 13) or regional indicators. No text of a natural language changes.
    ///
    /// Required for text from outside. Swift sorts the marks to compare or hash a string. For each step backwards, it
    /// counts the preceding indicators, because two of them form a flag. Both take quadratic time: seconds for 40 kB.
    package var streamSafe: String {
        guard utf8.count > Self.maxMarkCount, utf8.contains(where: { $0 >= 0x80 }) else { return self }
        var (safe, markCount) = (UnicodeScalarView(), 0)
        for scalar in unicodeScalars {
            markCount = Self.isMark(scalar) || Self.regionalIndicators.contains(scalar.value) ? markCount + 1 : 0
            if markCount > Self.maxMarkCount {
                safe.append("\u{34F}")
                markCount = 1
            }
            safe.append(scalar)
        }
        return String(safe)
    }

    /// Returns whether normalization can reorder a scalar, or the scalars into which it decomposes.
    private static func isMark(_ scalar: Unicode.Scalar) -> Bool {
        guard scalar.value >= 0x300 else { return false }
        // Three Tibetan vowel signs have no combining class, but consist of marks.
        return scalar.properties.canonicalCombiningClass != .notReordered || (0xF73...0xF81).contains(scalar.value)
    }
}
