internal import Apply
package import Node
internal import Primitives

/// The members of a new cluster, or of a cluster to join: `name=URL,name=URL`. A name can occur several times, once for
/// each of its URLs (etcd v3.6 `client/pkg/types/urlsmap.go`).
package struct InitialCluster: Equatable, CustomStringConvertible {
    /// A name with all its URLs.
    package struct Entry: Equatable {
        package var name: String
        /// Sorted by text.
        package var urls: [ServerURL]

        /// Swift regards different spellings of a character as equal, unlike Go.
        func hasName(_ other: String) -> Bool { name.utf8.elementsEqual(other.utf8) }
    }

    /// Sorted by name.
    package private(set) var members: [Entry]

    /// Creates a cluster with one member.
    package init(name: String, urls: [ServerURL]) {
        members = [Entry(name: name, urls: Self.sorted(urls))]
    }

    /// Parses a list of members. Empty items are ignored.
    package init(parsing text: String) throws(BootstrapError) {
        var urlsByName: [Bytes: [ServerURL]] = [:]
        for part in GoText.split(text) where !part.isEmpty {
            let name = Bytes(part.utf8.prefix { $0 != UInt8(ascii: "=") })
            do throws(ConfigurationError) {
                let url = Bytes(part.utf8.dropFirst(name.count + 1)).text
                urlsByName[name, default: []].append(try ServerURL(url.trimmingSpaces()))
            } catch {
                throw BootstrapError("error setting up initial cluster: \(error)")
            }
        }
        members = urlsByName.sorted { $0.key.precedes($1.key) }.map {
            Entry(name: $0.key.text, urls: Self.sorted($0.value))
        }
    }

    private static func sorted(_ urls: [ServerURL]) -> [ServerURL] { urls.sorted { $0.text < $1.text } }

    /// Returns the URLs of a member, or nil if no member has this name.
    package func urls(of name: String) -> [ServerURL]? { members.first { $0.hasName(name) }?.urls }

    /// Returns the sorted URLs of all members except one.
    package func urls(except name: String) -> [String] {
        members.filter { !$0.hasName(name) }.flatMap(\.urls).map(\.text).sorted()
    }

    /// True if a URL occurs twice.
    package var hasDuplicateURL: Bool {
        let urls = initialMembers.flatMap(\.peerURLs)
        return Set(urls).count < urls.count
    }

    /// The members with their URLs as etcd formats them. etcd derives the member IDs from this format.
    package var initialMembers: [InitialMember] {
        members.map { InitialMember(name: $0.name, peerURLs: $0.urls.map(\.normalizedText)) }
    }

    /// The value of an equivalent `--initial-cluster` flag.
    package var description: String {
        members.flatMap { entry in entry.urls.map { "\(entry.name)=\($0.text)" } }.sorted().joined(separator: ",")
    }
}

extension ServerURL {
    fileprivate var normalizedText: String { PeerURL(Bytes(text: text))?.text.text ?? text }
}

/// Checks of the flags of a new member (etcd v3.6 `server/config/config.go`, `VerifyBootstrap`).
extension InitialCluster {
    /// Checks that etcd can read the URLs of a new cluster. It would otherwise crash on the data of its members. An
    /// existing cluster can have such URLs, because older releases accept more.
    package func checkURLs() throws(BootstrapError) {
        guard let url = members.flatMap(\.urls).first(where: { PeerURL(Bytes(text: $0.text)) == nil }) else { return }
        throw BootstrapError("error setting up initial cluster: parse \(GoText.quoted(url.text)): invalid URL")
    }

    /// Checks that the cluster contains a member.
    package func checkContains(_ name: String) throws(BootstrapError) {
        guard !members.contains(where: { $0.hasName(name) }) else { return }
        throw BootstrapError("couldn't find local name \(GoText.quoted(name)) in the initial cluster configuration")
    }

    /// Checks that the cluster lists a member with the peer URLs that it advertises.
    package func checkAdvertised(
        _ peerURLs: [ServerURL], by name: String, _ comparison: URLComparison
    ) throws(BootstrapError) {
        let own = urls(of: name) ?? []
        guard let difference = comparison.difference(peerURLs, own) else { return }
        let (advertised, initial) = (Set(peerURLs.map(\.text)), Set(own.map(\.text)))
        let all = peerURLs.map(\.text).sorted().joined(separator: ",")
        let missing = initial.subtracting(advertised).sorted()
        if !missing.isEmpty {
            throw BootstrapError(
                "--initial-cluster has \(missing.map { "\(name)=\($0)" }.joined(separator: ",")) but missing from "
                    + "--initial-advertise-peer-urls=\(all) (\(difference))")
        }
        let unknown = advertised.subtracting(initial).sorted()
        if !unknown.isEmpty {
            throw BootstrapError(
                "--initial-advertise-peer-urls has \(unknown.joined(separator: ",")) but missing from "
                    + "--initial-cluster=\(InitialCluster(name: name, urls: peerURLs))")
        }
        throw BootstrapError(
            "failed to resolve \(all) to match --initial-cluster=\(InitialCluster(name: name, urls: peerURLs)) "
                + "(\(difference))")
    }

    /// Checks that no URL occurs twice.
    package func checkDuplicates() throws(BootstrapError) {
        if hasDuplicateURL { throw BootstrapError("initial cluster \(self) has duplicate url") }
    }
}

/// Comparison of lists of URLs, by text or by resolved addresses (etcd v3.6 `pkg/netutil/netutil.go`,
/// `URLStringsEqual`).
package struct URLComparison {
    private let resolve: (_ host: String) throws(BootstrapError) -> [String]

    /// - Parameter resolve: Returns the addresses of a name or of a numeric host, in their usual spelling.
    package init(resolve: @escaping (_ host: String) throws(BootstrapError) -> [String]) {
        self.resolve = resolve
    }

    init(_ evaluation: Evaluation) {
        resolve = { (host) throws(BootstrapError) in try evaluation.addresses(of: host, waits: true) }
    }

    /// Returns the difference between two lists in etcd's words, or nil if they are equivalent.
    package func difference(_ left: [ServerURL], _ right: [ServerURL]) -> String? {
        let (left, right) = (left.sorted { $0.text < $1.text }, right.sorted { $0.text < $1.text })
        guard left.count == right.count else { return "len(\(quoted(left))) != len(\(quoted(right)))" }
        if left.map(\.text) == right.map(\.text) { return nil }
        do throws(BootstrapError) {
            let (resolvedLeft, resolvedRight) = (try resolved(left), try resolved(right))
            // etcd takes the first address, whose family depends on the routes of the machine.
            if resolvedLeft.ipv4 == resolvedRight.ipv4 || resolvedLeft.ipv6 == resolvedRight.ipv6 { return nil }
            return "resolved urls: \(GoText.quoted(resolvedLeft.ipv4)) != \(GoText.quoted(resolvedRight.ipv4))"
        } catch {
            return "\(error)"
        }
    }

    /// Returns the sorted URLs with numeric addresses in their usual spelling, once for each preferred family.
    private func resolved(_ urls: [ServerURL]) throws(BootstrapError) -> (ipv4: [String], ipv6: [String]) {
        var (ipv4, ipv6): ([String], [String]) = ([], [])
        for url in urls {
            let addresses = url.isSocketPath || url.host == "localhost" ? [] : try resolve(url.host)
            func text(prefersIPv6: Bool) -> String {
                guard let address = addresses.first(where: { $0.contains(":") == prefersIPv6 }) ?? addresses.first
                else {
                    return url.normalizedText
                }
                let host = address.contains(":") ? "[\(address)]" : address
                return "\(url.scheme.rawValue)://\(host):\(Int(url.port).map(String.init) ?? url.port)"
            }
            ipv4.append(text(prefersIPv6: false))
            ipv6.append(text(prefersIPv6: true))
        }
        return (ipv4.sorted(), ipv6.sorted())
    }

    private func quoted(_ urls: [ServerURL]) -> String { GoText.quoted(urls.map(\.text)) }
}
