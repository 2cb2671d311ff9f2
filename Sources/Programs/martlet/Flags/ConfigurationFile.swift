internal import Primitives
internal import Server

/// Reads a configuration file in YAML or JSON. Its keys are the names of flags and a few nested keys (etcd v3.6
/// `server/embed/config.go`, `configYAML`):
///
/// ```
/// name: m1
/// listen-client-urls: http://127.0.0.1:2379
/// peer-transport-security: {cert-file: ...}                 -> --peer-cert-file
/// socket-options: {reuse-port: true}                        -> --socket-reuse-port
/// discovery-config: {token: ..., client: {endpoints: ...}}  -> --discovery-token, --discovery-endpoints
/// martlet: {backup-dir: ...}                                -> --backup-dir
/// ```
///
/// Durations are integers in nanoseconds. Unknown keys cause a warning; etcd ignores them silently.
struct ConfigurationFile {
    /// The value of a key, and the name of its section's Go type for errors.
    private typealias Entry = (value: YAMLNode, type: String)

    /// The keys that are not sections, by path in lowercase.
    private var entries: [String: Entry] = [:]
    private var flags = FlagSet()

    /// Returns the text of a file in UTF-8, or in UTF-16 with a byte order mark.
    static func text(of bytes: Bytes) -> String {
        let isBigEndian = bytes.starts(with: [0xFE, 0xFF])
        guard isBigEndian || bytes.starts(with: [0xFF, 0xFE]) else { return bytes.text }
        let units = stride(from: 3, to: bytes.count, by: 2).map { UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 - 1]) }
        return String(decoding: isBigEndian ? units.map(\.byteSwapped) : units, as: UTF16.self)
    }

    /// Parses the text of a configuration file.
    ///
    /// - Returns: The flags that the file sets, and warnings for the log.
    /// - Throws: `ConfigurationError`, or `FlagError` for an invalid value.
    static func read(_ text: String) throws -> (flags: FlagSet, notes: [Note]) {
        let root: YAMLNode
        do {
            root = try YAMLNode(parsing: text)
        } catch {
            throw ConfigurationError("error converting YAML to JSON: yaml: \(error.reason)")
        }
        var file = ConfigurationFile()
        switch root {
        case .null: break
        case .mapping(let pairs): try file.readSection(pairs, prefix: "", type: "configYAML")
        default: throw ConfigurationError("\(decodingFailure) \(root.typeName) into Go value of type embed.configYAML")
        }
        var notes: [Note] = []
        for (path, entry) in file.entries.sorted(by: { $0.key < $1.key }) {
            if let flag = ConfigurationKeys.flags[path].flatMap(file.flags.flag) {
                try file.set(flag, entry, path: path)
            } else {
                notes.append(Note("unrecognized key in the configuration file", ["key": path]))
            }
        }
        return (file.flags, notes)
    }

    /// Collects the keys of a section and its subsections.
    ///
    /// etcd converts the file to JSON, which sorts the keys, and its JSON decoder ignores their case. Of several
    /// spellings, the last one in this order therefore applies.
    ///
    /// - Parameters:
    ///   - prefix: Path of the section with a trailing dot; empty for the top level.
    ///   - type: Name of the section's Go type, for errors.
    private mutating func readSection(_ pairs: [String: YAMLNode], prefix: String, type: String) throws {
        for (key, value) in pairs.sorted(by: { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) })
        where value != .null {
            // A key with a dot is not a path.
            let path = prefix + (key.contains(".") ? GoText.quoted(key) : key.lowercased())
            guard let sectionType = ConfigurationKeys.sections[path] else {
                entries[path] = (value, type)
                continue
            }
            switch value {
            case .mapping(let section):
                try readSection(section, prefix: path + ".", type: String(sectionType.split(separator: ".").last ?? ""))
            // For etcd, this key is unknown and can have any value.
            case _ where path == "martlet": entries[path] = (value, type)
            default: throw Self.mismatch(value.typeName, path: path, in: type, expected: sectionType)
            }
        }
    }

    private mutating func set(_ flag: Flag, _ entry: Entry, path: String) throws {
        if ConfigurationKeys.isList(flag) {
            let words = try Self.words(entry, path: path)
            if !words.isEmpty { flags.set(flag, fromFile: words) }
            return
        }
        let text = try Self.text(entry, for: flag, path: path)
        switch flag.name {
        // etcd accepts any phase and enforces the default.
        case "v2-deprecation" where text != FlagTable.skipV2Check:
            return try flags.set(flag, fromFile: flag.defaultText)
        case "initial-cluster-state" where !["", "new", "existing"].contains(text):
            throw ConfigurationError("unexpected clusterState \(GoText.quoted(text))")
        case "self-signed-cert-validity" where text == "0": return
        default: break
        }
        if text.isEmpty, Self.emptyMeansDefault(flag.kind) { return }
        try flags.set(flag, fromFile: text)
    }

    /// Returns true for flags that keep their default if the file has an empty value.
    private static func emptyMeansDefault(_ kind: FlagKind) -> Bool {
        switch kind {
        case .urls, .origins, .uniqueWords, .choice: true
        default: false
        }
    }

    /// Returns the items of a list. Unlike on the command line, they can contain commas.
    private static func words(_ entry: Entry, path: String) throws -> [String] {
        let isSingle = ConfigurationKeys.singleWords.contains(path)
        if isSingle, case .string(let word) = entry.value { return word.isEmpty ? [] : [word] }
        guard !isSingle, case .sequence(let items) = entry.value else {
            throw mismatch(entry.value.typeName, path: path, in: entry.type, expected: isSingle ? "string" : "[]string")
        }
        return try items.map { item in
            switch item {
            case .null: ""
            case .string(let word): word
            default: throw mismatch(item.typeName, path: path, in: entry.type, expected: "string")
            }
        }
    }

    /// Converts a value to the format of the command line.
    private static func text(_ entry: Entry, for flag: Flag, path: String) throws -> String {
        func failure(_ found: String) -> ConfigurationError {
            mismatch(found, path: path, in: entry.type, expected: flag.kind.goName)
        }
        switch (entry.value, flag.kind.goName) {
        case (.mapping(let gates), _) where flag.kind == .gates:
            return gates.map { "\($0.key)=\($0.value.text ?? "")" }.sorted().joined(separator: ",")
        case (.string(let text), "string"): return text
        case (.bool(let value), "bool"): return "\(value)"
        case (.number(let number), let type) where type != "bool" && type != "string":
            let kind = flag.kind == .duration ? FlagKind.integer(.int64) : flag.kind
            guard (try? kind.value(of: number)) != nil else { throw failure("number \(number)") }
            return flag.kind == .duration ? "\(number)ns" : number
        default: throw failure(entry.value.typeName)
        }
    }

    private static let decodingFailure = "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal"

    private static func mismatch(_ found: String, path: String, in type: String, expected: String) -> ConfigurationError
    {
        ConfigurationError("\(decodingFailure) \(found) into Go struct field \(type).\(path) of type \(expected)")
    }
}
