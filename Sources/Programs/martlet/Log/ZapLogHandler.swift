internal import Environment
internal import Logging
internal import Platform
internal import Primitives
internal import Server
internal import Synchronization

/// Writes log lines in the format of etcd's logger (zap), so that tools for etcd's log can read them: one JSON object
/// per line with zap's field names, or tab-separated text (`console`). `text` is for people.
struct ZapLogHandler: LogHandler {
    var metadata: Logger.Metadata = [:]
    var logLevel: Logger.Level
    /// Maximum length of the fields in the format `text`. Some lines contain all settings.
    private static let maxTextLength = 160

    private let format: LogSettings.Format
    private let clock: any Clock
    private let sink: LogSink

    init(level: Logger.Level, format: LogSettings.Format = .json, clock: any Clock, sink: LogSink) {
        logLevel = level
        self.format = format
        self.clock = clock
        self.sink = sink
    }

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
        get { metadata[key] }
        set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
        sink.write(line(event), message: event.message.description, level: event.level)
    }

    /// Formats an event as a line with a trailing newline.
    func line(_ event: LogEvent) -> String {
        let level = Self.name(of: event.level)
        let caller = "\(event.source)/\(event.file.split(separator: "/").last ?? ""):\(event.line)"
        let fields = metadata.merging(event.metadata ?? [:]) { _, new in new }.sorted { $0.key < $1.key }
        let time = GoText.timestamp(clock.unixNanoseconds())
        switch format {
        case .json:
            var line = "{\"level\":\"\(level)\",\"ts\":\"\(time)\",\"caller\":\(Self.quoted(caller))"
            line += ",\"msg\":\(Self.quoted(event.message.description))"
            for (key, value) in fields { line += ",\(Self.quoted(key)):\(Self.json(value))" }
            return line + "}\n"
        case .text:
            let warning = event.level >= .warning ? "\(level): " : ""
            let texts = fields.map { "\($0.key)=\($0.value)" }.joined(separator: " ")
            let shown = texts.count > Self.maxTextLength ? texts.prefix(Self.maxTextLength) + "..." : texts[...]
            return "\(time.dropFirst(11).prefix(8)) \(warning)\(event.message)\(shown.isEmpty ? "" : "  \(shown)")\n"
        case .console:
            let line = [time, level, caller, event.message.description].joined(separator: "\t")
            if fields.isEmpty { return line + "\n" }
            let texts = fields.map { "\(Self.quoted($0.key)): \(Self.json($0.value))" }
            return line + "\t{" + texts.joined(separator: ", ") + "}\n"
        }
    }

    private static func name(of level: Logger.Level) -> String {
        switch level {
        case .trace, .debug: "debug"
        case .info, .notice: "info"
        case .warning: "warn"
        case .error: "error"
        case .critical: "fatal"
        }
    }

    private static func json(_ value: Logger.Metadata.Value) -> String {
        switch value {
        case .string(let text): quoted(text)
        case .stringConvertible(let value as any BinaryInteger): "\(value)"
        case .stringConvertible(let value as Bool): "\(value)"
        case .stringConvertible(let value): quoted(value.description)
        case .array(let values): "[" + values.map(json).joined(separator: ",") + "]"
        case .dictionary(let fields):
            "{" + fields.sorted { $0.key < $1.key }.map { "\(quoted($0.key)):\(json($0.value))" }.joined(separator: ",")
                + "}"
        }
    }

    private static func quoted(_ text: String) -> String {
        var quoted = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": quoted += "\\\""
            case "\\": quoted += "\\\\"
            case "\n": quoted += "\\n"
            case "\t": quoted += "\\t"
            case "\r": quoted += "\\r"
            case _ where scalar.value < 0x20:
                let digits = String(scalar.value, radix: 16)
                quoted += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: quoted.unicodeScalars.append(scalar)
            }
        }
        return quoted + "\""
    }
}

/// Writes log lines to all outputs. Lines of different threads are not interleaved.
final class LogOutputs: Sendable {
    private struct State {
        var files: [LogFile]
    }

    private let writesStandardError: Bool
    private let writesStandardOutput: Bool
    private let writesJournal: Bool
    private let state: Mutex<State>

    /// Writes to standard error only.
    init() {
        writesStandardError = true
        writesStandardOutput = false
        writesJournal = false
        state = Mutex(State(files: []))
    }

    /// Opens the log files.
    ///
    /// - Throws: If a file cannot be opened.
    init(_ settings: LogSettings) throws(ConfigurationError) {
        writesStandardError = settings.outputs.contains(.standardError)
        writesStandardOutput = settings.outputs.contains(.standardOutput)
        writesJournal = settings.outputs.contains(.journal)
        var files: [LogFile] = []
        for case .file(let path) in settings.outputs {
            files.append(try LogFile(path: path, rotation: settings.rotation))
        }
        state = Mutex(State(files: files))
    }

    func write(_ line: String, level: Logger.Level) {
        state.withLock { state in
            // As in etcd, standard error receives the lines that the journal does not accept.
            let journalFailed = writesJournal && !Self.writeToJournal(line, level)
            if writesStandardError || journalFailed { StandardStream.error.write(line) }
            if writesStandardOutput { StandardStream.output.write(line) }
            // Lines that cannot be written are lost, because there is nowhere to report the error.
            for file in state.files { file.write(Bytes(text: line)) }
        }
    }

    private static func writeToJournal(_ line: String, _ level: Logger.Level) -> Bool {
        let priority: SystemdJournal.Priority =
            switch level {
            case .trace, .debug: .debug
            case .info, .notice: .info
            case .warning: .warning
            case .error: .error
            case .critical: .critical
            }
        // Operators' filters select etcd's name.
        return SystemdJournal.write(String(line.dropLast()), priority: priority, identifier: "etcd")
    }
}
