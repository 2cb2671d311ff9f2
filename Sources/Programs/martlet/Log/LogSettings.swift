internal import Logging
internal import Server

/// Outputs, level and format of the log (etcd v3.6 `server/embed/config_logging.go`).
struct LogSettings: Equatable, Sendable {
    /// The format of log lines.
    enum Format: String, Sendable {
        case json
        case console
        /// For people at a terminal. Only Martlet has this format.
        case text
    }

    /// A destination of log lines.
    enum Output: Hashable, Sendable {
        case standardError
        case standardOutput
        case journal
        case file(path: String)
    }

    var level = Logger.Level.info
    /// Nil if it depends on the destination.
    var format: Format?
    var outputs = [Output.standardError]
    /// Set if the file in `outputs` is rotated.
    var rotation: LogRotation?

    private static let levels: [String: Logger.Level] = [
        "debug": .debug, "DEBUG": .debug, "info": .info, "INFO": .info, "": .info, "warn": .warning, "WARN": .warning,
        "error": .error, "ERROR": .error, "dpanic": .critical, "panic": .critical, "PANIC": .critical,
        "fatal": .critical, "FATAL": .critical,
    ]

    init() {}

    init(_ flags: FlagSet) throws(ConfigurationError) {
        switch flags.text("logger") {
        case "zap": break
        case "capnslog": throw ConfigurationError("--logger=capnslog is removed in v3.5")
        case let other: throw ConfigurationError("unknown logger option \(GoText.quoted(other))")
        }
        let names = flags.words("log-outputs").isEmpty ? ["default"] : flags.words("log-outputs")
        if names.count > 1, names.contains("default") {
            throw ConfigurationError("multi logoutput for \"default\" is not supported yet")
        }
        outputs = try names.map(Self.output)
        if flags.boolean("enable-log-rotation") {
            guard outputs.count(where: \.isFile) == 1 else {
                throw ConfigurationError(
                    "--log-outputs requires a single file path when --log-rotate-config-json is defined")
            }
            rotation = try LogRotation(json: flags.text("log-rotation-config-json"))
        }
        let level = flags.text("log-level")
        guard let known = Self.levels[level] else {
            throw ConfigurationError("unrecognized level: \(GoText.quoted(level))")
        }
        self.level = known
        guard flags.isSet("log-format") else { return }
        let format = flags.text("log-format")
        guard let known = format.isEmpty ? .json : Format(rawValue: format) else {
            throw ConfigurationError("unknown log format: \(format), supported values json, console")
        }
        self.format = known
    }

    /// Returns the chosen format. By default, programs receive JSON, and people at a terminal receive text.
    ///
    /// - Parameter isTerminal: Whether standard error is a terminal.
    func format(isTerminal: Bool) -> Format {
        format ?? (isTerminal && outputs == [.standardError] ? .text : .json)
    }

    private static func output(_ name: String) throws(ConfigurationError) -> Output {
        switch name {
        case "default", "stderr": return .standardError
        case "stdout": return .standardOutput
        case "systemd/journal": return .journal
        case "": throw ConfigurationError("--log-outputs must not have an empty path")
        default: return .file(path: name)
        }
    }
}

extension LogSettings.Output {
    var isFile: Bool {
        if case .file = self { true } else { false }
    }
}

/// Settings for the rotation of a log file (`--log-rotation-config-json`).
struct LogRotation: Equatable, Sendable {
    /// `maxsize`: maximum size of a file in bytes.
    var maxByteCount = 100 << 20
    /// `maxage`: age in days after which rotated files are removed; 0 keeps them.
    var maxAgeDays = 0
    /// `maxbackups`: maximum number of rotated files; 0 is unlimited.
    var maxBackupCount = 0
    /// `localtime`: true if the names of rotated files contain the local time instead of UTC.
    var usesLocalTime = false
    /// `compress`: true if rotated files are compressed with gzip.
    var compresses = false

    init() {}

    init(json text: String) throws(ConfigurationError) {
        let node: YAMLNode
        do {
            node = try YAMLNode(parsing: text)
        } catch {
            throw ConfigurationError("improperly formatted log rotation config: \(text)")
        }
        guard let mapping = node.mapping else {
            throw ConfigurationError("invalid log rotation config: it is not an object: \(text)")
        }
        func count(_ key: String, _ value: YAMLNode) throws(ConfigurationError) -> Int {
            guard let number = value.int, 0...1_000_000 ~= number else {
                throw ConfigurationError("invalid log rotation config: \(key) must be a whole number from 0 to 1000000")
            }
            return number
        }
        func flag(_ key: String, _ value: YAMLNode) throws(ConfigurationError) -> Bool {
            guard let flag = value.bool else {
                throw ConfigurationError("invalid log rotation config: \(key) must be true or false")
            }
            return flag
        }
        for (name, value) in mapping {
            let key = name.lowercased()
            switch key {
            case "maxsize":
                let megabytes = try count(key, value)
                maxByteCount = (megabytes == 0 ? 100 : megabytes) << 20
            case "maxage": maxAgeDays = try count(key, value)
            case "maxbackups": maxBackupCount = try count(key, value)
            case "localtime": usesLocalTime = try flag(key, value)
            case "compress": compresses = try flag(key, value)
            default: break
            }
        }
    }
}
