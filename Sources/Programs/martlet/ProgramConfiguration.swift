internal import GRPCCore
internal import Node
internal import Platform
internal import Primitives
internal import Server

/// The validated configuration from flags, environment or configuration file. Names, defaults and meanings are etcd's
/// (etcd v3.6 `server/embed/config.go`).
struct ProgramConfiguration {
    var server: ServerConfiguration
    var log: LogSettings
    /// The audit log; nil for none.
    var audit: AuditSettings?
    /// Whether the process locks its memory (`--memory-mlock`).
    var locksMemory: Bool
    /// Messages about the configuration that are logged at the start.
    var notes: [Note]

    /// Reads and checks all flags.
    ///
    /// - Throws: `FlagError` or `ConfigurationError`: the first error that etcd would report.
    init(_ given: FlagSet, notes: [Note] = []) throws {
        var flags = given
        try flags.resolveAliases()
        let features = try Self.features(flags)
        self.notes = notes + Self.notes(of: flags) + Self.notes(of: features)
        log = try LogSettings(flags)
        audit = AuditSettings(flags)
        locksMemory = flags.boolean("memory-mlock")
        let name = flags.text("name")
        let directory = flags.text("data-dir")
        server = ServerConfiguration(
            dataDirectory: (directory.isEmpty ? "\(name).etcd" : directory).memberDirectoryPath)
        server.name = name
        server.features = features
        // All other values mean `basic` (etcd v3.6 `server/etcdserver/api/v3rpc/grpc.go`).
        server.grpc.measuresHandling = flags.text("metrics") == "extensive"
        server.node.walDirectory = flags.text("wal-dir").isEmpty ? nil : flags.text("wal-dir").memberDirectoryPath
        server.node.ignoresV2Data = flags.words("v2-deprecation").contains(FlagTable.skipV2Check)
        if name == "default" {
            self.notes.append(
                Note(
                    "it isn't recommended to use default name, please set a value for --name. Note that etcd might run "
                        + "into issue when multiple members have the same default name", ["name": name]))
        }
        if directory.isEmpty {
            self.notes.append(Note("'data-dir' was empty; using default", ["data-dir": server.dataDirectory]))
        }
        try readListeners(flags)
        try readCluster(flags)
        try readTimers(flags)
        try check(flags)
        try readTLSProtocols(flags)
        try readLimits(flags)
        try readAdditions(flags)
        try readTokens(flags)
        for flag in ["key-file", "peer-key-file", "peer-client-key-file", "discovery-key"] {
            notePrivateKey(flags.text(flag))
        }
    }

    /// Warns about a private key that all users of the system can read.
    mutating func notePrivateKey(_ path: String) {
        guard KeyFileAccess.isReadableByAll(path) else { return }
        notes.append(Note("all users of the system can read a private key", ["key-file": path]))
    }

    /// Returns warnings about flags that are deprecated or have no effect.
    private static func notes(of flags: FlagSet) -> [Note] {
        flags.given.flatMap { flag in
            var notes = flag.deprecation.map { [Note($0)] } ?? []
            switch flag.effect {
            case .none(let reason) where flags.differsFromDefault(flag.name):
                notes.append(Note("a flag has no effect", ["flag": flag.name, "reason": reason]))
            case .forgotten:
                notes.append(Note("ignored deprecated flag", ["flag-name": flag.name]))
            default: break
            }
            return notes
        }
    }

    /// Returns warnings about changed feature gates that have no effect.
    private static func notes(of features: FeatureGates) -> [Note] {
        FeatureGates.Gate.allCases.compactMap { gate in
            guard let reason = gate.reasonForNoEffect, features.isEnabled(gate) != gate.isOnByDefault else {
                return nil
            }
            return Note("a feature gate has no effect", ["feature-gate": gate.rawValue, "reason": reason])
        }
    }

    /// Returns the enabled features, from feature gates and from the deprecated flags for them (etcd v3.6
    /// `SetFeatureGatesFromExperimentalFlags`).
    private static func features(_ flags: FlagSet) throws(ConfigurationError) -> FeatureGates {
        var features = flags.gates("feature-gates")
        for flag in flags.given {
            guard case .gate(let name) = flag.effect, let gate = FeatureGates.Gate(rawValue: name) else { continue }
            // The priorities are those of `FlagSet.resolveAliases`.
            if features.isNamed(gate), !flags.isOnCommandLine(flag.name) { continue }
            if features.isNamed(gate), flags.isOnCommandLine("feature-gates") {
                let right = "--feature-gates=\(name)=\(features.isEnabled(gate))"
                throw ConfigurationError(
                    "cannot specify both flags: --\(flag.name)=\(flags.boolean(flag.name)) and \(right) at the same "
                        + "time, please just use \(right)")
            }
            features.set(gate, flags.boolean(flag.name))
        }
        return features
    }
}
