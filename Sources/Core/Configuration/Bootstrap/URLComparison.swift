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
                    return url.text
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
