internal import NIOCore
internal import NIOPosix
internal import Platform

extension ClientBootstrap {
    /// Selects a resolver whose lookups of different names do not wait for each other.
    func resolvingIndependently(on eventLoop: any EventLoop) -> Self {
        resolver(HostResolver(eventLoop: eventLoop))
    }
}

/// Looks up host names for outgoing connections.
///
/// SwiftNIO's resolver has one queue for all names, and keeps the lookups of connections that have timed out. One name
/// without a response would cut the gateway off from all members.
private struct HostResolver: Resolver, Sendable {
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
        NameResolver.lookUp(host) { promise.completeWith($0.mapError { $0 }) }
        return promise.futureResult.map { addresses in
            addresses.compactMap { try? SocketAddress(ipAddress: $0, port: port) }.filter { $0.protocol == family }
        }
    }
}
