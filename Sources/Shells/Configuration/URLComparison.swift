package import Platform

/// Comparison of lists of URLs, by text or by resolved addresses (etcd v3.6 `pkg/netutil/netutil.go`,
/// `URLStringsEqual`).
package struct URLComparison {
    package typealias Failure = NameResolver.Failure

    /// Returns the first address of a host.
    package var resolve: (_ host: String) throws(Failure) -> String

    /// Creates a comparison that repeats failed lookups until 30 s after its first lookup. In Kubernetes, the name of a new pod
    /// can appear after its start.
    ///
    /// - Parameter isCancelled: Returns true to end the wait.
    package init(isCancelled: @escaping () -> Bool = { false }) {
        let (clock, second): (RealClock, UInt64) = (RealClock(), 1_000_000_000)
        var firstLookup: UInt64?
        resolve = { (host) throws(Failure) in
            let start = firstLookup ?? clock.monotonicNanoseconds()
            firstLookup = start
            while true {
                do throws(Failure) {
                    return try NameResolver.address(of: host, isCancelled: isCancelled)
                } catch {
                    guard clock.monotonicNanoseconds() - start < 30 * second, !isCancelled() else { throw error }
                    Pause.sleep(nanoseconds: second)
                }
            }
        }
    }

    /// Returns the difference between two lists in etcd's words, or nil if they are equivalent.
    package func difference(_ left: [ServerURL], _ right: [ServerURL]) -> String? {
        let (left, right) = (left.sorted { $0.text < $1.text }, right.sorted { $0.text < $1.text })
        guard left.count == right.count else { return "len(\(quoted(left))) != len(\(quoted(right)))" }
        if left.map(\.text) == right.map(\.text) { return nil }
        do throws(Failure) {
            let (resolvedLeft, resolvedRight) = (try resolved(left), try resolved(right))
            if resolvedLeft == resolvedRight { return nil }
            return "resolved urls: \(GoText.quoted(resolvedLeft)) != \(GoText.quoted(resolvedRight))"
        } catch {
            return "\(error)"
        }
    }

    private func resolved(_ urls: [ServerURL]) throws(Failure) -> [String] {
        var texts: [String] = []
        for url in urls {
            guard !url.isSocketPath, url.host != "localhost", !HostAddress.isNumeric(url.host) else {
                texts.append(url.text)
                continue
            }
            let address = try resolve(url.host)
            let host = address.contains(":") ? "[\(address)]" : address
            texts.append("\(url.scheme.rawValue)://\(host):\(url.port)")
        }
        return texts.sorted()
    }

    private func quoted(_ urls: [ServerURL]) -> String { GoText.quoted(urls.map(\.text)) }
}
