import Glibc
import Platform
import Primitives
import RawSockets
import Testing

@testable import Edge

@Suite struct DialerTests {
    private func failure(_ url: String, _ settings: Dialer.Settings = .patient()) throws -> NetworkError? {
        Dialer.failure(connectingTo: try endpoint(url), settings)
    }

    /// Returns a socket that reserves a port without listening.
    private func boundSocket() throws -> (descriptor: Int32, port: UInt16) {
        let name = try SocketName(host: "127.0.0.1", port: 0)
        let descriptor = try name.openSocket()
        try #require(name.pass { bind(descriptor, $0, $1) } == 0)
        return (descriptor, SocketName(of: descriptor, isRemote: false).port)
    }

    @Test func errorsNameTheAddress() throws {
        let (descriptor, port) = try boundSocket()
        defer { close(descriptor) }
        #expect(
            try failure("http://127.0.0.1:\(port)")
                == .dial(address: "tcp 127.0.0.1:\(port)", .system(call: "connect", errorNumber: ECONNREFUSED)))
        #expect(
            try failure("unix:///no/such/socket")
                == .dial(address: "unix /no/such/socket", .system(call: "connect", errorNumber: ENOENT)))
        #expect(try failure("http://a..invalid:1")?.description == "dial tcp: lookup a..invalid: no such host")
        #expect(try failure("https://127.0.0.1:1") == .tlsNotConfigured(authority: "127.0.0.1:1"))
    }

    @Test func aFullBacklogCausesATimeout() throws {
        let (descriptor, port) = try boundSocket()
        defer { close(descriptor) }
        try #require(listen(descriptor, 0) == 0)
        var settings = Dialer.Settings()
        settings.connectNanoseconds = 100_000_000
        let failures = (0..<10).lazy.compactMap { _ in try? failure("http://127.0.0.1:\(port)", settings) }
        #expect(failures.contains(.timeout))
    }

    @Test func aSilentServerCausesATimeout() throws {
        let listener = RawListener()
        var settings = Dialer.Settings.patient(try TestTLS(.client))
        settings.handshakeNanoseconds = 50_000_000
        #expect(try failure("https://127.0.0.1:\(listener.port)", settings) == .timeout)
        #expect(listener.accept()?.isClosedAtLast() == true)
    }

    @Test func everyAddressOfAHostIsTried() throws {
        let addresses = Mailbox<[String]>()
        NameResolver.lookUp("localhost") { addresses.put((try? $0.get()) ?? []) }
        // Some containers have a name for `::1`, but no IPv6.
        let ports = try addresses.take().compactMap { try? TestPort(on: ListenAddress(host: $0, port: 0)) }
        #expect(!ports.isEmpty)
        for port in ports { try port.accept(port.connect(host: "localhost")) }
    }

    /// The C library permits the name of an interface only for link-local addresses.
    @Test(arguments: ["fd00::1%lo", "fd00::1%unknown", "::ffff:127.0.0.1%lo"])
    func otherZonesAreIgnored(host: String) throws {
        let plain = try SocketName(host: String(host.prefix { $0 != "%" }), port: 1)
        #expect(try SocketName(host: host, port: 1).address == plain.address)
    }

    @Test func theSourceAddressCanBeChosen() throws {
        let port = try TestPort()
        let url = "http://127.0.0.1:\(port.port)"
        var settings = Dialer.Settings.patient()
        settings.localHost = "127.0.0.7"
        let client = TestEnd(try dial(url, settings, on: port.acceptor.poller).get(), on: port.poller)
        #expect(try port.accept(client).connection.origin.host == "127.0.0.7")
        settings.localHost = "::1"
        #expect(try failure(url, settings)?.description.hasPrefix("dial tcp 127.0.0.1:\(port.port): bind: ") == true)
    }

    @Test func theServerIsVerified() throws {
        let tls = try TestTLS(.server, identity: TestIdentity.c)
        let port = try TestPort(tls: tls)
        let (trusting, other) = (
            try TestTLS(.client, authorities: TestIdentity.c), try TestTLS(.client, authorities: TestIdentity.a)
        )
        let client = try port.connect(trusting, host: "localhost")
        #expect(client.connection.origin.isSecure)
        try port.accept(client)
        for (host, own, reason) in [("127.0.0.1", trusting, "127.0.0.1"), ("localhost", other, "unknown authority")] {
            let text = try failure("https://\(host):\(port.port)", .patient(own))?.description
            #expect(text?.contains("x509") == true && text?.contains(reason) == true, "\(text ?? "")")
            #expect(try tls.rejections.take().reason == "remote error: tls: bad certificate")
        }
        withExtendedLifetime((port, trusting, other)) {}
    }

    @Test func aServerWithoutTLSIsAnError() throws {
        let port = try TestPort()
        #expect(throws: NetworkError.self) { try port.connect(TestTLS(.client)) }
    }

    /// OpenSSL ignores these messages, so the server needs no certificate to send them until the timeout.
    @Test func helloRequestsDuringTheHandshakeAreLimited() throws {
        let (listener, thread) = (RawListener(), try PollerThread(name: "test"))
        defer { thread.stop() }
        let results = Mailbox<Result<Connection, NetworkError>>()
        let dialer = Dialer(.patient(try TestTLS(.client)), on: thread.poller)
        dialer.connect(to: try endpoint("https://127.0.0.1:\(listener.port)")) { results.put($0) }
        let server = try #require(listener.accept(withinMilliseconds: 60_000))
        #expect(server.write(Array(repeatElement([0x16, 3, 3, 0, 4, 0, 0, 0, 0], count: 17).joined())))
        server.endWriting()
        #expect(throws: NetworkError.tls("tls: too many unexpected messages")) { try results.take().get() }
    }

    /// Each step reads at most 80 KiB. The input is an incomplete message in short records, with empty ones between.
    @Test func closingThePollerEndsAHandshakeWithWaitingInput() throws {
        let (listener, poller) = (RawListener(), try Poller())
        let results = Mailbox<Result<Connection, NetworkError>>()
        let dialer = Dialer(.patient(try TestTLS(.client)), on: poller)
        dialer.connect(to: try endpoint("https://127.0.0.1:\(listener.port)")) { results.put($0) }
        poller.poll(timeoutNanoseconds: 0)
        let server = try #require(listener.accept(withinMilliseconds: 60_000))
        try poller.run { !server.isSilent(forMilliseconds: 0) }
        let filler = Bytes(repeatElement([0x16, 3, 3, 0, 0], count: 30).joined()) + [0x16, 3, 3, 0, 1, 0]
        #expect(
            server.write(
                [0x16, 3, 3, 0, 4, 2, 0, 0x40, 0] + repeatElement(filler, count: 600).joined() + [0xFF, 0, 0, 0, 0]))
        poller.poll(timeoutNanoseconds: 1_000_000_000)
        poller.close()
        #expect(throws: NetworkError.closed) { try results.take().get() }
    }

    @Test(arguments: [false, true]) func aCancelledDialClosesItsConnection(hasStarted: Bool) throws {
        let (listener, poller) = (RawListener(), try Poller())
        defer { poller.close() }
        let results = Mailbox<Result<Connection, NetworkError>>()
        let dialer = Dialer(.patient(try TestTLS(.client)), on: poller)
        let cancel = dialer.connect(to: try endpoint("https://127.0.0.1:\(listener.port)")) { results.put($0) }
        if hasStarted { poller.poll(timeoutNanoseconds: 0) }
        for _ in 0..<2 { cancel() }
        try poller.run { !results.isEmpty }
        #expect(throws: NetworkError.closed) { try results.take().get() }
        #expect(results.isEmpty && listener.accept()?.isClosedAtLast() == true)
    }

    @Test func closingThePollerCompletesEveryDial() throws {
        let (listener, thread) = (RawListener(), try PollerThread(name: "test"))
        let dialer = Dialer(.patient(try TestTLS(.client)), on: thread.poller)
        let target = try endpoint("https://127.0.0.1:\(listener.port)")
        let results = Mailbox<Result<Connection, NetworkError>>()
        dialer.connect(to: target) { results.put($0) }
        let server = try #require(listener.accept(withinMilliseconds: 60_000))
        thread.stop()
        dialer.connect(to: target) { results.put($0) }
        for _ in 0..<2 { #expect(throws: NetworkError.closed) { try results.take().get() } }
        #expect(results.isEmpty && server.isClosedAtLast())
    }
}
