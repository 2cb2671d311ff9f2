internal import Auth
internal import ClientAPI
internal import Environment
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

/// The flags in `FlagTable.additions`.
extension ProgramConfiguration {
    mutating func readAdditions(_ flags: FlagSet) throws(ConfigurationError) {
        func number(_ flag: String, max limit: Int = .max) throws(ConfigurationError) -> Int {
            guard flags.unsigned(flag) <= limit else { throw ConfigurationError("--\(flag) must not exceed \(limit)") }
            return Int(flags.unsigned(flag))
        }
        let frontEndCount = try number("grpc-front-ends", max: 64)
        server.frontEndCount = max(1, min(frontEndCount, server.maxFrontEndCount))
        if server.frontEndCount < frontEndCount {
            notes.append(Note("the memory suffices for fewer front ends", ["front-ends": "\(server.frontEndCount)"]))
        }
        let capacity = try number("overload-capacity-bytes")
        server.services.capacityByteCount = capacity > 0 ? capacity : .max
        // Admitted writes must fit.
        server.node.maxPendingWriteByteCount = max(
            server.node.maxPendingWriteByteCount, server.services.capacityByteCount / 2)
        server.prefixMetricsDepth = UInt32(try number("prefix-metrics-depth", max: 16))
        server.node.space.countsUsedSpace = flags.boolean("quota-counts-used-space")
        server.node.space.reservePercent = try number("quota-reserve-percent", max: 50)
        server.node.space.retainedRevisionCount = Int64(try number("quota-compaction-retention"))
        server.node.space.defragmentationPercent = try number("auto-defrag-free-percent", max: 99)
        server.node.space.disarmsAlarm = flags.boolean("auto-disarm-nospace")
        server.node.backups = try Self.backups(flags)
    }

    private static func backups(_ flags: FlagSet) throws(ConfigurationError) -> BackupSettings? {
        func nanoseconds(_ flag: String, min limit: Int64) throws(ConfigurationError) -> Int64 {
            guard flags.nanoseconds(flag) >= limit else {
                throw ConfigurationError("--\(flag) must be at least \(GoText.duration(limit))")
            }
            return flags.nanoseconds(flag)
        }
        guard !flags.text("backup-dir").isEmpty else {
            guard flags.text("backup-command").isEmpty else {
                throw ConfigurationError("--backup-command requires --backup-dir")
            }
            return nil
        }
        let second: Int64 = 1_000_000_000
        var settings = BackupSettings(directory: flags.text("backup-dir").absolutePath)
        settings.command = flags.text("backup-command")
        settings.intervalNanoseconds = UInt64(try nanoseconds("backup-interval", min: second / 10))
        settings.snapshotIntervalSeconds = try nanoseconds("backup-snapshot-interval", min: second) / second
        settings.retentionSeconds = try nanoseconds("backup-retention", min: second) / second
        return settings
    }
}

extension ProgramConfiguration {
    /// Reads `--auth-token`: `simple`, or `jwt` with options and key files (etcd v3.6 `server/auth/store.go`,
    /// `NewTokenProvider`, and `server/auth/options.go`). The errors are the most specific ones that etcd logs.
    mutating func readTokens(_ flags: FlagSet) throws(ConfigurationError) {
        let invalidOptions = ConfigurationError("auth: invalid auth options")
        let parts = GoText.split(flags.text("auth-token"))
        var options: [String: String] = [:]
        for part in parts.dropFirst() {
            let pair = part.split(separator: "=", omittingEmptySubsequences: false).map(String.init)
            guard pair.count == 2, options.updateValue(pair[1], forKey: pair[0]) == nil else { throw invalidOptions }
        }
        switch parts[0] {
        case "simple":
            notes.append(Note("simple token is not cryptographically signed"))
            return
        case "": return
        case "jwt": break
        default: throw invalidOptions
        }
        let unknown = options.keys.filter { !["sign-method", "pub-key", "priv-key", "ttl"].contains($0) }.sorted()
        if !unknown.isEmpty { notes.append(Note("unknown JWT options", ["keys": unknown.joined(separator: ",")])) }

        var lifetime: Int64 = 300_000_000_000
        if let text = options["ttl"], !text.isEmpty {
            guard let time = GoText.nanoseconds(text) else {
                throw ConfigurationError("time: invalid duration \(GoText.quoted(text))")
            }
            lifetime = time
        }
        let publicKey = try Self.readKey(options["pub-key"])
        let privateKey = try Self.readKey(options["priv-key"])
        if let path = options["priv-key"] { notePrivateKey(path) }
        if options["sign-method"] == "none" {
            throw ConfigurationError("unsupported signing method: *jwt.signingMethodNone")
        }
        guard let algorithm = TokenAlgorithm(rawValue: options["sign-method"] ?? "") else {
            throw ConfigurationError("auth: invalid auth signature method")
        }
        do throws(TokenKeyError) {
            let key = try OpenSSLTokenKey(algorithm, privateKey: privateKey, publicKey: publicKey)
            server.node.tokenSigner = TokenSigner(key: key, lifetimeSeconds: lifetime / 1_000_000_000)
        } catch {
            throw ConfigurationError("\(error)")
        }
    }

    private static func readKey(_ path: String?) throws(ConfigurationError) -> Bytes {
        guard let path, !path.isEmpty else { return [] }
        do throws(DiskError) {
            return try TextFile.readBytes(path)
        } catch {
            throw ConfigurationError("\(error)")
        }
    }
}
