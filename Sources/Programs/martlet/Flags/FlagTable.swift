internal import Server

/// All flags of etcd 3.6 with etcd's defaults (etcd v3.6 `server/embed/config.go`, `server/etcdmain/config.go`) and
/// their effect in Martlet. The parser, the environment, the configuration file, `--help` and `docs/flags.md` are based
/// on this table.
enum FlagTable {
    static let byGroup: [(group: Flag.Group, flags: [Flag])] = [
        (.general, general), (.member, member), (.clustering, clustering), (.security, security), (.auth, auth),
        (.monitoring, monitoring), (.logging, logging), (.tracing, tracing), (.features, features), (.unsafe, unsafe),
        (.additions, additions), (.deprecated, deprecated),
    ]

    static let all: [Flag] = byGroup.flatMap(\.flags) + [clientCommonNames]

    private static let clientCommonNames = Flag(
        "client-cert-allowed-cn", .words, "", "Permitted common names in client certificates."
    ).from(.file)

    static let defaultRotation =
        #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#

    static let general: [Flag] = [
        Flag(
            "config-file", .text, "",
            "Path to a configuration file in YAML or JSON. All other flags, and the environment, are then ignored."),
        Flag("version", .boolean, "false", "Print the version and exit."),
    ]

    static let member: [Flag] = [
        Flag("name", .text, "default", "Human-readable name of this member."),
        Flag("data-dir", .text, "", "Path to the data directory. Empty for ${name}.etcd in the working directory."),
        Flag("wal-dir", .text, "", "Path to a separate directory for the write-ahead log."),
        Flag(
            "snapshot-count", .integer(.uint64), "10000",
            "Maximum number of applied entries between two snapshot records in the log.",
            deprecation: "--snapshot-count is deprecated in 3.6 and will be decommissioned in 3.7."),
        Flag(
            "snapshot-catchup-entries", .integer(.uint64), "5000",
            "Number of entries before a snapshot that are kept in memory for slow followers, up to 64 MiB. A cluster of one "
                + "member keeps none."),
        Flag("heartbeat-interval", .integer(.uint), "100", "Time in milliseconds between two heartbeats of a leader."),
        Flag(
            "election-timeout", .integer(.uint), "1000",
            "Time in milliseconds without a leader after which a member campaigns. Requests time out after 5 s plus "
                + "twice this time."),
        Flag(
            "initial-election-tick-advance", .boolean, "true",
            "Whether a starting member campaigns earlier. A cluster of one member always does."),
        Flag(
            "listen-peer-urls", .urls, "http://localhost:2380",
            "URLs to listen on for other members: http://address:port, unix://path, or with TLS https:// and unixs://."),
        Flag(
            "listen-client-urls", .urls, "http://localhost:2379",
            "URLs to listen on for clients: http://address:port, unix://path, or with TLS https:// and "
                + "unixs://. They serve gRPC, and also HTTP unless --listen-client-http-urls is set."),
        Flag(
            "listen-client-http-urls", .urls, "",
            "URLs to listen on for HTTP clients. The URLs in --listen-client-urls then serve only gRPC."),
        Flag(
            "max-snapshots", .integer(.uint), "5", "Maximum number of .snap files to keep (0 is unlimited).",
            deprecation: "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."),
        Flag("max-wals", .integer(.uint), "5", "Maximum number of log segments to keep (0 is unlimited)."),
        Flag(
            "memory-mlock", .boolean, "false",
            "Whether to lock the memory of the process, so that it is not swapped out. This requires permission."),
        Flag(
            "quota-backend-bytes", .integer(.int64), "0",
            "Size of the database in bytes above which writes are rejected (0 is 2 GiB, negative is unlimited)."),
        Flag(
            "backend-bbolt-freelist-type", .text, "map", "Data structure of bbolt's list of free pages: array or map.",
            .none("Martlet has its own data structure; the file format is the same")),
        Flag(
            "backend-batch-interval", .duration, "0s", "Maximum time between two commits of the database (0 is 100 ms)."
        ),
        Flag(
            "backend-batch-limit", .integer(.int), "0",
            "Number of changes that triggers a commit of the database (0 is 10000)."),
        Flag("max-txn-ops", .integer(.uint), "128", "Maximum number of operations in a transaction."),
        Flag("max-request-bytes", .integer(.uint), "1572864", "Maximum size of a client's request in bytes."),
        Flag(
            "max-concurrent-streams", .count32, "4294967295",
            "Maximum number of concurrent streams of a client connection (0 is unlimited)."),
        Flag(
            "enable-grpc-gateway", .boolean, "true", "Whether to serve the JSON gateway of the gRPC services."),
        Flag(
            "grpc-keepalive-min-time", .duration, "5s",
            "Minimum time between two pings of a client."),
        Flag(
            "grpc-keepalive-interval", .duration, "2h0m0s",
            "Idle time after which the server pings a client (0 is never)."),
        Flag(
            "grpc-keepalive-timeout", .duration, "20s",
            "Time after a ping without a response after which a client is disconnected."),
        Flag(
            "socket-reuse-port", .boolean, "false",
            "Whether to set SO_REUSEPORT, so that several processes can listen on the same port."),
        Flag(
            "socket-reuse-address", .boolean, "false",
            "Whether to set SO_REUSEADDR, so that an address in state TIME_WAIT can be used.",
            .none("it is always set, as in Go")),
        Flag(
            "raft-read-timeout", .duration, "5s", "Time without data after which a connection from a peer is closed.",
            .none("it is always 5s")),
        Flag(
            "raft-write-timeout", .duration, "5s", "Timeout of a write to a peer.",
            .none("messages to a peer that does not receive them are dropped, and its connection is replaced")),
    ]

    static let clustering: [Flag] =
        [
            Flag(
                "initial-advertise-peer-urls", .urls, "http://localhost:2380",
                "URLs at which other members reach this member."),
            Flag(
                "initial-cluster", .text, "default=http://localhost:2380",
                "Members of the cluster: name=URL,name=URL. A member with several URLs is listed once for each of them. "
                    + "No effect if the member has data."),
            Flag(
                "initial-cluster-state", .choice(["new", "existing"]), "new",
                "Whether to create a new cluster or to join an existing one. No effect if the member has data."),
            Flag(
                "initial-cluster-token", .text, "etcd-cluster",
                "Token that distinguishes clusters with the same member URLs."),
            Flag(
                "advertise-client-urls", .urls, "http://localhost:2379",
                "URLs of this member that the cluster reports to clients."),
            Flag(
                "strict-reconfig-check", .boolean, "true",
                "Whether to reject membership changes that would leave the cluster without a quorum."),
            Flag(
                "pre-vote", .boolean, "true", "Whether to ask the other members for a pre-vote before an election.",
                .none("pre-votes are always enabled, so that a returning member does not disrupt the cluster")),
            Flag(
                "auto-compaction-retention", .text, "0",
                "History that automatic compaction keeps: a duration (a number without a unit means hours) or a number of "
                    + "revisions, depending on the mode. 0 disables automatic compaction."),
            Flag(
                "auto-compaction-mode", .text, "periodic",
                "Unit of --auto-compaction-retention: periodic (time) or revision."
            ),
            Flag(
                "max-learners", .integer(.int), "1", "Maximum number of learners in the cluster."),
            Flag(
                "discovery-fallback", .choice(["exit", "proxy"]), "exit",
                "Behavior if discovery fails: exit or proxy.", .none("there is no v2 proxy, so the server exits")),
        ] + discovery

    /// Flags for discovering the other members of a cluster.
    private static let discovery: [Flag] = {
        let gone = Flag.Effect.none("a member with data ignores it, and a new member needs --discovery-endpoints")
        return [
            Flag("discovery", .text, "", "URL of etcd's v2 discovery service.", gone),
            Flag("discovery-proxy", .text, "", "HTTP proxy for requests to --discovery.", gone),
            Flag(
                "discovery-srv", .text, "",
                "DNS domain whose SRV records _etcd-server-ssl._tcp and _etcd-server._tcp list the members."),
            Flag("discovery-srv-name", .text, "", "Suffix of the service names in DNS, after a dash."),
            Flag(
                "discovery-endpoints", .uniqueWords, "",
                "Endpoints of another etcd cluster in which the members of the new cluster register."),
            Flag(
                "discovery-token", .text, "",
                "Identifies the new cluster in the other etcd cluster; replaces --initial-cluster-token."),
            Flag("discovery-dial-timeout", .duration, "2s", "Timeout of connections to the other etcd cluster."),
            Flag("discovery-request-timeout", .duration, "5s", "Timeout of requests to the other etcd cluster."),
            Flag(
                "discovery-keepalive-time", .duration, "2s",
                "Idle time before a ping to the other etcd cluster; at least 10s are used (0 is never)."),
            Flag("discovery-keepalive-timeout", .duration, "6s", "Timeout of these pings."),
            Flag(
                "discovery-insecure-transport", .boolean, "true",
                "Whether discovery uses no TLS if the first endpoint has no scheme and no certificates are set."),
            Flag(
                "discovery-insecure-skip-tls-verify", .boolean, "false",
                "Whether to accept any certificate of the other etcd cluster."),
            Flag("discovery-cert", .text, "", "Client certificate for discovery."),
            Flag("discovery-key", .text, "", "Key of the client certificate for discovery."),
            Flag("discovery-cacert", .text, "", "CA file for discovery."),
            Flag("discovery-user", .text, "", "User name for discovery."),
            Flag("discovery-password", .text, "", "Password for discovery."),
        ]
    }()
}
