extension String {
    /// Maximum number of consecutive combining marks in the Stream-Safe Text Format.
    private static let maxMarkCount = 30

    /// The text with a combining grapheme joiner after every 30 consecutive combining marks (Unicode UAX #15, section
    /// 13). No text of a natural language changes.
    ///
    /// Required for text from outside. Swift normalizes strings to compare or hash them, which takes quadratic time in
    /// the length of such a sequence: seconds for 40 kB.
    package var streamSafe: String {
        guard utf8.count > Self.maxMarkCount, utf8.contains(where: { $0 >= 0x80 }) else { return self }
        var (safe, markCount) = (UnicodeScalarView(), 0)
        for scalar in unicodeScalars {
            markCount = Self.isMark(scalar) ? markCount + 1 : 0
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
