internal import ClientAPI
internal import Environment
internal import Glibc
internal import Logging
internal import Platform
internal import Primitives
internal import Server
internal import Synchronization

/// Settings of the audit log.
struct AuditSettings: Equatable, Sendable {
    /// `--audit-log`.
    var path: String
    /// `--audit-log-max-size` and `--audit-log-max-backups`; nil for no rotation.
    var rotation: LogRotation?
    /// `--audit-log-failure`: whether requests are rejected while the file cannot be written. Otherwise their records
    /// are lost.
    var rejectsRequests = false

    /// Reads the flags. Returns nil if there is no audit log.
    init?(_ flags: FlagSet) {
        path = flags.text("audit-log")
        if path.isEmpty { return nil }
        let megabytes = Int(clamping: min(flags.unsigned("audit-log-max-size"), 1_000_000))
        if megabytes > 0 {
            var rotation = LogRotation()
            rotation.maxByteCount = megabytes << 20
            rotation.maxBackupCount = Int(clamping: flags.unsigned("audit-log-max-backups"))
            self.rotation = rotation
        }
        rejectsRequests = flags.text("audit-log-failure") == "reject"
    }
}

/// Writes the audit log on its own thread, so that a slow disk does not delay requests.
final class AuditLog: Sendable {
    private enum Job: Sendable {
        case write(Bytes)
        /// The file was renamed.
        case reopen
    }

    private struct State {
        var worker: Worker<Job>?
        /// Number of bytes that wait to be written.
        var waitingByteCount = 0
        var isFailing = false
        /// Number of records lost since the last report.
        var lostCount = 0
        var isStopping = false
    }

    private let settings: AuditSettings
    private let file: LogFile
    private let logger: Logger
    private let clock = RealClock()
    private let state = Mutex(State())

    /// Maximum number of bytes that may wait to be written. Further records are lost.
    private static let maxWaitingByteCount = 64 << 20
    /// Requests are rejected earlier, because those in progress still need space.
    private static let maxAcceptedByteCount = 32 << 20
    private static let retryNanoseconds: UInt64 = 200_000_000

    /// Opens the file. `start` starts the thread.
    init(_ settings: AuditSettings, logger: Logger) throws(ConfigurationError) {
        self.settings = settings
        self.logger = logger
        file = try LogFile(path: settings.path, rotation: settings.rotation, permissions: 0o600)
    }

    func start() {
        let worker = Worker<Job>(name: "audit") { [self] in
            { [self] job, _ in
                switch job {
                case .write(let line): write(line)
                case .reopen: file.reopen()
                }
            }
        }
        state.withLock { $0.worker = worker }
    }

    /// Writes all records and ends the thread.
    func stop() {
        let worker = state.withLock { state in
            state.isStopping = true
            return state.worker
        }
        worker?.stop()
    }

    /// Opens the path again after the file was renamed (SIGHUP).
    func reopen() { state.withLock { $0.worker }?.submit(.reopen) }

    /// The functions that the server calls.
    var output: AuditOutput {
        AuditOutput { [self] record in
            add(record.line(time: GoText.timestamp(clock.unixNanoseconds())))
        } acceptsRequests: { [self] in
            !settings.rejectsRequests
                || state.withLock { !$0.isFailing && $0.waitingByteCount <= Self.maxAcceptedByteCount }
        }
    }

    private func add(_ line: Bytes) {
        let worker = state.withLock { state -> Worker<Job>? in
            guard state.waitingByteCount + line.count <= Self.maxWaitingByteCount else {
                state.lostCount += 1
                return nil
            }
            state.waitingByteCount += line.count
            return state.worker
        }
        worker?.submit(.write(line))
    }

    // MARK: Thread

    private func write(_ line: Bytes) {
        var error = file.write(line)
        if error != 0 { report(error) }
        while error != 0, settings.rejectsRequests, state.withLock({ !$0.isStopping }) {
            Pause.sleep(nanoseconds: Self.retryNanoseconds)
            // An operator may have replaced the file.
            file.reopen()
            error = file.write(line)
        }
        let lostCount = state.withLock { state in
            state.waitingByteCount -= line.count
            state.isFailing = error != 0
            if error != 0 { state.lostCount += 1 }
            defer { if error == 0 { state.lostCount = 0 } }
            return error == 0 ? state.lostCount : 0
        }
        if lostCount > 0 {
            logger.error(
                "records of the audit log were lost",
                metadata: ["path": "\(settings.path)", "count": .stringConvertible(lostCount)])
        }
    }

    /// Logs the first of several failures in a row.
    private func report(_ error: Int32) {
        let wasFailing = state.withLock { state in
            defer { state.isFailing = true }
            return state.isFailing
        }
        if wasFailing { return }
        let reason = SystemError.text(error)
        logger.error(
            "failed to write the audit log", metadata: ["path": "\(settings.path)", "error": "\(reason)"])
    }
}
