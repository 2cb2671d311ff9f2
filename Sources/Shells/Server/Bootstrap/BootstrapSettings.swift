package import Edge
package import GRPCCore

/// The cluster that a member without data creates or joins.
public struct BootstrapSettings: Equatable, Sendable {
    /// The source of the list of members.
    public enum Source: Equatable, Sendable {
        /// The cluster consists of this member.
        case onlyThisMember
        /// A list with the peer URLs of all members, such as `a=http://10.0.0.1:2380,b=http://10.0.0.2:2380`
        /// (`--initial-cluster`).
        case members(String)
        /// DNS SRV records (`--discovery-srv` and `--discovery-srv-name`).
        case services(domain: String, suffix: String)
        /// Another etcd cluster in which the members register (`--discovery-endpoints`).
        case registry(RegistrySettings)
        /// The discovery service of etcd 2 (`--discovery`). Only a member that already has data can start with it.
        case v2Discovery
    }

    /// The source of the list of members.
    public var source = Source.onlyThisMember
    /// True if the cluster already exists and this member, which must have been added to it, joins
    /// (`--initial-cluster-state`).
    public var isExisting = false

    /// Creates the settings of a cluster that consists of this member.
    public init() {}
}

/// Settings for etcd's v3 discovery, in which the members of a new cluster register in another etcd cluster.
public struct RegistrySettings: Equatable, Sendable {
    /// Endpoints of the other cluster, each as `host:port` or a URL (`--discovery-endpoints`).
    public var endpoints: [String]
    /// Identifies the new cluster (`--discovery-token`).
    public var token: String
    /// Timeout of a request in nanoseconds: the sum of `--discovery-dial-timeout` and `--discovery-request-timeout`. It
    /// also limits the first attempt to connect to one of several endpoints.
    public var requestTimeoutNanoseconds: UInt64 = 7_000_000_000
    /// Nil for connections without pings (`--discovery-keepalive-time` and `--discovery-keepalive-timeout`).
    package var keepalive = ClientKeepalive(intervalNanoseconds: 2_000_000_000, timeoutNanoseconds: 6_000_000_000)
    /// Certificates for TLS; nil for connections without TLS (`--discovery-cert` and others).
    package var certificates: CertificateFiles?
    /// Empty for none (`--discovery-user`).
    public var user = ""
    /// `--discovery-password`.
    public var password = ""

    /// Creates settings without authentication.
    public init(endpoints: [String], token: String) {
        self.endpoints = endpoints
        self.token = token
    }
}
