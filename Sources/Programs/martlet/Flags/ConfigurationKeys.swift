/// The keys of the configuration file and the flags that they set (etcd v3.6 `server/embed/config.go`, `configYAML`).
///
/// Flags without a key, such as `--discovery-fallback`, cannot be set in a file. Like etcd, Martlet treats their names
/// as unknown keys.
enum ConfigurationKeys {
    /// Names of flags by the path of their key, such as `peer-transport-security.cert-file`.
    static let flags: [String: String] = {
        var flags = nested
        let withoutKey = Set(nested.values).union(flagsWithoutKey)
        for flag in FlagTable.all where flag.effect != .forgotten && !withoutKey.contains(flag.name) {
            switch flag.origin {
            case .etcd: flags[flag.name] = flag.name
            case .martlet: flags["martlet.\(flag.name)"] = flag.name
            case .etcd35, .file: break
            }
        }
        return flags
    }()

    /// Go types of the sections by path, for error messages.
    static let sections = [
        "client-transport-security": "embed.securityConfig",
        "peer-transport-security": "embed.securityConfig",
        // etcd's structure has fields without a name for JSON, which its decoder therefore finds by their names in Go.
        // They are the only way to set a revocation list in a file.
        "clienttlsinfo": "transport.TLSInfo",
        "peertlsinfo": "transport.TLSInfo",
        "martlet": "martlet",
        "socket-options": "transport.SocketOpts",
        "discovery-config": "v3discovery.DiscoveryConfig",
        "discovery-config.client": "clientv3.ConfigSpec",
        "discovery-config.client.secure": "clientv3.SecureConfig",
        "discovery-config.client.auth": "clientv3.AuthConfig",
    ]

    /// Keys with one string that set a flag with a list.
    static let singleWords: Set = [
        "clienttlsinfo.allowedcn", "clienttlsinfo.allowedhostname", "peertlsinfo.allowedcn",
        "peertlsinfo.allowedhostname",
    ]

    /// Returns true if the file has a list of strings where the command line has comma-separated text.
    static func isList(_ flag: Flag) -> Bool {
        (flag.kind == .words || flag.kind == .uniqueWords) && flag.name != "host-whitelist"
    }

    private static let flagsWithoutKey: Set = [
        "config-file", "version", "discovery-fallback", "raft-read-timeout", "raft-write-timeout",
    ]

    private static let nested: [String: String] = {
        var flags = [
            "experimental-snapshot-catch-up-entries": "experimental-snapshot-catchup-entries",
            "client-transport-security.allowed-cn": "client-cert-allowed-cn",
            "client-transport-security.allowed-hostname": "client-cert-allowed-hostname",
            "peer-transport-security.allowed-cn": "peer-cert-allowed-cn",
            "peer-transport-security.allowed-hostname": "peer-cert-allowed-hostname",
            "peer-transport-security.skip-client-san-verification": "peer-skip-client-san-verification",
            "socket-options.reuse-port": "socket-reuse-port",
            "socket-options.reuse-address": "socket-reuse-address",
            "discovery-config.token": "discovery-token",
            "discovery-config.client.auth.username": "discovery-user",
            "discovery-config.client.auth.password": "discovery-password",
        ]
        let security = [
            "cert-file", "key-file", "client-cert-file", "client-key-file", "client-cert-auth", "trusted-ca-file",
            "auto-tls",
        ]
        for key in security {
            flags["client-transport-security.\(key)"] = key
            flags["peer-transport-security.\(key)"] = "peer-\(key)"
        }
        for side in ["client", "peer"] {
            flags["\(side)tlsinfo.crlfile"] = "\(side)-crl-file"
            flags["\(side)tlsinfo.allowedcn"] = "\(side)-cert-allowed-cn"
            flags["\(side)tlsinfo.allowedhostname"] = "\(side)-cert-allowed-hostname"
        }
        for key in ["endpoints", "dial-timeout", "request-timeout", "keepalive-time", "keepalive-timeout"] {
            flags["discovery-config.client.\(key)"] = "discovery-\(key)"
        }
        for key in ["cert", "key", "cacert", "insecure-transport", "insecure-skip-tls-verify"] {
            flags["discovery-config.client.secure.\(key)"] = "discovery-\(key)"
        }
        return flags
    }()
}
