internal import NIOCore
internal import NIOPosix
internal import Platform
internal import Synchronization

/// Looks up host names for outgoing connections, each name on its own thread.
///
/// SwiftNIO's resolver has one queue for all names, and keeps the lookups of connections that have timed out. One name without
/// a response would cut a member off from all its peers. Here, all connections to a host share the lookup in progress.
struct HostResolver: Resolver, Sendable {
    private typealias Addresses = Result<[String], NameResolver.Failure>

    /// The waiters of the lookups in progress, by host.
    private static let waiters = Mutex<[String: [@Sendable (Addresses) -> Void]]>([:])

    let eventLoop: any EventLoop

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { query(host, port, .inet) }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> { query(host, port, .inet6) }

    /// The system cannot cancel a lookup.
    func cancelQueries() {}

    private func query(_ host: String, _ port: Int, _ family: NIOBSDSocket.ProtocolFamily) -> EventLoopFuture<
        [SocketAddress]
    > {
        let promise = eventLoop.makePromise(of: [SocketAddress].self)
        Self.lookUp(host) { result in
            promise.completeWith(
                Result {
                    try result.get().compactMap { try? SocketAddress(ipAddress: $0, port: port) }.filter {
                        $0.protocol == family
                    }
                })
        }
        return promise.futureResult
    }

    private static func lookUp(_ host: String, _ completion: @escaping @Sendable (Addresses) -> Void) {
        let isFirst = waiters.withLock { waiters in
            waiters[host, default: []].append(completion)
            return waiters[host]?.count == 1
        }
        guard isFirst else { return }
        startThread(name: "lookup") {
            let result = Addresses { () throws(NameResolver.Failure) in try NameResolver.addresses(of: host) }
            for waiter in waiters.withLock({ $0.removeValue(forKey: host) }) ?? [] { waiter(result) }
        }
    }
}
