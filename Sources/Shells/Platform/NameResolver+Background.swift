internal import Synchronization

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

    /// Returns the result of `addresses(of:)`, or fails as soon as the wait is cancelled. The C library cannot end a
    /// lookup.
    package static func addresses(of host: String, isCancelled: () -> Bool) throws(Failure) -> [String] {
        let outcome = Mutex<Result<[String], Failure>?>(nil)
        lookUp(host) { result in outcome.withLock { $0 = result } }
        while true {
            if let result = outcome.withLock(\.self) { return try result.get() }
            if isCancelled() { throw Failure("lookup \(host): operation was canceled") }
            Pause.sleep(nanoseconds: 5_000_000)
        }
    }
}
