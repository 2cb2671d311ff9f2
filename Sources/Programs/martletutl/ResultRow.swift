internal import Primitives

/// The result of a command, which `--write-out` prints in different formats (etcd v3.6
/// `etcdutl/etcdutl/printer.go`).
struct ResultRow {
    struct Field {
        /// Title in a table.
        var title: String
        /// Name in the format `fields`.
        var name: String
        /// Name in JSON.
        var jsonName: String
        /// The exact value, for `json` and `fields`.
        var value: JSONValue
        /// The value for people, in the formats `simple` and `table`; nil if it is the exact value.
        var text: String?
    }

    var fields: [Field]

    /// Returns the lines to print.
    func lines(_ format: String) throws(CommandFailure) -> [String] {
        switch format {
        case "simple": return [fields.map(\.displayText).joined(separator: ", ")]
        case "json": return [JSONValue.object(fields.map { JSONMember($0.jsonName, $0.value) }).encoded().text]
        case "fields": return fields.map { "\"\($0.name)\" : \($0.exactText)" }
        case "table": return table
        case "protobuf":
            throw CommandFailure(
                message: "protobuf not supported as output format", exitCode: CommandFailure.unsupportedFeatureCode)
        default:
            throw CommandFailure(
                message: "unsupported output format", exitCode: CommandFailure.unsupportedFeatureCode)
        }
    }

    /// A table with centered titles and right-aligned values.
    private var table: [String] {
        let widths = fields.map { max($0.title.count, $0.displayText.count) }
        let border = "+" + widths.map { String(repeating: "-", count: $0 + 2) + "+" }.joined()
        let titles = zip(fields, widths).map { field, width in
            let gap = width - field.title.count
            return spaces(gap / 2) + field.title.uppercased() + spaces(gap - gap / 2)
        }
        let values = zip(fields, widths).map { field, width in
            spaces(width - field.displayText.count) + field.displayText
        }
        return [border, row(titles), border, row(values), border]
    }

    private func row(_ cells: [String]) -> String { "| " + cells.joined(separator: " | ") + " |" }

    private func spaces(_ count: Int) -> String { String(repeating: " ", count: count) }
}

extension ResultRow.Field {
    fileprivate var exactText: String { value.stringValue?.text ?? value.encoded().text }
    fileprivate var displayText: String { text ?? exactText }

    /// Creates a field of a command that etcdutl does not have.
    init(_ name: String, _ value: JSONValue, text: String? = nil) {
        self.init(title: name.replacing("_", with: " "), name: name, jsonName: name, value: value, text: text)
    }
}

extension [ResultRow] {
    /// Prints aligned columns with titles in the formats for people, and otherwise one row after the other.
    func write(_ format: String) throws(CommandFailure) {
        guard format == "simple" || format == "table" else {
            for row in self { print(try row.lines(format).joined(separator: "\n")) }
            return
        }
        guard let titles = first?.fields.map({ $0.title.uppercased() }) else { return }
        let lines = [titles] + map { $0.fields.map(\.displayText) }
        let widths = titles.indices.map { column in lines.reduce(0) { Swift.max($0, $1[column].count) } }
        for cells in lines {
            let padded = zip(cells.dropLast(), widths).map { $0 + String(repeating: " ", count: $1 + 2 - $0.count) }
            print((padded + cells.suffix(1)).joined())
        }
    }
}
