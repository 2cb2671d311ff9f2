internal import CPlatform
internal import Glibc
internal import Platform
internal import Primitives
internal import Synchronization
internal import X509

/// The current certificates of a port or a dialer, and the connections whose other side they have verified.
package final class TLSContext: Sendable {
    /// The role of this program in its connections.
    package enum Role: Equatable, Sendable {
        case server(offersHTTP2: Bool)
        /// A client with HTTP/1. Like etcd's, it offers no protocols.
        case client
        /// A client that offers HTTP/2, which gRPC servers require.
        case grpcClient

        var isClient: Bool { self == .client || self == .grpcClient }
    }

    private struct Verified {
        let chain: VerifiedChain
        /// Number of the policy that has accepted the connection.
        let policyNumber: UInt64
        /// Distinguishes connections with the same descriptor.
        let number: UInt64
    }

    private struct State {
        var configuration: TLSConfiguration
        /// Number of the latest certificates, which OpenSSL may have rejected.
        var version: UInt64
        var connections: [Int32: Verified] = [:]
        var nextNumber: UInt64 = 0
        /// Number of the policy whose review includes all earlier connections; nil if there is none.
        var reviewedPolicyNumber: UInt64?
    }

    /// Interval in nanoseconds between two checks whether the files have changed.
    private static let checkNanoseconds: UInt64 = 1_000_000_000
    /// Minimum time in nanoseconds after which a review lets handshakes run.
    private static let reviewNanoseconds: UInt64 = 2_000_000

    let store: CertificateStore
    private let role: Role
    private let state: Mutex<State>

    /// - Throws: The reason if OpenSSL does not support the certificates, or if a server cannot count its memory.
    package init(_ store: CertificateStore, as role: Role) throws(NetworkError) {
        guard role.isClient || martlet_openssl_has_balance() else {
            throw .tls("a preloaded library has used OpenSSL, so the memory of TLS handshakes cannot be limited")
        }
        self.store = store
        self.role = role
        let version = store.current()
        state = Mutex(
            State(configuration: try TLSConfiguration(version, of: store, role: role), version: version.number))
    }

    static func unixSeconds() -> Int64 { RealClock().unixNanoseconds() / 1_000_000_000 }

    /// Returns the configuration for a new connection. If OpenSSL does not support a changed certificate, only the
    /// policy changes.
    func current() -> TLSConfiguration {
        let version = store.current()
        let (configuration, failure) = state.withLock { state -> (TLSConfiguration, NetworkError?) in
            guard version.number > state.version else { return (state.configuration, nil) }
            state.version = version.number
            do throws(NetworkError) {
                state.configuration = try TLSConfiguration(version, of: store, role: role)
                return (state.configuration, nil)
            } catch {
                let previous = state.configuration
                state.configuration =
                    (try? TLSConfiguration(version, of: store, role: role, identity: previous.identity)) ?? previous
                return (state.configuration, error)
            }
        }
        if let failure { store.reportFailure("\(failure)") }
        return configuration
    }

    // MARK: Established connections

    /// Registers a connection whose certificates a policy has accepted.
    func remember(_ descriptor: Int32, _ chain: VerifiedChain, policyNumber: UInt64) {
        state.withLock { state in
            state.connections[descriptor] = Verified(chain: chain, policyNumber: policyNumber, number: state.nextNumber)
            state.nextNumber += 1
            if state.reviewedPolicyNumber != policyNumber { state.reviewedPolicyNumber = nil }
        }
    }

    /// Removes a connection. This must precede the close of its descriptor, which another connection could then
    /// receive.
    func forget(_ descriptor: Int32) {
        state.withLock { _ = $0.connections.removeValue(forKey: descriptor) }
    }

    /// Ends the connections that changed authorities or revocation lists no longer permit, until the poller closes.
    ///
    /// The files of two consecutive checks must reject a connection, because a file that is being written can lack an
    /// authority.
    func watchFiles(on poller: Poller, previous: CertificateStore.Version? = nil) {
        poller.schedule(at: Poller.time() + Self.checkNanoseconds) { [self] isDue in
            guard isDue else { return }
            let latest = state.withLock(\.connections.isEmpty) ? nil : current().version
            guard let previous, let latest else { return watchFiles(on: poller, previous: latest) }
            let outdated = takeConnections(before: previous.policyNumber)
            review(outdated[...], previous: previous, latest: latest, on: poller)
        }
    }

    /// Returns the connections that earlier policies have accepted, unless a review with this one has had them.
    private func takeConnections(before policyNumber: UInt64) -> [Int32: Verified] {
        state.withLock { state in
            guard exchange(&state.reviewedPolicyNumber, with: policyNumber) != policyNumber else { return [:] }
            return state.connections.filter { $0.value.policyNumber < policyNumber }
        }
    }

    /// Checks some connections in each poll, and then continues to watch the files.
    private func review(
        _ connections: Slice<[Int32: Verified]>, previous: CertificateStore.Version, latest: CertificateStore.Version,
        on poller: Poller
    ) {
        // A review receives as much time as the earlier work of the poll, so that slow handshakes cannot starve it.
        let (start, now) = (Poller.time(), Self.unixSeconds())
        let deadline = start + max(Self.reviewNanoseconds, start - poller.wakeTime)
        var remaining = connections
        while let (descriptor, connection) = remaining.popFirst() {
            if previous.certificates.policy.rejection(of: connection.chain, unixSeconds: now) != nil,
                let rejection = latest.certificates.policy.rejection(of: connection.chain, unixSeconds: now)
            {
                end(descriptor, connection, rejection)
            }
            guard Poller.time() >= deadline else { continue }
            // Unlike a task, a timer does not delay the poller's close.
            poller.schedule(at: deadline) { [self] isDue in
                if isDue { review(remaining, previous: previous, latest: latest, on: poller) }
            }
            return
        }
        watchFiles(on: poller, previous: latest)
    }

    private func end(_ descriptor: Int32, _ connection: Verified, _ rejection: CertificateRejection) {
        let origin = state.withLock { state -> ConnectionOrigin? in
            guard state.connections[descriptor]?.number == connection.number else { return nil }
            // The owner of the connection finds its end.
            defer { _ = shutdown(descriptor, Int32(SHUT_RDWR)) }
            state.connections[descriptor] = nil
            return ConnectionOrigin(SocketName(of: descriptor, isRemote: true))
        }
        if let origin { store.reportRejection(origin.address, "\(rejection)") }
    }
}
