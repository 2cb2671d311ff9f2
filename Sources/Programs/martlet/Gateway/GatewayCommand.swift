internal import Glibc
internal import Logging
internal import Platform
internal import Server

/// The command `gateway start`: a TCP proxy in front of a cluster (etcd v3.6 `server/etcdmain/gateway.go`).
enum GatewayCommand {
    /// Runs the gateway until a signal ends the process.
    ///
    /// - Parameter arguments: The command line after `gateway`.
    /// - Returns: The exit code, if the gateway does not start.
    static func run(_ arguments: [String]) -> Int32 {
        let line = CobraCommandLine(arguments, switches: Set(GatewayFlags.table.filter(\.kind.isBoolean).map(\.name))) {
            $0.isEmpty && $1 == "start" ? $1 : nil
        }
        var flags = FlagSet(line.commands.isEmpty ? [] : GatewayFlags.table)
        do throws(FlagError) {
            if let word = line.malformed.first { throw .badSyntax(word) }
            try flags.parse(line.options.map(\.text))
            if line.commands.isEmpty { throw .help }
        } catch .help {
            print(GatewayFlags.usage)
            return 0
        } catch {
            StandardStream.error.write("\(error)\n\(GatewayFlags.usage)")
            return 1
        }
        do {
            try serve(try GatewayFlags(flags))
        } catch {
            StandardStream.error.write("\(error)\n")
            return 1
        }
    }

    private static func serve(_ flags: GatewayFlags) throws -> Never {
        // The first process of a container ignores signals that it does not handle.
        ProcessSignals.handle { _ in _exit(0) }
        let clock = RealClock()
        let log = Logger(label: "martlet") { _ in ZapLogHandler(level: .info, clock: clock, sink: LogSink()) }
        if !flags.rejections.isEmpty {
            log.warning(
                "failed to validate discovered endpoints",
                metadata: ["error": "\(flags.rejections.joined(separator: ","))"])
        }
        let interval = GoText.duration(flags.retryNanoseconds)
        let gateway = Gateway(endpoints: flags.endpoints, retryNanoseconds: flags.retryNanoseconds) { event in
            switch event {
            case .deactivated(let endpoint, let reason):
                log.warning(
                    "deactivated endpoint",
                    metadata: ["address": "\(endpoint)", "interval": "\(interval)", "error": "\(reason)"])
            case .retryFailed(let endpoint, let reason):
                log.warning(
                    "failed to activate endpoint (stay inactive for another interval)",
                    metadata: ["address": "\(endpoint)", "interval": "\(interval)", "error": "\(reason)"])
            case .activated(let endpoint): log.info("activated", metadata: ["address": "\(endpoint)"])
            }
        }
        try gateway.listen(host: flags.listenHost, port: flags.listenPort)
        _ = SystemdNotification.ready(socket: ProcessEnvironment.variables["NOTIFY_SOCKET"])
        log.info(
            "ready to proxy client requests",
            metadata: ["endpoints": .array(flags.endpoints.map { .string("\($0)") })])
        while true { pause() }
    }
}
