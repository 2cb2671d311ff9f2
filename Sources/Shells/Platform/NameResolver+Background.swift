extension NameResolver {
    /// The names come from the configuration and from the members of the cluster.
    private static let lookups = SharedLookups<String, Result<[String], Failure>>(
        maxKeyCount: 256, maxWaiterCount: .max)

    /// Looks up the addresses of a host on its own thread, so that a name without a response delays no other name.
    ///
    /// - Parameter completion: Called on any thread.
    package static func lookUp(_ host: String, completion: @escaping @Sendable (Result<[String], Failure>) -> Void) {
        lookups.run(host) {
            Result { () throws(Failure) in try addresses(of: host) }
        } completion: { result in
            completion(result ?? .failure(Failure("lookup \(host): no thread is available")))
        }
    }
}

/// Repeats failed lookups until 30 s after its first lookup (etcd v3.6 `pkg/netutil/netutil.go`).
package final class PatientResolver {
    private static let second: UInt64 = 1_000_000_000

    private let clock = RealClock()
    private var firstLookup: UInt64?

    package init() {}

    /// Returns the addresses of a name or of a numeric host, in their usual spelling. Blocks.
    package func addresses(of host: String) throws(NameResolver.Failure) -> [String] {
        if let address = HostAddress.canonical(host) { return [address] }
        let start = firstLookup ?? clock.monotonicNanoseconds()
        firstLookup = start
        while true {
            do throws(NameResolver.Failure) {
                return try NameResolver.addresses(of: host)
            } catch {
                guard clock.monotonicNanoseconds() - start < 30 * Self.second else { throw error }
                Pause.sleep(nanoseconds: Self.second)
            }
        }
    }
}
