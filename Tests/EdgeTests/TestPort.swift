import HTTPMessages
import Primitives
import Testing

@testable import Edge

/// A server that only collects its connections.
struct TestSink: ConnectionSink {
    let taken = Mailbox<(connection: Connection, speaks: ConnectionProtocol)>()

    func take(_ connection: Connection, speaking: ConnectionProtocol) { taken.put((connection, speaking)) }
}

/// A running acceptor with one address, and a poller for the test's own connections.
final class TestPort {
    static let request = "GET /health HTTP/1.1\r\nHost: localhost\r\n\r\n"

    let acceptor: Acceptor
    let port: UInt16
    let sink = TestSink()
    let poller: Poller
    private let tls: TestTLS?

    static var patientSettings: AcceptorSettings {
        var settings = AcceptorSettings()
        settings.handshakeTimeoutNanoseconds = hourNanoseconds
        return settings
    }

    init(
        on address: ListenAddress = ListenAddress(host: "127.0.0.1", port: 0), tls: TestTLS? = nil,
        settings: AcceptorSettings = patientSettings, budget: DescriptorBudget? = nil,
        configure: (inout PortServices) -> Void = { _ in }
    ) throws {
        self.tls = tls
        poller = try Poller()
        var services = PortServices(http: sink)
        services.tls = tls?.context
        configure(&services)
        acceptor = try Acceptor(name: "test", settings: settings, budget: budget ?? .withRoom(for: 1000))
        port = try acceptor.listen(on: address, serving: services)
        acceptor.start()
    }

    deinit { acceptor.close() }

    /// Connects to the port, with TLS if there is a context.
    func connect(_ tls: TestTLS? = nil, host: String = "127.0.0.1", from source: String? = nil) throws -> TestEnd {
        var settings = Dialer.Settings.patient(tls)
        settings.localHost = source
        let url = "\(tls == nil ? "http" : "https")://\(ListenAddress(host: host, port: port))"
        return TestEnd(try dial(url, settings, on: acceptor.poller).get(), on: poller)
    }

    /// Sends a request, and returns the server's end of the connection.
    @discardableResult
    func accept(_ client: TestEnd, sourceLocation: SourceLocation = #_sourceLocation) throws -> TestEnd {
        client.write(Self.request)
        let server = TestEnd(try sink.taken.take(sourceLocation: sourceLocation).connection, on: poller)
        try server.expect(Self.request, sourceLocation: sourceLocation)
        return server
    }
}

func dial(_ url: String, _ settings: Dialer.Settings, on poller: Poller) throws -> Result<Connection, NetworkError> {
    let results = Mailbox<Result<Connection, NetworkError>>()
    Dialer(settings, on: poller).connect(to: try endpoint(url)) { results.put($0) }
    return try results.take()
}

func endpoint(_ url: String) throws -> HTTPEndpoint { try #require(HTTPEndpoint(Bytes(text: url))) }

extension Dialer.Settings {
    static func patient(_ tls: TestTLS? = nil) -> Self {
        var settings = Self(tls: tls?.context)
        (settings.connectNanoseconds, settings.handshakeNanoseconds) = (patienceNanoseconds, patienceNanoseconds)
        return settings
    }
}

extension DescriptorBudget {
    /// Returns a budget that admits a number of connections, independently of the descriptors of other tests.
    static func withRoom(for count: Int) throws -> DescriptorBudget {
        let budget = try DescriptorBudget(.probes, limit: 1 << 17)
        for number in count..<budget.maxCount { _ = budget.admit(0, from: 1 << 40 + UInt64(number)) }
        return budget
    }

    /// Returns the number of further connections that the budget admits from new networks.
    func measureRoom() -> Int {
        let networks = ((1 << 50)..<UInt64.max).prefix { admit(0, from: $0) == .admitted }
        for network in networks { release(0, from: network) }
        return networks.count
    }
}
