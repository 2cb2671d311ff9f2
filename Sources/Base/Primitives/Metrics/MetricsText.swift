/// An encoder for Prometheus' text exposition format, version 0.0.4. The result equals that of Go's client byte for
/// byte: metrics are sorted by name, and the samples of a metric by their label values.
///
/// ```
/// # HELP name text, \ and line feeds escaped
/// # TYPE name counter|gauge|histogram
/// name{label="value",...} number                    buckets are cumulative:
/// name_bucket{label="value",...,le="bound"} count   ... le="+Inf"
/// name_sum{...} number
/// name_count{...} count
/// ```
///
/// Like Go's client, it omits metrics without samples.
package struct MetricsText {
    /// The content type of the response.
    package static let contentType = "text/plain; version=0.0.4; charset=utf-8"

    private var bytes: Bytes = []

    private init() {}

    /// Encodes all metrics. Their names must be unique.
    package static func encode(_ families: [MetricFamily]) -> Bytes {
        var text = MetricsText()
        text.bytes.reserveCapacity(128 * 1024)
        for family in families.sorted(by: { precedes($0.name, $1.name) }) where !family.samples.isEmpty {
            text.append(family)
        }
        return text.bytes
    }

    /// Compares bytewise, like Go.
    private static func precedes(_ left: String, _ right: String) -> Bool {
        left.utf8.lexicographicallyPrecedes(right.utf8)
    }

    private mutating func append(_ family: MetricFamily) {
        append("# HELP ", family.name, " ")
        append(escaping: family.help, quotes: false)
        append("\n# TYPE ", family.name, " ", family.kind.rawValue, "\n")
        let samples = family.samples.sorted { left, right in
            left.labels.lexicographicallyPrecedes(right.labels) { Self.precedes($0.value, $1.value) }
        }
        for sample in samples {
            switch sample.value {
            case .number(let value): appendLine(family.name, "", sample.labels, value: value)
            case .histogram(let histogram): append(histogram, family.name, sample.labels)
            }
        }
    }

    private mutating func append(_ histogram: Histogram, _ name: String, _ labels: [MetricLabel]) {
        var count: UInt64 = 0
        for (bucket, bound) in (histogram.buckets.names + ["+Inf"]).enumerated() {
            count &+= histogram.counts[bucket]
            appendLine(name, "_bucket", labels, bound: bound, value: Double(count))
        }
        appendLine(name, "_sum", labels, value: histogram.sum)
        appendLine(name, "_count", labels, value: Double(count))
    }

    private mutating func appendLine(
        _ name: String, _ suffix: String, _ labels: [MetricLabel], bound: String? = nil, value: Double
    ) {
        append(name, suffix)
        var separator = "{"
        for label in labels {
            append(separator, label.name, "=\"")
            append(escaping: label.value, quotes: true)
            append("\"")
            separator = ","
        }
        if let bound {
            append(separator, "le=\"", bound, "\"")
            separator = ","
        }
        append(separator == "{" ? " " : "} ", GoNumber.text(value), "\n")
    }

    private mutating func append(_ texts: String...) {
        for text in texts { bytes.append(contentsOf: text.utf8) }
    }

    private mutating func append(escaping text: String, quotes: Bool) {
        for byte in text.utf8 {
            switch byte {
            case UInt8(ascii: "\\"): append("\\\\")
            case UInt8(ascii: "\n"): append("\\n")
            case UInt8(ascii: "\"") where quotes: append("\\\"")
            default: bytes.append(byte)
            }
        }
    }
}

/// Formats numbers like Go's Prometheus client (client_golang's `expfmt`, `writeFloat`): with the minimum number of
/// digits that identify the value, and with an exponent from 1,000,000 on and below 0.0001.
enum GoNumber {
    static func text(_ value: Double) -> String {
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value < 0 ? "-Inf" : "+Inf" }
        if value.magnitude < 1_000_000, value == value.rounded(.towardZero) { return String(Int(value)) }
        return (value < 0 ? "-" : "") + text(of: Decimal(value.magnitude))
    }

    /// The significant digits of a number, without leading and trailing zeros, and the position of the decimal point
    /// relative to the first digit.
    private struct Decimal {
        var digits: [UInt8] = []
        var pointPosition = 0

        /// Extracts the digits from Swift's description, which has the same minimum number of digits in another
        /// notation: `123.5`, `1.5e-07`.
        init(_ value: Double) {
            var exponent = 0
            var mantissa = Array(value.description.utf8)
            if let mark = mantissa.firstIndex(of: UInt8(ascii: "e")) {
                exponent = Int(String(decoding: mantissa[(mark + 1)...], as: UTF8.self)) ?? 0
                mantissa.removeSubrange(mark...)
            }
            let point = mantissa.firstIndex(of: UInt8(ascii: ".")) ?? mantissa.count
            digits = mantissa.filter { $0 != UInt8(ascii: ".") }
            pointPosition = point + exponent
            let zeros = digits.prefix { $0 == UInt8(ascii: "0") }.count
            digits.removeFirst(zeros)
            pointPosition -= zeros
            while digits.last == UInt8(ascii: "0") { digits.removeLast() }
        }
    }

    private static func text(of decimal: Decimal) -> String {
        let exponent = decimal.pointPosition - 1
        if exponent < -4 || exponent >= 6 {
            var text = [decimal.digits.first ?? UInt8(ascii: "0")]
            if decimal.digits.count > 1 { text += [UInt8(ascii: ".")] + decimal.digits.dropFirst() }
            let size = String(exponent.magnitude)
            let sign = exponent < 0 ? "-" : "+"
            return String(decoding: text, as: UTF8.self) + "e" + sign + (size.utf8.count < 2 ? "0" : "") + size
        }
        var text = decimal.digits
        if decimal.pointPosition <= 0 {
            text = Array("0.".utf8) + Array(repeating: UInt8(ascii: "0"), count: -decimal.pointPosition) + text
        } else if decimal.pointPosition < text.count {
            text.insert(UInt8(ascii: "."), at: decimal.pointPosition)
        } else {
            text += Array(repeating: UInt8(ascii: "0"), count: decimal.pointPosition - text.count)
        }
        return String(decoding: text, as: UTF8.self)
    }
}
