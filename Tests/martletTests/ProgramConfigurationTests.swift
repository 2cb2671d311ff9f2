import ClientAPI
import Edge
import HTTP
import HTTP2Filter
import Logging
import Node
import Primitives
import Testing

@testable import GRPCCore
@testable import Server
@testable import martlet

@Suite struct ProgramConfigurationTests {
    private func configuration(
        _ arguments: [String], _ environment: [String: String] = [:]
    ) throws -> ProgramConfiguration {
        var flags = FlagSet()
        try flags.parse(arguments)
        return try Command.configuration(flags, environment)
    }

    private func error(_ arguments: [String], _ environment: [String: String] = [:]) -> String? {
        do {
            _ = try configuration(arguments, environment)
            return nil
        } catch {
            return "\(error)"
        }
    }

    @Test func defaultsAreEtcds() throws {
        let configuration = try configuration([])
        #expect(configuration.server.node.name == "default")
        #expect(configuration.server.node.dataDirectory.hasPrefix("/"))
        #expect(configuration.server.node.dataDirectory.hasSuffix("/default.etcd"))
        #expect(configuration.server.advertisedClientURLs?.map(\.text) == ["http://localhost:2379"])
        #expect(configuration.server.advertisedPeerURLs?.map(\.text) == ["http://localhost:2380"])
        #expect(
            try configuration.server.clientListenURLs.map { try $0.listenAddress() }
                == [ListenAddress(host: "localhost", port: 2379)])
        #expect(configuration.server.access.hosts == nil && configuration.server.access.origins == nil)
        #expect(configuration.log == LogSettings())
        #expect(try configuration.server.features == FeatureGates(parsing: ""))
        #expect(configuration.server.node.requestTimeoutNanoseconds == 7_000_000_000)
        #expect(configuration.server.node.snapshotEntryCount == 10_000 && configuration.server.node.maxWALCount == 5)
        #expect(configuration.server.services.quotaByteCount == 2_147_483_648)
        #expect(configuration.server.grpc.http2.maxMessageByteCount == 1_572_864 + 512 * 1024)
        #expect(configuration.notes.count == 4)
    }

    @Test func flagsAndVariablesReachTheSettings() throws {
        let configuration = try configuration(
            [
                "--name=m1", "--listen-client-urls", "http://127.0.0.1:4001, http://[::1]:4002,unix:///run/m.sock",
                "--advertise-client-urls", "http://10.0.0.1:4001", "--initial-advertise-peer-urls=http://10.0.0.1:2380",
                "--initial-cluster", "m1=http://10.0.0.1:2380", "--quota-backend-bytes=-1", "--max-request-bytes=1000",
                "--wal-dir=/fast", "--log-level=warn", "--election-timeout=2000", "--max-wals=0",
                "--host-whitelist=b,a", "--cors=http://x:1",
            ],
            ["ETCD_DATA_DIR": "/data", "ETCD_BACKEND_BATCH_INTERVAL": "10ms", "ETCD_MAX_TXN_OPS": "9"])
        #expect(configuration.server.node.dataDirectory == "/data" && configuration.server.node.logDirectory == "/fast")
        #expect(
            try configuration.server.clientListenURLs.map { try $0.listenAddress() } == [
                .tcp(host: "127.0.0.1", port: 4001), .tcp(host: "::1", port: 4002), .unixSocket(path: "/run/m.sock"),
            ])
        #expect(
            configuration.server.access.hosts == ["a", "b"] && configuration.server.access.origins == ["http://x:1"])
        #expect(
            configuration.server.node.requestTimeoutNanoseconds == 9_000_000_000
                && configuration.server.node.maxWALCount == .max)
        #expect(configuration.server.node.commitIntervalNanoseconds == 10_000_000)
        #expect(
            configuration.server.services.maxTxnOperationCount == 9 && configuration.server.services.quotaByteCount == 0
        )
        #expect(configuration.server.node.quotaByteCount == -1 && configuration.server.node.maxRequestByteCount == 1000)
        #expect(configuration.log.level == .warning)
    }

    @Test(arguments: [
        (
            ["--listen-client-urls=http://127.0.0.1:1"],
            "--advertise-client-urls is required when --listen-client-urls is set explicitly"
        ),
        (
            ["--listen-client-urls=http://example.com:1", "--advertise-client-urls=http://a:1"],
            "expected IP in URL for binding (http://example.com:1)"
        ),
        (
            ["--listen-client-urls=ftp://a:1"],
            "invalid value \"ftp://a:1\" for flag -listen-client-urls: "
                + "URL scheme must be http, https, unix, or unixs: ftp://a:1"
        ),
        (
            ["--listen-peer-urls=http://127.0.0.1:1/x"],
            "invalid value \"http://127.0.0.1:1/x\" for flag -listen-peer-urls: "
                + "URL must not contain a path: http://127.0.0.1:1/x"
        ),
        (["--initial-cluster-state=bad"], "invalid value \"bad\" for flag -initial-cluster-state: invalid value"),
        (["--log-level=loud"], "unrecognized level: \"loud\""),
        (
            ["--listen-peer-urls=https://127.0.0.1:1"],
            "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented"
        ),
        (
            ["--peer-cert-file=f", "--peer-cert-allowed-cn=a,b", "--peer-cert-allowed-hostname=c"],
            #"AllowedCNs and AllowedHostnames are mutually exclusive (cns=["a" "b"], hostnames=["c"])"#
        ),
        (
            ["--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1"],
            "TLS key/cert (--cert-file, --key-file) must be provided for client url https://127.0.0.1:1 with HTTPS scheme"
        ),
        (
            ["--listen-metrics-urls=https://127.0.0.1:1"],
            "cannot listen on TLS for 127.0.0.1:1: KeyFile and CertFile are not presented"
        ),
        (
            [
                "--cipher-suites=TLS_RSA_WITH_RC4_128_SHA", "--tls-max-version=TLS1.2", "--cert-file=a", "--key-file=b",
                "--listen-client-urls=https://127.0.0.1:1", "--advertise-client-urls=https://127.0.0.1:1",
            ],
            "--cipher-suites contains no supported cipher suite of TLS 1.2, and TLS 1.3 is disabled"
        ),
        (
            ["--auto-tls", "--self-signed-cert-validity=0"],
            "selfSignedCertValidity is invalid,it should be greater than 0"
        ),
        (["--cipher-suites=x"], #"unexpected TLS cipher suite "x""#),
        (
            ["--tls-min-version=TLS1.3", "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"],
            "cipher suites cannot be configured when only TLS1.3 is enabled"
        ),
        (
            ["--feature-gates=Foo=true"],
            "invalid value \"Foo=true\" for flag -feature-gates: unrecognized feature gate: Foo"
        ),
        (
            ["--feature-gates=LeaseCheckpoint"],
            "invalid value \"LeaseCheckpoint\" for flag -feature-gates: missing bool value for LeaseCheckpoint"
        ),
        (
            ["--feature-gates=LeaseCheckpointPersist=true"],
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"
        ),
        (
            ["--feature-gates=LeaseCheckpoint=true", "--experimental-enable-lease-checkpoint=false"],
            "cannot specify both flags: --experimental-enable-lease-checkpoint=false and "
                + "--feature-gates=LeaseCheckpoint=true at the same time, please just use "
                + "--feature-gates=LeaseCheckpoint=true"
        ),
        (
            ["--experimental-max-learners=2", "--max-learners=2"],
            "cannot set --experimental-max-learners and --max-learners at the same time, please use --max-learners only"
        ),
        (
            ["--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"],
            "min version (TLS1.3) is greater than max version (TLS1.2)"
        ),
        (["--log-outputs=stderr,default"], "multi logoutput for \"default\" is not supported yet"),
        (["--log-format=xml"], "unknown log format: xml, supported values json, console"),
        (["--compact-hash-check-time=0"], "--compact-hash-check-time must be >0 (set to 0s)"),
        (
            ["--discovery-endpoints=a:1,", "--discovery-token=t"],
            "--discovery-endpoints must not contain empty endpoints"
        ),
        (["--discovery-token=t"], "both --discovery-token and --discovery-endpoints must be set"),
        (["--etcd-version=3.5"], "invalid value \"3.5\" for flag -etcd-version: invalid value"),
    ])
    func invalidConfigurations(arguments: [String], text: String) {
        #expect(error(arguments) == text)
    }

    @Test func restrictionsWithoutRequiredCertificatesCauseAWarning() throws {
        let arguments = [
            "--listen-peer-urls=https://127.0.0.1:1", "--peer-cert-file=a", "--peer-key-file=b", "--peer-crl-file=c",
        ]
        let warning = "certificates of clients are restricted, but not required; set --peer-client-cert-auth"
        #expect(try configuration(arguments).notes.contains { $0.message == warning })
        #expect(try !configuration(arguments + ["--peer-client-cert-auth"]).notes.contains { $0.message == warning })
    }

    @Test(arguments: ["TLS_AES_128_GCM_SHA256", "TLS_RSA_WITH_RC4_128_SHA"])
    func unusableCipherSuitesCauseAWarning(suite: String) throws {
        let configuration = try configuration(["--cipher-suites=\(suite)", "--tls-max-version=TLS1.2"])
        let protocols = configuration.server.clientCertificates.protocols
        #expect(!protocols.acceptsTLS12 && !protocols.acceptsTLS13)
        #expect(configuration.notes.contains { $0.message.hasSuffix("all TLS handshakes will fail") })
    }

    @Test(arguments: [("https", "http", true), ("http", "https", false)])
    func onlyAURLForHTTPNeedsAUsableCipherSuite(grpcScheme: String, httpScheme: String, starts: Bool) {
        let arguments = [
            "--cipher-suites=TLS_AES_128_GCM_SHA256", "--tls-max-version=TLS1.2", "--cert-file=a", "--key-file=b",
            "--listen-client-urls=\(grpcScheme)://127.0.0.1:1", "--advertise-client-urls=\(grpcScheme)://127.0.0.1:1",
            "--listen-client-http-urls=\(httpScheme)://127.0.0.1:2",
        ]
        #expect(((try? configuration(arguments)) != nil) == starts)
    }

    /// The scheme of the first endpoint decides whether TLS is used. Without a scheme, the flags do.
    @Test(arguments: [
        (["--discovery-endpoints=http://a:1", "--discovery-insecure-transport=false"], false),
        (["--discovery-endpoints=https://a:1"], true), (["--discovery-endpoints=a:1"], false),
        (["--discovery-endpoints=a:1", "--discovery-insecure-transport=false"], true),
        (["--discovery-endpoints=a:1", "--discovery-cacert=a"], true),
    ])
    func discoveryOverTLS(arguments: [String], isSecure: Bool) throws {
        let source = try configuration(arguments + ["--discovery-token=t"]).server.bootstrap.source
        guard case .registry(let registry) = source else { throw ConfigurationError("\(source)") }
        #expect((registry.certificates != nil) == isSecure)
    }

    @Test func sourcesOfTheInitialMembers() throws {
        let alone = try configuration(["--name=m", "--initial-advertise-peer-urls=http://b:2,http://a:1"])
        #expect(alone.server.bootstrap.source == .onlyThisMember && !alone.server.bootstrap.isExisting)
        #expect(alone.server.advertisedPeerURLs?.map(\.text) == ["http://a:1", "http://b:2"])
        let list = "default=http://localhost:2380,other=http://a:2380"
        let joining = try configuration(["--initial-cluster", list, "--initial-cluster-state=existing"])
        #expect(joining.server.bootstrap.source == .members(list) && joining.server.bootstrap.isExisting)
        #expect(
            try configuration(["--discovery-srv=x.test", "--discovery-srv-name=y"]).server.bootstrap.source
                == .services(domain: "x.test", suffix: "y"))
        var registry = RegistrySettings(endpoints: ["a:1", "b:1"], token: "t")
        registry.user = "u"
        registry.password = "p"
        registry.requestTimeoutNanoseconds = 4_000_000_000
        let discovering = try configuration([
            "--discovery-endpoints=b:1,a:1", "--discovery-token=t", "--discovery-user=u", "--discovery-password=p",
            "--discovery-dial-timeout=1s", "--discovery-request-timeout=3s",
        ])
        #expect(discovering.server.bootstrap.source == .registry(registry))
    }

    @Test(
        arguments: [
            ("2s", "6s", [10_000, 6000]), ("1m", "0", [60_000, 20_000]), ("1ns", "1ns", [10_000, 1]),
            ("10000h", "10000h", [.max, .max]), ("0", "6s", nil), ("-1s", "6s", nil),
        ] as [(String, String, [Int32]?)])
    func pingsOfDiscovery(time: String, timeout: String, milliseconds: [Int32]?) throws {
        let source = try configuration([
            "--discovery-endpoints=a:1", "--discovery-token=t", "--discovery-keepalive-time=\(time)",
            "--discovery-keepalive-timeout=\(timeout)",
        ]).server.bootstrap.source
        let registry: RegistrySettings? = if case .registry(let registry) = source { registry } else { nil }
        #expect(
            try #require(registry).keepalive.map { [$0.intervalMilliseconds, $0.timeoutMilliseconds] } == milliseconds)
    }

    @Test func presentedEtcdVersion() throws {
        #expect(try configuration([]).server.node.etcdVersion == nil)
        #expect(try configuration(["--etcd-version=auto"]).server.node.etcdVersion == nil)
        #expect(try configuration(["--etcd-version=3.6"]).server.node.etcdVersion == .presented)
        #expect(try configuration(["--etcd-version=3.7"]).server.node.etcdVersion == .presented37)
        #expect(try configuration(["--force-new-cluster"]).server.node.forcesNewCluster)
    }

    @Test(arguments: FlagTable.additions.map(\.name))
    func ownSettingsHaveTheirOwnNames(name: String) throws {
        let suffix = name.uppercased().replacing("-", with: "_")
        var flags = FlagSet()
        #expect(
            try flags.readEnvironment(["ETCD_\(suffix)": "7"]).map(\.message) == ["unrecognized environment variable"])
        #expect(try flags.given.isEmpty && ConfigurationFile.read("\(name): 7").flags.given.isEmpty)
        #expect(flags.flag(name)?.variable == "MARTLET_\(suffix)" && ConfigurationKeys.flags["martlet.\(name)"] == name)
    }

    @Test func ownSettingsTakeEffect() throws {
        let variables = try configuration([], ["MARTLET_BACKUP_DIR": "/b", "MARTLET_NAME": "m"])
        #expect(variables.server.node.backups?.directory == "/b" && variables.server.name == "default")
        #expect(
            variables.notes.contains(
                Note("unrecognized environment variable", ["environment-variable": "MARTLET_NAME=m"])))
        let file = try ProgramConfiguration(ConfigurationFile.read("martlet: {backup-dir: /b}").flags)
        #expect(file.server.node.backups?.directory == "/b")
        let unknown = Note("unrecognized key in the configuration file", ["key": "martlet"])
        #expect(try ConfigurationFile.read("martlet: 1").notes == [unknown])
    }

    @Test func variablesWithInvalidURLsAreNamed() {
        #expect(
            error([], ["ETCD_LISTEN_PEER_URLS": "ftp://a:1"])
                == "invalid value \"ftp://a:1\" for ETCD_LISTEN_PEER_URLS: "
                + "URL scheme must be http, https, unix, or unixs: ftp://a:1")
    }

    @Test(
        arguments: [
            ("0", true, 0), ("", true, 0), ("5", true, 18_000_000_000_000), ("5m", true, 300_000_000_000),
            ("1000", false, 1000),
            ("9223372036854775807", true, .max),
        ] as [(String, Bool, Int64)])
    func retentions(text: String, isPeriodic: Bool, value: Int64) throws {
        let mode = isPeriodic ? "periodic" : "revision"
        let node = try configuration(["--auto-compaction-retention", text, "--auto-compaction-mode", mode]).server.node
        #expect(node.autoCompactionRetention == value)
        #expect(node.autoCompactionMode == (isPeriodic ? .periodic : .revision))
    }

    @Test(arguments: ["x", "-5", "1.5"])
    func invalidRetentions(text: String) {
        #expect(
            error(["--auto-compaction-retention", text])
                == "error parsing CompactionRetention: time: invalid duration \"\(text)\"")
    }

    @Test func featureGatesAndTheirOldFlags() throws {
        let gates = try configuration([
            "--feature-gates", "AllAlpha=true,PriorityRequest=false",
            "--experimental-txn-mode-write-with-shared-buffer=0",
        ])
        .server.features
        #expect(gates.isEnabled(.leaseCheckpoint) && gates.isEnabled(.compactHashCheck))
        #expect(!gates.isEnabled(.priorityRequest) && !gates.isEnabled(.txnModeWriteWithSharedBuffer))
        #expect(gates.isEnabled(.fastLeaseKeepAlive))
    }

    @Test func repeatedFeatureGatesAccumulate() throws {
        let node = try configuration([
            "--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=true", "--feature-gates=CompactHashCheck=true",
            "--feature-gates=LeaseCheckpoint=false", "--feature-gates=",
        ]).server.node
        #expect(node.checksCorruptionAtStart && node.checksCompactionHashes && !node.checkpointsLeases)
        let all = try configuration(["--feature-gates=AllAlpha=true", "--feature-gates=AllAlpha=false"]).server.features
        #expect(all.isEnabled(.initialCorruptCheck))
    }

    @Test func aListOfURLsIsKeptForAnEmptyValueOrOneOfItsURLs() throws {
        let server = try configuration([
            "--listen-peer-urls=", "--cors=http://a:1,http://b:1", "--cors=http://a:1",
            "--advertise-client-urls=http://a:1,http://b:1", "--advertise-client-urls=http://b:1",
        ]).server
        #expect(server.peerListenURLs == [.defaultPeer] && server.access.origins?.count == 2)
        #expect(server.advertisedClientURLs?.count == 2)
    }

    @Test func smallValuesHaveEtcdsMeaning() throws {
        let server = try configuration(["--auth-token-ttl=0", "--grpc-keepalive-interval=1ms"]).server
        #expect(
            server.node.tokenLifetimeNanoseconds == 300_000_000_000
                && server.grpc.http2.keepaliveIntervalNanoseconds == 1_000_000_000
        )
    }

    @Test func variablesCanContainOldAndNewNames() throws {
        let variables = [
            "ETCD_EXPERIMENTAL_MAX_LEARNERS": "2", "ETCD_MAX_LEARNERS": "3",
            "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK": "false",
            "ETCD_FEATURE_GATES": "InitialCorruptCheck=true",
        ]
        let node = try configuration([], variables).server.node
        #expect(node.maxLearnerCount == 3 && node.checksCorruptionAtStart)
        let old = try configuration(
            ["--experimental-max-learners=4", "--experimental-initial-corrupt-check=0"], variables
        ).server.node
        #expect(old.maxLearnerCount == 4 && !old.checksCorruptionAtStart)
    }

    @Test func flagsOfEtcd35AreAccepted() throws {
        let notes = try configuration(["--enable-v2", "--proxy=off", "--v2-deprecation=not-yet"], ["ETCD_PROXY": "on"])
            .notes
        #expect(notes.contains(Note("a flag has no effect", ["flag": "enable-v2", "reason": "there is no v2 API"])))
        #expect(error(["--proxy=on"]) == "invalid value \"on\" for flag -proxy: invalid value")
    }

    @Test func flagsWithoutEffectAreLogged() throws {
        let notes = try configuration(["--name=m", "--unsafe-no-fsync", "--pre-vote", "--experimental-max-learners=3"])
            .notes
        #expect(
            notes.contains(
                Note(
                    "a flag has no effect", ["flag": "unsafe-no-fsync", "reason": "all data is always synced"]))
        )
        #expect(!notes.contains { $0.fields["flag"] == "pre-vote" })
        #expect(notes.contains { $0.message.hasPrefix("--experimental-max-learners is deprecated") })
    }

    @Test func logRotationIsRead() throws {
        let json = #"{"maxsize": 2, "maxage": 3, "maxbackups": 4, "LocalTime": true, "compress": null, "unknown": 1}"#
        let log = try configuration([
            "--enable-log-rotation", "--log-outputs=stderr,/tmp/m.log", "--log-rotation-config-json", json,
        ]).log
        #expect(log.outputs == [.file(path: "/tmp/m.log"), .standardError])
        #expect(log.rotation?.maxByteCount == 2 << 20 && log.rotation?.maxAgeDays == 3)
        #expect(log.rotation?.maxBackupCount == 4 && log.rotation?.usesLocalTime == true)
        for bad in [
            "{bad", "3", #"{"maxsize": "x"}"#, #"{"maxage": 1.5}"#, #"{"compress": "x"}"#, #"{"localtime": 1}"#,
        ] {
            let text = error(["--enable-log-rotation", "--log-outputs=a.log", "--log-rotation-config-json", bad])
            #expect(text?.contains("log rotation") == true, "\(bad)")
        }
    }

    @Test func exitCodes() {
        #expect(Command.run(["--version"], environment: [:]) == 0)
        #expect(Command.run(["--help"], environment: [:]) == 0)
        #expect(Command.run(["--foo"], environment: [:]) == 2)
        #expect(Command.run(["extra"], environment: [:]) == 1)
        #expect(Command.run([], environment: ["ETCD_MAX_WALS": "x"]) == 1)
    }
}
