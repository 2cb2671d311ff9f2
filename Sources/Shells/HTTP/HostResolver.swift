package import NIOCore
package import NIOPosix
internal import Platform

extension ClientBootstrap {
    /// Selects a resolver whose lookups of different names do not wait for each other.
    package func resolvingIndependently(on eventLoop: any EventLoop) -> Self {
        resolver(HostResolver(eventLoop: eventLoop))
    }
}

/// Looks up host names for outgoing connections.
///
/// SwiftNIO's resolver has one queue for all names, and keeps the lookups of connections that have timed out. One name without
/// a response would cut a member off from all its peers.
private struct HostResolver: Resolver, Sendable {
    /// The names come from the configuration and from the members of the cluster.
    private static let lookups = SharedLookups<String, Result<[String], NameResolver.Failure>>(
        maxKeyCount: 256, maxWaiterCount: .max)

    let eventLoop: any EventLoop

    func initiateAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        query(host, port, .inet)
    }

    func initiateAAAAQuery(host: String, port: Int) -> EventLoopFuture<[SocketAddress]> {
        query(host, port, .inet6)
    }

    /// The system cannot cancel a lookup.
    func cancelQueries() {}

    private func query(_ host: String, _ port: Int, _ family: NIOBSDSocket.ProtocolFamily) -> EventLoopFuture<
        [SocketAddress]
    > {
        let promise = eventLoop.makePromise(of: [String].self)
        Self.lookups.run(host) {
            Result { () throws(NameResolver.Failure) in try NameResolver.addresses(of: host) }
        } completion: { result in
            promise.completeWith(
                (result ?? .failure(NameResolver.Failure("lookup \(host): no thread is available"))).mapError { $0 })
        }
        return promise.futureResult.map { addresses in
            addresses.compactMap { try? SocketAddress(ipAddress: $0, port: port) }.filter { $0.protocol == family }
        }
    }
}
