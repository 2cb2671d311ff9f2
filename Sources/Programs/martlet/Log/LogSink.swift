internal import Logging
internal import Platform
internal import Primitives
internal import Server
internal import Synchronization

/// Writes log lines to all outputs. Lines of different threads are not interleaved.
final class LogSink: Sendable {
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
