import COpenSSL
import Glibc
import HTTP2Filter
import Primitives
import RawSockets
import Testing
import X509

@testable import Edge

@Suite struct AcceptorTests {
    // MARK: Protocols

    /// A client can send records without data at full speed instead of its first request.
    @Test func networksTakeTurnsUntilTheirFirstRequest() throws {
        let (port, tls) = (try TestPort(tls: TestTLS(.server)), try TestTLS(.client, authorities: TestIdentity.a))
        let sources = Array(repeating: "127.0.0.2", count: 48) + ["127.0.0.3"]
        let clients = try sources.map { try port.connect(tls, from: $0) }
        // This completes the earlier handshakes.
        try port.accept(port.connect(tls, from: sources[0]))
        let (blocked, resumed) = (Mailbox<Bool>(), Mailbox<Bool>())
        port.acceptor.poller.enqueue {
            blocked.put(true)
            _ = try? resumed.take()
        }
        _ = try blocked.take()
        for client in clients {
            let ssl = client.connection.tls?.ssl
            for _ in 0..<16 {
                #expect(SSL_key_update(ssl, SSL_KEY_UPDATE_NOT_REQUESTED) == 1 && SSL_do_handshake(ssl) == 1)
            }
            client.write(TestPort.request)
        }
        resumed.put(true)
        let hosts = try clients.map { _ in try port.sink.taken.take().connection.origin.host }
        // Networks share time, so the position depends on the cost of the earlier steps.
        #expect(hosts.prefix(12).contains(sources.last))
    }

    /// Each step of a handshake is followed by a pause while a listener has a backlog.
    @Test(arguments: [0, 1]) func aFullBatchAloneIsNoBacklog(furtherCount: Int) throws {
        let (poller, budget) = (try Poller(), try DescriptorBudget(.clients))
        let address = ListenAddress(host: "127.0.0.1", port: 0)
        let descriptor = try address.openListener(sharesPort: false)
        let loop = AcceptorLoop(settings: AcceptorSettings(), budget: budget, poller: poller)
        defer {
            loop.stop()
            poller.close()
            close(descriptor)
        }
        let target = try endpoint("http://127.0.0.1:\(SocketName(of: descriptor, isRemote: false).port)")
        let clients = try (0..<budget.batchCount + furtherCount).map { _ in try Dialer.connect(to: target, .patient()) }
        loop.start([Acceptor.Listener(descriptor: descriptor, address: address, services: PortServices())])
        poller.poll(timeoutNanoseconds: 0)
        #expect(loop.backlogs.count == furtherCount)
        withExtendedLifetime(clients) {}
    }

    @Test func invalidInputClosesOnlyItsConnection() throws {
        let port = try TestPort()
        let long = Bytes(repeating: UInt8(ascii: "A"), count: 10_000)
        for bytes in [[0xff], [0], Bytes(text: "hello\r\n"), Bytes(text: " "), [0x16, 0x03, 0x01], long] {
            let client = try port.connect()
            client.connection.write(bytes)
            try client.waitForEnd()
            #expect(client.received.isEmpty && port.sink.taken.isEmpty)
        }
        try port.accept(port.connect())
    }

    @Test(arguments: [false, true])
    func http1RequestsWithoutAServiceReceiveAnError(isSecure: Bool) throws {
        let port = try TestPort(tls: TestTLS(.server)) { $0.http = nil }
        for request in [TestPort.request, "PUT ", "PRIX / "] {
            let client = try port.connect(isSecure ? TestTLS(.client) : nil)
            client.write(request)
            client.connection.closeOutput()
            try client.waitForEnd()
            #expect(client.received.text.hasPrefix("HTTP/1.1 400 Bad Request\r\n"), "\(request)")
        }
    }

    @Test(arguments: [false, true])
    func aFragmentedPrefaceIsRecognizedAndPreserved(isSecure: Bool) throws {
        let port = try TestPort(tls: TestTLS(.server))
        let client = try port.connect(isSecure ? TestTLS(.client) : nil)
        for byte in HTTP2.preface + [1, 2, 3] {
            client.connection.write([byte])
            port.poller.poll(timeoutNanoseconds: 1)
        }
        let (connection, speaks) = try port.sink.taken.take()
        #expect(speaks == .http2 && connection.origin.isSecure == isSecure && connection.origin.commonName == nil)
        let server = TestEnd(connection, on: port.poller)
        server.readByteCount = 5
        try server.expect(HTTP2.preface + [1, 2, 3])
    }

    @Test func grpcServersTakeHTTP2InTurn() throws {
        let sinks = [TestSink(), TestSink()]
        let port = try TestPort { $0.grpc = sinks }
        let clients = try (0..<4).map { _ in try port.connect() }
        for client in clients { client.connection.write(HTTP2.preface) }
        for sink in sinks + sinks { #expect(try sink.taken.take().speaks == .http2) }
        try withExtendedLifetime(clients) { _ = try port.accept(port.connect()) }
    }

    @Test(arguments: ["", "P", "PRI * "])
    func anEndBeforeTheDecisionClosesTheConnection(prefix: String) throws {
        let port = try TestPort()
        let client = try port.connect()
        client.write(prefix)
        client.connection.closeOutput()
        try client.waitForEnd()
        #expect(client.received.isEmpty && port.sink.taken.isEmpty)
    }

    @Test func aBacklogOfSeveralBatchesIsAccepted() throws {
        let port = try TestPort()
        let (isBlocked, mayContinue) = (Mailbox<Bool>(), Mailbox<Bool>())
        port.acceptor.poller.enqueue {
            isBlocked.put(true)
            _ = try? mayContinue.take()
        }
        _ = try isBlocked.take()
        for _ in 0..<70 { RawConnection(port: port.port).write(TestPort.request) }
        mayContinue.put(true)
        for _ in 0..<70 { #expect(try port.sink.taken.take().speaks == .http1) }
    }

    // MARK: Limits

    @Test(arguments: [[], Bytes(text: "PRI * HT"), [0x16, 0x03]])
    func aSlowClientIsClosed(prefix: Bytes) throws {
        var settings = AcceptorSettings()
        settings.handshakeTimeoutNanoseconds = 50_000_000
        let port = try TestPort(tls: TestTLS(.server), settings: settings)
        let client = RawConnection(port: port.port)
        client.write(prefix)
        #expect(client.isClosed(withinMilliseconds: 60_000))
        port.acceptor.close()
    }

    @Test func aFurtherHandshakeEndsTheOldest() throws {
        var settings = TestPort.patientSettings
        settings.maxHandshakeCount = 2
        let (port, tls) = (try TestPort(tls: TestTLS(.server), settings: settings), try TestTLS(.client))
        let stalled = try (0..<2).map { _ in
            let client = try port.connect()
            // The client sends its first message, and never processes the server's.
            client.connection.write(try firstMessage(tls))
            try port.poller.run { !client.received.isEmpty }
            return client
        }
        try port.accept(port.connect(tls))
        try stalled[0].waitForEnd()
        // A connection that a server has taken no longer counts.
        try port.accept(port.connect(tls))
        #expect(!stalled[1].hasEnded)
    }

    @Test func aCompleteHandshakeCountsUntilTheFirstBytesArrive() throws {
        var settings = TestPort.patientSettings
        settings.maxHandshakeCount = 2
        let (port, tls) = (try TestPort(tls: TestTLS(.server), settings: settings), try TestTLS(.client))
        let silent = try (0..<4).map { _ in try port.connect(tls) }
        try silent[0].waitForEnd()
        try silent[1].waitForEnd()
        try port.accept(silent[3])
    }

    /// Returns the first message of a TLS client.
    private func firstMessage(_ tls: TestTLS) throws -> Bytes {
        let (near, far) = try #require(Connection.pair())
        near.tls = TLSSession(tls.context, socket: near.socket, party: .server(host: nil))
        _ = near.tls?.continueHandshake()
        near.close()
        let end = TestEnd(far, on: try Poller())
        try end.waitForEnd()
        return end.received
    }

    @Test func theOldestSilentConnectionYieldsItsDescriptor() throws {
        let port = try TestPort(budget: .withRoom(for: 3))
        let clients = try (0..<5).map { _ in try port.connect() }
        for client in clients[..<2] { try client.waitForEnd() }
        for client in clients[2...] { try port.accept(client) }
    }

    @Test func establishedConnectionsKeepTheirDescriptors() throws {
        let port = try TestPort(budget: .withRoom(for: 1))
        let client = try port.connect()
        let server = try port.accept(client)
        try port.connect().waitForEnd()
        server.write("open")
        try client.expect("open")
        server.connection.close()
        try port.accept(port.connect())
    }

    @Test func closeEndsOnlyTheConnectionsWithoutAServer() throws {
        let budget = try DescriptorBudget.withRoom(for: 5)
        let port = try TestPort(budget: budget)
        let (silent, client) = (try port.connect(), try port.connect())
        let server = try port.accept(client)
        port.acceptor.close()
        try silent.waitForEnd()
        #expect(budget.measureRoom() == 4)
        server.write("open")
        try client.expect("open")
    }

    // MARK: TLS

    @Test func plainInputOnATLSPortIsReported() throws {
        let tls = try TestTLS(.server)
        let port = try TestPort(tls: tls) { $0.acceptsPlain = false }
        let client = try port.connect()
        client.write(TestPort.request)
        try client.waitForEnd()
        let rejection = try tls.rejections.take()
        #expect(rejection.reason == "tls: first record does not look like a TLS handshake")
        #expect(
            rejection.address
                == "127.0.0.1:\(SocketName(of: client.connection.socket.descriptor, isRemote: false).port)")
        #expect(port.sink.taken.isEmpty)
    }

    @Test(arguments: [false, true])
    func aVerifiedClientHasItsCommonName(usesTLS13: Bool) throws {
        let port = try TestPort(tls: TestTLS(.server, authorities: TestIdentity.b))
        let tls = try TestTLS(.client, identity: TestIdentity.b) { $0.protocols.acceptsTLS13 = usesTLS13 }
        #expect(try port.accept(port.connect(tls)).connection.origin.commonName == Bytes(text: "b"))
    }

    @Test func onlyTheSerialNumbersOfUnusedCertificatesAreKept() throws {
        let port = try TestPort(tls: TestTLS(.server, authorities: TestIdentity.b))
        let padding = String(repeating: "\n" + TestTLS.withoutKeys(TestIdentity.a), count: 50)
        let server = try port.accept(port.connect(TestTLS(.client, identity: TestIdentity.b + padding)))
        let chain = SSL_get_peer_cert_chain(try #require(server.connection.tls).ssl)
        #expect(OPENSSL_sk_num(chain) == 0 && (50 * 20..<50 * 150).contains(server.connection.chainByteCount))
    }

    @Test(arguments: [(true, "bad certificate"), (false, "certificate required")])
    func aRejectedClientReceivesAnAlert(hasCertificate: Bool, alert: String) throws {
        let tls = try TestTLS(.server, authorities: TestIdentity.b)
        let port = try TestPort(tls: tls)
        // In TLS 1.3, the client's handshake is complete before the server's decision.
        let client = try port.connect(TestTLS(.client, identity: hasCertificate ? TestIdentity.c : nil))
        try client.waitForEnd()
        #expect(client.failure == .tls("remote error: tls: " + alert))
        let rejection = try tls.rejections.take()
        #expect(rejection.address?.hasPrefix("127.0.0.1:") == true && rejection.reason.contains("certificate"))
        #expect(port.sink.taken.isEmpty)
    }

    @Test func theNamesOfAPeerMustResolveToItsAddress() throws {
        let tls = try TestTLS(.server, authorities: TestIdentity.b + TestIdentity.c) { $0.checksClientAddress = true }
        let port = try TestPort(tls: tls)
        try port.accept(port.connect(TestTLS(.client, identity: TestIdentity.c)))
        let stranger = try port.connect(TestTLS(.client, identity: TestIdentity.b))
        stranger.write(TestPort.request)
        try stranger.waitForEnd()
        #expect(try tls.rejections.take().reason.contains("does not match any of DNSNames"))
        #expect(port.sink.taken.isEmpty)
    }
}
