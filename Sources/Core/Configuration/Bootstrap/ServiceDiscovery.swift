/// Discovery of a cluster's members by DNS SRV records (etcd v3.6 `client/pkg/srv/srv.go`, `server/embed/config.go`,
/// `GetDNSClusterNames`): `_etcd-server-ssl._tcp.domain` for members with TLS, and `_etcd-server._tcp.domain` for
/// members without TLS.
struct ServiceDiscovery {
    let evaluation: Evaluation

    /// Returns the members of a cluster. This member is recognized by the addresses of its peer URLs. The names of the
    /// others are numbers until they publish their real names.
    func members(
        domain: String, suffix: String, name: String, peerURLs: [ServerURL]
    ) throws(BootstrapError) -> InitialCluster {
        var members: [String] = []
        var failures: [String] = []
        for (scheme, base) in [("https", "etcd-server-ssl"), ("http", "etcd-server")] {
            let service = base + (suffix.isEmpty ? "" : "-\(suffix)")
            var line = BootstrapLogLine(
                level: .info, message: "get cluster for \(base) SRV",
                fields: [
                    "service-scheme": scheme, "service-name": service, "server-name": name, "discovery-srv": domain,
                ],
                lists: ["advertise-peer-urls": peerURLs.map(\.text)])
            do throws(BootstrapError) {
                let found = try self.members(scheme, service, domain, name, peerURLs)
                line.lists["found-cluster"] = found
                members += found
            } catch {
                let text = "error querying DNS SRV records for _\(service) \(error)"
                failures.append(text)
                line.fields["error"] = text
            }
            evaluation.log(line)
        }
        guard !members.isEmpty else {
            throw BootstrapError("error setting up initial cluster: \(failures.joined(separator: "; "))")
        }
        for member in members {
            evaluation.log(
                .init(level: .info, message: "got bootstrap from DNS for etcd-server", fields: ["node": member]))
        }
        let cluster = try InitialCluster(parsing: members.joined(separator: ","))
        guard cluster.urls(of: name) != nil else {
            throw BootstrapError(
                "error setting up initial cluster: cannot find local etcd member \(GoText.quoted(name)) in SRV records")
        }
        return cluster
    }

    /// Returns the members in the SRV records of a service, in the format of `--initial-cluster`.
    private func members(
        _ scheme: String, _ service: String, _ domain: String, _ name: String, _ peerURLs: [ServerURL]
    ) throws(BootstrapError) -> [String] {
        var own: [String: ServerURL] = [:]
        for url in peerURLs where !url.isSocketPath { own[try address(url.host, url.port)] = url }
        var members: [String] = []
        var failure: BootstrapError?
        var count = 0
        for record in try records("_\(service)._tcp.\(domain)") {
            let url = "\(scheme)://\(joined(record.host, "\(record.port)"))"
            do throws(BootstrapError) {
                let ownURL = own[try address(record.host, "\(record.port)")]
                var memberName = ownURL == nil ? "" : name
                if memberName.isEmpty {
                    memberName = "\(count)"
                    count += 1
                }
                if let ownURL, ownURL.scheme.rawValue != scheme {
                    throw BootstrapError(
                        "bootstrap at \(url) from DNS for \(service) has scheme mismatch with expected peer "
                            + ownURL.text)
                }
                members.append("\(memberName)=\(url)")
            } catch {
                failure = error
            }
        }
        if members.isEmpty, let failure { throw failure }
        return members
    }

    private func records(_ name: String) throws(BootstrapError) -> [(host: String, port: UInt16)] {
        switch evaluation.response(to: .services(name: name)) {
        case .services(let records): return records
        case .failed(let reason): throw BootstrapError(reason)
        default: return []
        }
    }

    /// Returns the first address of a host with a port. Like Go, it prefers IPv4.
    private func address(_ host: String, _ port: String) throws(BootstrapError) -> String {
        let addresses = try evaluation.addresses(of: host, waits: false)
        return joined(addresses.first { !$0.contains(":") } ?? addresses[0], Int(port).map(String.init) ?? port)
    }

    private func joined(_ host: String, _ port: String) -> String {
        host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
    }
}
