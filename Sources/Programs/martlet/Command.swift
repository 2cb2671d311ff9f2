internal import ClientAPI
internal import Environment
internal import GRPCCore
internal import Glibc
internal import Logging
internal import Platform
internal import Primitives
internal import Server
internal import Synchronization

/// The command line interface, with etcd's messages and exit codes (etcd v3.6 `server/etcdmain`).
enum Command {
    /// Runs the server until shutdown, or prints the requested information.
    ///
    /// - Parameter arguments: The command line without the program's name. A link named `etcd` works, too.
    /// - Returns: The exit code: 2 for a syntax error in the command line, 1 for an invalid configuration or a failure.
    static func run(_ arguments: [String], environment: [String: String]) -> Int32 {
        switch arguments.first {
        case "gateway": return GatewayCommand.run(Array(arguments.dropFirst()))
        case "grpc-proxy":
            StandardStream.error.write(
                "grpc-proxy is not supported: use `gateway start`, or run etcd's own grpc-proxy in front of this server\n"
            )
            return 1
        default: break
        }
        var flags = FlagSet()
        do throws(FlagError) {
            try flags.parse(arguments)
        } catch .help {
            print(FlagHelp.usage + FlagHelp.flags)
            return 0
        } catch {
            if error.isSyntaxError {
                StandardStream.error.write("\(error)\n\(FlagHelp.usage)")
                return 2
            }
            return report(error)
        }
        if flags.boolean("version") {
            print(versionText)
            return 0
        }
        do {
            return try serve(try configuration(flags, environment), arguments)
        } catch {
            return report(error)
        }
    }

    /// Reads the configuration from the configuration file if there is one, otherwise from the flags and the
    /// environment.
    static func configuration(_ given: FlagSet, _ environment: [String: String]) throws -> ProgramConfiguration {
        let path = given.text("config-file")
        let file = path.isEmpty ? environment["ETCD_CONFIG_FILE"] ?? "" : path
        if file.isEmpty {
            var flags = given
            let notes = try flags.readEnvironment(environment)
            return try ProgramConfiguration(flags, notes: notes)
        }
        let (flags, notes) = try ConfigurationFile.read(ConfigurationFile.text(of: try TextFile.readBytes(file)))
        let loaded = Note(
            "loaded server configuration, other configuration command line flags and environment variables will be "
                + "ignored if provided", ["path": file], isWarning: false)
        return try ProgramConfiguration(flags, notes: [loaded] + notes)
    }

    private static func serve(_ configuration: ProgramConfiguration, _ arguments: [String]) throws -> Int32 {
        // `docker run -t` gives a terminal to programs whose log is parsed. Under another name, they expect etcd's log.
        let isInteractive = StandardStream.error.isTerminal && ProcessArguments.programName == "martlet"
        let format = configuration.log.format(isInteractive: isInteractive)
        let sink = LogSink(try LogOutputs(configuration.log))
        let handler = ZapLogHandler(level: configuration.log.level, format: format, clock: RealClock(), sink: sink)
        let log = Logger(label: "martlet") { _ in handler }
        var settings = configuration.server
        settings.logger = log
        let audit = try configuration.audit.map { settings in try AuditLog(settings, logger: log) }
        settings.services.audit = audit?.output
        let server = Server(settings)
        var hangUp: (@Sendable () -> Void)?
        if let audit { hangUp = { audit.reopen() } }
        let isReady = Atomic(false)
        // Signals must be configured before other threads start.
        ProcessSignals.handle(hangUp: hangUp) { signal in
            // A start cannot be interrupted while it waits for the disk.
            if !isReady.load(ordering: .relaxed) { limitExit(code: 0, log) }
            log.info("received signal; shutting down", metadata: ["signal": "\(signal)"])
            server.shutdown()
        }
        sink.start(reportingTo: log)
        defer { sink.stop() }
        audit?.start()
        defer { audit?.stop() }
        // gRPC's own log lines would mix with the server's lines in a format that tools cannot parse.
        GRPCLog.redirect { severity, text in
            log.log(level: severity == .error ? .error : .debug, "\(text)")
        }
        log.info("Running: ", metadata: ["args": .array(redacted(arguments).map { .string($0) })])
        for note in configuration.notes {
            log.log(
                level: note.isWarning ? .warning : .info, "\(note.message)",
                metadata: note.fields.mapValues { .string($0) })
        }
        if configuration.locksMemory { try MemoryLock.lock() }
        let socket = ProcessEnvironment.variables["NOTIFY_SOCKET"]
        do throws(ServerError) {
            try server.run {
                isReady.store(true, ordering: .relaxed)
                notifySupervisor(socket, log)
                if format == .text, let url = server.clientURLs.first { welcome(url) }
            } whenStopping: { hasFailed in
                limitExit(code: hasFailed ? 1 : 0, log)
            }
            return 0
        } catch {
            // The server has logged the error.
            return 1
        }
    }

    /// Ends the process after ten seconds, if it still waits for a thread. A blocked disk, a stalled log or an
    /// expensive job must not keep a stopped member alive. Every acknowledged write is in the WAL.
    private static func limitExit(code: Int32, _ log: Logger) {
        // At the limit of threads, the shutdown continues without a deadline.
        _ = createThread(name: "exit") {
            Pause.sleep(nanoseconds: 9_000_000_000)
            log.warning("exiting without waiting for the remaining threads")
            Pause.sleep(nanoseconds: 1_000_000_000)
            _exit(code)
        }
    }

    /// Returns a command line without the value of `--discovery-password`.
    private static func redacted(_ arguments: [String]) -> [String] {
        let flag = "discovery-password"
        return zip([""] + arguments, arguments).map { previous, word in
            if previous.drop(while: { $0 == "-" }) == flag { return "***" }
            return word.drop { $0 == "-" }.hasPrefix(flag + "=") ? "--\(flag)=***" : word
        }
    }

    /// Shows people at a terminal what they can do next.
    private static func welcome(_ url: ServerURL) {
        StandardStream.error.write(
            """

            Clients can connect to \(url.text). For example:

                etcdctl --endpoints \(url.text) put greeting hello

            Press Ctrl-C to stop the server.


            """)
    }

    /// Notifies systemd that clients are served, if it requested this.
    private static func notifySupervisor(_ socket: String?, _ log: Logger) {
        guard let socket else { return }
        @Sendable func notify() {
            switch SystemdNotification.ready(socket: socket) {
            case .notWanted: break
            case .sent: log.info("successfully notified init daemon")
            case .failed(let number):
                log.error("failed to notify systemd for readiness", metadata: ["error": "\(SystemError.text(number))"])
            }
        }
        // The supervisor's queue can be full. The member itself waits for it only at the limit of threads.
        if createThread(name: "notify", notify) != 0 { notify() }
    }

    /// Logs a configuration error. The configured log outputs do not exist yet.
    ///
    /// - Returns: The exit code.
    private static func report(_ error: any Error) -> Int32 {
        let clock = RealClock()
        let logger = Logger(label: "martlet") { _ in ZapLogHandler(level: .info, clock: clock, sink: LogSink()) }
        logger.warning("failed to verify flags", metadata: ["error": "\(error)"])
        return 1
    }

    /// The output of `--version`. The first line is etcd's, because tools parse it.
    private static var versionText: String {
        """
        etcd Version: \(EtcdVersion.presented)
        Martlet Version: \(MartletVersion.current)
        Swift Version: \(MartletVersion.swift)
        """
    }
}
