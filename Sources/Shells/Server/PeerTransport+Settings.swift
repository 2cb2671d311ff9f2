internal import Edge
internal import Environment
internal import Logging
internal import Node
internal import PeerTransport
internal import Primitives

extension PeerTransportSettings {
    /// Creates the settings from the configuration. The transport's log lines go to the server's log.
    init(_ configuration: ServerConfiguration, disk: any Disk, clock: any Clock) {
        self.init(disk: disk, snapshotDirectory: configuration.node.snapDirectory, clock: clock)
        // etcd's timeout: one second for the network plus the election timeout (etcd v3.6 `server/config/config.go`,
        // `peerDialTimeout`).
        dialer.connectNanoseconds = 1_000_000_000 + configuration.node.electionTimeoutNanoseconds
        dialer.localHost = configuration.peerSourceHost
        acceptor = configuration.acceptor
        let logger = configuration.logger
        log = { line in logger.log(line) }
    }
}

extension Logger {
    fileprivate func log(_ line: PeerLogLine) {
        let level: Logger.Level =
            switch line.level {
            case .debug: .debug
            case .info: .info
            case .warning: .warning
            case .error: .error
            }
        log(
            level: level, "\(line.message)",
            metadata: Dictionary(line.fields.map { ($0.name, .string($0.text)) }) { first, _ in first })
    }
}
