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
/// ```
///
/// Durations are integers in nanoseconds. Unknown keys cause a warning; etcd ignores them silently.
struct ConfigurationFile {
    private(set) var notes: [Note] = []
    private var flags = FlagSet()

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
        if !root.isNull {
            guard root.mapping != nil else {
                throw ConfigurationError(
                    "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal "
                        + "\(root.sequence != nil ? "array" : "string") into Go value of type embed.configYAML")
            }
            try file.readSection(root, prefix: "", type: "configYAML")
        }
        return (file.flags, file.notes)
    }

    /// Reads a section and its subsections.
    ///
    /// - Parameters:
    ///   - prefix: Path of the section with a trailing dot; empty for the top level.
    ///   - type: Name of the section's Go type, for errors.
    private mutating func readSection(_ section: YAMLNode, prefix: String, type: String) throws {
        for (key, value) in section.mapping ?? [] where !value.isNull {
            // Go's JSON decoder ignores the case of keys.
            let path = prefix + key.lowercased()
            if let sectionType = ConfigurationKeys.sections[path] {
                guard value.mapping != nil else {
                    throw Self.mismatch(Self.kind(of: value), path: path, in: type, expected: sectionType)
                }
                let name = sectionType.split(separator: ".").last ?? ""
                try readSection(value, prefix: path + ".", type: String(name))
            } else if let flag = ConfigurationKeys.flags[path].flatMap(flags.flag) {
                try set(flag, try text(value, for: flag, path: path, type: type))
            } else {
                notes.append(Note("unrecognized key in the configuration file", ["key": path]))
            }
        }
    }

    private mutating func set(_ flag: Flag, _ text: String) throws {
        switch flag.name {
        // etcd accepts any phase and enforces the default.
        case "v2-deprecation" where text != FlagTable.skipV2Check:
            return try flags.set(flag.name, fromFile: flag.defaultText)
        case "initial-cluster-state" where !["", "new", "existing"].contains(text):
            throw ConfigurationError("unexpected clusterState \(GoText.quoted(text))")
        default: break
        }
        if text.isEmpty, Self.emptyMeansDefault(flag.kind) { return }
        try flags.set(flag.name, fromFile: text)
    }

    /// Returns true for flags that keep their default if the file has an empty value.
    private static func emptyMeansDefault(_ kind: FlagKind) -> Bool {
        switch kind {
        case .urls, .origins, .uniqueWords, .choice: true
        default: false
        }
    }

    /// Converts a value to the format of the command line.
    private func text(_ node: YAMLNode, for flag: Flag, path: String, type: String) throws -> String {
        let isList = ConfigurationKeys.isList(flag)
        func mismatch(_ found: String) -> ConfigurationError {
            Self.mismatch(found, path: path, in: type, expected: isList ? "[]string" : flag.kind.goName)
        }
        if flag.kind == .gates, let gates = node.mapping {
            return gates.map { "\($0.key)=\($0.value.string ?? "")" }.joined(separator: ",")
        }
        if isList {
            guard let items = node.sequence else { throw mismatch(Self.kind(of: node)) }
            for item in items where Self.kind(of: item) != "string" {
                throw Self.mismatch(Self.kind(of: item), path: path, in: type, expected: "string")
            }
            return items.compactMap(\.string).joined(separator: ",")
        }
        let kind = Self.kind(of: node)
        switch (kind, flag.kind.goName) {
        case ("string", "string"): return node.string ?? ""
        case ("bool", "bool"): return "\(node.bool ?? false)"
        case ("number", "bool"), ("number", "string"): throw mismatch(kind)
        case ("number", _):
            // YAML has number formats that Go's flags do not have. For example, 1e3 is an integer.
            guard let number = node.int ?? node.float.flatMap({ Int(exactly: $0) }) else {
                throw mismatch("number \(node.float.map { "\($0)" } ?? node.string ?? "")")
            }
            if flag.kind == .duration { return "\(number)ns" }
            guard (try? flag.kind.value(of: "\(number)")) != nil else { throw mismatch("number \(number)") }
            return "\(number)"
        default: throw mismatch(kind)
        }
    }

    /// Returns the name of a value's JSON type as Go's decoder prints it.
    private static func kind(of node: YAMLNode) -> String {
        switch node {
        case .sequence: "array"
        case .mapping: "object"
        case .scalar where node.bool != nil: "bool"
        case .scalar: node.int != nil || node.float != nil ? "number" : "string"
        }
    }

    private static func mismatch(
        _ found: String, path: String, in type: String, expected: String
    ) -> ConfigurationError {
        ConfigurationError(
            "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal \(found) into Go struct field "
                + "\(type).\(path) of type \(expected)")
    }
}
