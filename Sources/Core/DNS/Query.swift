package import Primitives

/// The failure of a lookup, with the text of Go's resolver.
package struct LookupError: Error, Equatable, CustomStringConvertible {
    /// The cause of a failure.
    package enum Reason: Error, Equatable {
        case noSuchHost
        case timeout
        case serverFailure
        /// The server does not resolve names for this client, and refers it to other servers.
        case lameReferral
        case malformedResponse
        /// An error of the local system, such as a refused connection.
        case system(String)
    }

    package var name: String
    /// The address of the name server that has caused the failure, if any.
    package var server: String?
    package var reason: Reason

    package init(_ name: String, server: String? = nil, _ reason: Reason) {
        self.name = name
        self.server = server
        self.reason = reason
    }

    package var description: String {
        let text =
            switch reason {
            case .noSuchHost: "no such host"
            case .timeout: "i/o timeout"
            case .serverFailure: "server misbehaving"
            case .lameReferral: "lame referral"
            case .malformedResponse: "cannot unmarshal DNS message"
            case .system(let text): text
            }
        let place = server.map { $0.contains(":") ? " on [\($0)]:53" : " on \($0):53" } ?? ""
        return "lookup \(name)\(place): \(text)"
    }
}

/// Requests the records of one name and type from one server after the other, until one of them knows the result.
///
/// The owner performs each `exchange`, and calls `receive` or `fail`. The number of exchanges is limited.
package struct Query: Sendable {
    /// A request to one server. Each request uses a new socket and restarts the timeout.
    package struct Exchange: Equatable, Sendable {
        package let server: String
        package var usesTCP: Bool
        package let request: Bytes
    }

    enum State {
        case exchanging(Exchange)
        case found([Record])
        case failed(server: String?, LookupError.Reason)
    }

    private let question: Question
    private let usesTCP: Bool
    /// The servers of the further exchanges.
    private var remaining: ArraySlice<String>
    /// The servers that receive requests without EDNS(0).
    private var plainServers: [String]
    private(set) var state = State.failed(server: nil, .noSuchHost)

    /// - Parameter random: Selects the identifier of the requests, and with `rotates` the first server.
    init(_ name: DomainName, _ type: RecordType, _ settings: ResolverSettings, random: UInt32) {
        question = Question(id: UInt16(truncatingIfNeeded: random), name: name, type: type)
        usesTCP = settings.usesTCP
        let first = settings.rotates ? Int(random >> 16) % settings.servers.count : 0
        let round = settings.servers[first...] + settings.servers[..<first]
        remaining = ArraySlice(repeatElement(round, count: settings.attemptCount).joined())
        plainServers = settings.usesEDNS ? [] : settings.servers
        tryNextServer()
    }

    /// The current exchange; nil if the query is complete.
    package var exchange: Exchange? { if case .exchanging(let exchange) = state { exchange } else { nil } }

    /// Handles a message from the server. Returns true if it ends the exchange. An unrelated datagram does not, because
    /// it can be forged or late.
    package mutating func receive(_ message: Bytes) -> Bool {
        guard var exchange else { unreachable("a complete query has no socket") }
        switch question.response(in: message, isDatagram: !exchange.usesTCP) {
        case .records(let records): state = .found(records)
        case .missing: state = .failed(server: exchange.server, .noSuchHost)
        case .truncated:
            exchange.usesTCP = true
            state = .exchanging(exchange)
        case .unsupported:
            // Current etcd tries the other servers, and releases built with Go 1.18 or older send no EDNS(0).
            if !plainServers.contains(exchange.server) {
                plainServers.append(exchange.server)
                remaining.append(exchange.server)
            }
            fail(.serverFailure)
        case .failed(let reason): fail(reason)
        case nil:
            guard exchange.usesTCP else { return false }
            fail(.malformedResponse)
        }
        return true
    }

    /// Ends the exchange without a result.
    package mutating func fail(_ reason: LookupError.Reason) {
        guard let exchange else { unreachable("a complete query has no socket") }
        state = .failed(server: exchange.server, reason)
        tryNextServer()
    }

    private mutating func tryNextServer() {
        guard let server = remaining.popFirst() else { return }
        let request = question.request(usesEDNS: !plainServers.contains(server))
        state = .exchanging(Exchange(server: server, usesTCP: usesTCP, request: request))
    }
}
