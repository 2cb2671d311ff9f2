import Platform
import Primitives
import Testing
import X509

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

    /// Registers connections that no policy accepts, so that a rejection shows that a review has reached one.
    private func addConnections(_ count: Int, to tls: TestTLS) throws {
        let other = try TestTLS(.server, authorities: TestIdentity.a).context.current().version.certificates
        let identity = other.policy.verify(
            try #require(other.server).chain, of: .client(address: nil), unixSeconds: TLSContext.unixSeconds())
        let chain = try #require(identity.get().chain)
        for number in 1...count { tls.context.remember(-Int32(number), chain, policyNumber: 0) }
    }

    /// Returns the number of rejections in a poll, which waits for the next timer.
    private func poll(_ poller: Poller, _ tls: TestTLS) -> Int {
        poller.poll(timeoutNanoseconds: .max)
        var rejectedCount = 0
        while !tls.rejections.isEmpty, (try? tls.rejections.take()) != nil { rejectedCount += 1 }
        return rejectedCount
    }

    @Test func connectionsAreReviewedInSlicesAndOnlyForANewPolicy() throws {
        let (tls, poller, count) = (try TestTLS(.server, authorities: TestIdentity.b), try Poller(), 20_000)
        defer { poller.close() }
        try addConnections(count, to: tls)
        tls.context.watchFiles(on: poller)
        try tls.replaceIdentity(TestIdentity.c)
        #expect((0..<3).map { _ in poll(poller, tls) } == [0, 0, 0])
        try tls.replaceAuthorities(TestIdentity.c)
        var counts: [Int] = []
        while counts.reduce(0, +) < count, counts.count(where: { $0 == 0 }) < 8 { counts.append(poll(poller, tls)) }
        #expect(counts.reduce(0, +) == count && !counts.contains(count))
    }

    /// Eight polls with 2 ms each do not suffice for this review.
    @Test func aReviewReceivesAsMuchTimeAsTheTasksOfItsPoll() throws {
        let (tls, poller, count) = (try TestTLS(.server, authorities: TestIdentity.b), try Poller(), 2000)
        defer { poller.close() }
        try addConnections(count, to: tls)
        try tls.replaceAuthorities(TestIdentity.c)
        tls.context.watchFiles(on: poller)
        var total = 0
        for _ in 0..<8 where total < count {
            poller.enqueue { Pause.sleep(nanoseconds: 1_000_000_000) }
            total += poll(poller, tls)
        }
        #expect(total == count)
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
