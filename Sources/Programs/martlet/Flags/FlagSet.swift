internal import Primitives
internal import Server

/// The values of all flags: from the command line in Go's format, which etcd's users know (`-name v`, `--name=v`,
/// `--flag`, `--flag=false`), from the environment (`Flag.variable`), from a configuration file, or defaults.
///
/// This parser exists because swift-argument-parser supports neither long names with a single dash nor `=false`.
struct FlagSet {
    private struct Setting {
        var value: FlagValue
        var source: FlagError.Source
    }

    private let flags: [String: Flag]
    private let defaults: [String: FlagValue]
    private var settings: [String: Setting] = [:]

    init(_ table: [Flag] = FlagTable.all) {
        flags = Dictionary(uniqueKeysWithValues: table.map { ($0.name, $0) })
        defaults = flags.mapValues { flag in
            guard let value = try? flag.kind.value(of: flag.defaultText) else {
                unreachable("the default of --\(flag.name) is invalid")
            }
            return value
        }
    }

    // MARK: Parsing

    /// Parses a command line without the program's name. If a flag is given twice, the last value wins, unless its
    /// kind combines them.
    mutating func parse(_ arguments: [String]) throws(FlagError) {
        var rest = arguments[...]
        while let word = rest.popFirst() {
            guard word.hasPrefix("-"), word != "-" else { throw .notAFlag(word) }
            if word == "--" {
                if let next = rest.first { throw .notAFlag(next) }
                return
            }
            let flag = word.drop { $0 == "-" }
            guard word.count - flag.count <= 2, !flag.isEmpty, flag.first != "=" else { throw .badSyntax(word) }
            let parts = flag.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(parts[0])
            if flags[name] == nil && (name == "h" || name == "help") { throw .help }
            guard let known = flags[name], known.origin != .file else { throw .notDefined(name) }
            if parts.count == 2 {
                try set(known, String(parts[1]), .flag(name))
            } else if known.kind.isBoolean {
                try set(known, "true", .flag(name))
            } else if let value = rest.popFirst() {
                try set(known, value, .flag(name))
            } else {
                throw .needsArgument(name)
            }
        }
    }

    /// Sets flags from environment variables, except the flags on the command line, which must be parsed first.
    ///
    /// etcd does not start if both the command line and the environment set a flag. Here, the command line wins.
    ///
    /// - Returns: Warnings about variables that match no flag, or a flag on the command line (etcd v3.6
    ///   `pkg/flags/flag.go`).
    mutating func readEnvironment(_ environment: [String: String]) throws(FlagError) -> [Note] {
        var notes: [Note] = []
        let byVariable = Dictionary(
            uniqueKeysWithValues: flags.values.compactMap { flag in flag.variable.map { ($0, flag) } })
        for (variable, value) in environment.sorted(by: { $0.key < $1.key }) where !value.isEmpty {
            guard variable.hasPrefix("ETCD_") || variable.hasPrefix("MARTLET_"), variable != "ETCD_UNSUPPORTED_ARCH"
            else { continue }
            if variable == "ETCD_VERSION" {
                notes.append(
                    Note("cannot set special environment variable", ["key": variable, "value": value]))
            } else if let flag = byVariable[variable] {
                if settings[flag.name] == nil {
                    try set(flag, value, .environment(variable))
                } else {
                    notes.append(
                        Note(
                            "environment variable is shadowed by corresponding command-line flag",
                            ["environment-variable": variable]))
                }
            } else {
                // Container images use such variables for their own scripts, for example `ETCD_ROOT_PASSWORD`.
                let isSecret = variable.split(separator: "_").contains { ["PASSWORD", "SECRET", "TOKEN"].contains($0) }
                let text = "\(variable)=\(isSecret ? "***" : value)"
                notes.append(Note("unrecognized environment variable", ["environment-variable": text]))
            }
        }
        return notes
    }

    /// Sets a flag from a configuration file.
    mutating func set(_ flag: Flag, fromFile text: String) throws(FlagError) { try set(flag, text, .file(flag.name)) }

    /// Sets a list from a configuration file.
    mutating func set(_ flag: Flag, fromFile words: [String]) {
        let words = flag.kind == .uniqueWords ? Set(words).sorted() : words
        settings[flag.name] = Setting(value: .words(words), source: .file(flag.name))
    }

    /// Copies the values of flags with old names to the flags that replaced them.
    ///
    /// Both names on the command line are an error. Variables and files can contain both, because etcd 3.5 and 3.7 each
    /// know only one of them. The command line has priority then, and otherwise the new name.
    mutating func resolveAliases() throws(FlagError) {
        for (name, setting) in settings.sorted(by: { $0.key < $1.key }) {
            guard case .alias(let target) = flags[name]?.effect else { continue }
            if isOnCommandLine(name), isOnCommandLine(target) { throw .bothNames(old: name, new: target) }
            if isOnCommandLine(name) || !isSet(target) { settings[target] = setting }
        }
    }

    private mutating func set(_ flag: Flag, _ text: String, _ source: FlagError.Source) throws(FlagError) {
        do throws(ConfigurationError) {
            let parsed = try flag.kind.value(of: text, after: value(flag.name), isRepeated: isSet(flag.name))
            settings[flag.name] = Setting(value: parsed, source: source)
        } catch {
            if flag.kind == .boolean, case .flag = source { throw .invalidBoolean(text, flag: flag.name) }
            throw .invalidValue(text, source, reason: error.description)
        }
    }

    // MARK: Values

    /// Returns the flag with a name, or nil if there is none.
    func flag(_ name: String) -> Flag? { flags[name] }

    func isSet(_ name: String) -> Bool { settings[name] != nil }

    func isOnCommandLine(_ name: String) -> Bool {
        if case .flag = settings[name]?.source { true } else { false }
    }

    /// Returns true if a configuration file sets the flag.
    func isSetByFile(_ name: String) -> Bool {
        if case .file = settings[name]?.source { true } else { false }
    }

    /// The flags that were set, sorted by name.
    var given: [Flag] { settings.keys.sorted().compactMap { flags[$0] } }

    /// Returns true if the value of a flag differs from its default.
    func differsFromDefault(_ name: String) -> Bool { value(name) != defaults[name] }

    func text(_ name: String) -> String {
        guard case .text(let text) = value(name) else { unreachable("--\(name) is not a text") }
        return text
    }

    func boolean(_ name: String) -> Bool {
        guard case .boolean(let value) = value(name) else { unreachable("--\(name) is not a boolean") }
        return value
    }

    func integer(_ name: String) -> Int64 {
        guard case .integer(let value) = value(name) else { unreachable("--\(name) is not a signed integer") }
        return value
    }

    func unsigned(_ name: String) -> UInt64 {
        guard case .unsigned(let value) = value(name) else { unreachable("--\(name) is not an unsigned integer") }
        return value
    }

    func nanoseconds(_ name: String) -> Int64 {
        guard case .nanoseconds(let value) = value(name) else { unreachable("--\(name) is not a duration") }
        return value
    }

    func words(_ name: String) -> [String] {
        guard case .words(let words) = value(name) else { unreachable("--\(name) is not a list") }
        return words
    }

    func urls(_ name: String) -> [ServerURL] {
        guard case .urls(let urls) = value(name) else { unreachable("--\(name) is not a list of URLs") }
        return urls
    }

    func gates(_ name: String) -> FeatureGates {
        guard case .gates(let gates) = value(name) else { unreachable("--\(name) is not a list of feature gates") }
        return gates
    }

    private func value(_ name: String) -> FlagValue {
        guard let value = settings[name]?.value ?? defaults[name] else {
            unreachable("there is no flag --\(name)")
        }
        return value
    }
}

/// A message about the configuration that is logged at the start.
struct Note: Equatable {
    var message: String
    var fields: [String: String]
    var isWarning: Bool

    init(_ message: String, _ fields: [String: String] = [:], isWarning: Bool = true) {
        self.message = message
        self.fields = fields
        self.isWarning = isWarning
    }
}
