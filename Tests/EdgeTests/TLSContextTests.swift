import Primitives
import Testing

@testable import Edge

@Suite struct TLSContextTests {
    @Test func newConnectionsUseChangedFiles() throws {
        let tls = try TestTLS(.server)
        let (port, trusting) = (try TestPort(tls: tls), try TestTLS(.client, authorities: TestIdentity.c))
        #expect(throws: NetworkError.self) { try port.connect(trusting, host: "localhost") }
        try tls.replaceIdentity(TestIdentity.c)
        try port.accept(port.connect(trusting, host: "localhost"))
        #expect(tls.failures.isEmpty)
    }

    /// Each version can have a revocation list of many megabytes.
    @Test func establishedConnectionsDoNotKeepReplacedFiles() throws {
        let (port, tls) = (try TestPort(tls: TestTLS(.server)), try TestTLS(.client, authorities: TestIdentity.a))
        let client = try port.connect(tls)
        let server = try port.accept(client)
        weak var previous: TLSConfiguration?
        previous = tls.context.current()
        try tls.replaceIdentity(TestIdentity.c)
        #expect(tls.context.current().version.number == 1)
        server.write("open")
        try client.expect("open")
        #expect(previous == nil)
    }

    @Test func invalidFilesAreReportedOnceAndIgnored() throws {
        let tls = try TestTLS(.server)
        let (port, trusting) = (try TestPort(tls: tls), try TestTLS(.client, authorities: TestIdentity.a))
        try tls.replaceIdentity("text")
        for _ in 0..<2 { try port.accept(port.connect(trusting)) }
        #expect(try tls.failures.take() == "tls: failed to find any PEM data in certificate input")
        #expect(tls.failures.isEmpty)
    }

    @Test func removingAnAuthorityEndsOnlyItsClients() throws {
        let tls = try TestTLS(.server, authorities: TestIdentity.b + TestIdentity.c)
        let port = try TestPort(tls: tls)
        let clients = try [TestIdentity.b, TestIdentity.c, TestIdentity.c].map {
            try port.connect(TestTLS(.client, identity: $0))
        }
        let servers = try clients.map { try port.accept($0) }
        servers[2].connection.close()
        try tls.replaceAuthorities(TestIdentity.b)
        try servers[1].waitForEnd()
        try clients[1].waitForEnd()
        #expect(try tls.rejections.take().address == servers[1].connection.origin.address)
        // The check is complete once the thread has stopped.
        port.acceptor.close()
        #expect(tls.rejections.isEmpty)
        servers[0].write("open")
        try clients[0].expect("open")
    }

    @Test func removingAnAuthorityEndsConnectionsToItsServers() throws {
        let (port, tls) = (try TestPort(tls: TestTLS(.server)), try TestTLS(.client, authorities: TestIdentity.a))
        let client = try port.connect(tls)
        let server = try port.accept(client)
        try tls.replaceAuthorities(TestIdentity.b)
        try client.waitForEnd()
        try server.waitForEnd()
        #expect(try tls.rejections.take().address == "127.0.0.1:\(port.port)")
    }
}
