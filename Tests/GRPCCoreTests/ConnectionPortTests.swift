import Glibc
import HTTP2Filter
import Testing

@testable import Edge
@testable import GRPCCore

/// New connections that wait for the loop.
@Suite struct ConnectionPortTests {
    private func makePort(maxSecureCount: Int) throws -> GRPCConnectionPort {
        var settings = GRPCServerSettings()
        settings.maxWaitingSecureCount = maxSecureCount
        return GRPCConnectionPort(poller: try Poller(), settings: settings)
    }

    /// Passes connections from the address 127.0.0.`host` to a port.
    private func connect(to port: GRPCConnectionPort, from host: Int, count: Int, isSecure: Bool = true) throws
        -> [Connection]
    {
        try (0..<count).map { _ in
            let connection = try #require(Connection.pair()).0
            connection.origin = ConnectionOrigin(try SocketName(host: "127.0.0.\(host)", port: 1))
            connection.origin.isSecure = isSecure
            port.sink().take(connection, speaking: .http2)
            return connection
        }
    }

    @Test(arguments: [false, true]) func onlyALimitedNumberOfTLSSessionsWaits(isSecure: Bool) throws {
        let port = try makePort(maxSecureCount: 4)
        let connections = try connect(to: port, from: 1, count: 3, isSecure: isSecure)
        #expect(connections.map(\.isClosed) == [false, false, isSecure], "a network leaves half of the limit")
        while port.next() != nil {}
        #expect(port.isEmpty)
        #expect(try !connect(to: port, from: 1, count: 1, isSecure: isSecure)[0].isClosed)
    }

    @Test func anEarlierFloodYieldsToOtherNetworks() throws {
        let port = try makePort(maxSecureCount: 32)
        let flood = try (1...4).flatMap { try connect(to: port, from: $0, count: 16) }
        let others = try (5...24).flatMap { try connect(to: port, from: $0, count: 1) }
        #expect(others.count(where: \.isClosed) == 0)
        #expect(flood.count { !$0.isClosed } == 12)
        #expect((0..<100).count { _ in port.next() != nil } == 32)
        #expect(port.isEmpty)
    }

    @Test(arguments: [false, true]) func oneKindOfConnectionsDoesNotDelayTheOther(isSecure: Bool) throws {
        let port = try makePort(maxSecureCount: 32)
        _ = try connect(to: port, from: 1, count: 10, isSecure: isSecure)
        let other = try connect(to: port, from: 2, count: 1, isSecure: !isSecure)[0]
        #expect((0..<2).contains { _ in port.next()?.connection === other })
    }

    @Test func aClosedPortKeepsNoConnection() throws {
        let port = try makePort(maxSecureCount: 32)
        let earlier = try [false, true].flatMap { try connect(to: port, from: 1, count: 1, isSecure: $0) }
        port.close()
        let later = try [false, true].flatMap { try connect(to: port, from: 1, count: 1, isSecure: $0) }
        #expect((earlier + later).count(where: \.isClosed) == 4)
        #expect(port.isEmpty && port.next() == nil)
    }

    /// A stranger can make each turn take this long.
    @Test func aSlowTurnDoesNotLowerTheRateOfNewConnections() throws {
        var settings = GRPCServerSettings()
        settings.turnNanoseconds = 0
        let server = try GRPCServer(methods: TestMethod.methods, settings: settings)
        defer { server.close() }
        let handler = TestHandler(server: server, seen: Mutexed(Seen()))
        handler.openMicroseconds = 50_000
        let (slow, client) = try #require(Connection.pair())
        client.write(Frames.preface + Frames.settings + Frames.headers(path: TestMethod.stream.path, stream: 1))
        server.connectionPort.sink().take(slow, speaking: .http2)
        while handler.seen.value.opened.isEmpty { server.poll(handler, timeoutNanoseconds: 1_000_000) }
        _ = try connect(to: server.connectionPort, from: 1, count: 100, isSecure: false)
        server.poll(handler, timeoutNanoseconds: 0)
        withExtendedLifetime(client) { #expect(server.connectionPort.isEmpty) }
    }

    /// Slow work of the owner can make polls rare.
    @Test(arguments: [(0, 4), (3600, 20)] as [(UInt64, Int)])
    func newConnectionsUseTheRestOfAPoll(turnSeconds: UInt64, count: Int) throws {
        var settings = GRPCServerSettings()
        settings.turnNanoseconds = turnSeconds * second
        let server = try GRPCServer(methods: TestMethod.methods, settings: settings)
        defer { server.close() }
        _ = try connect(to: server.connectionPort, from: 1, count: 20, isSecure: false)
        server.servingNanoseconds = 0
        server.poll(TestHandler(server: server, seen: Mutexed(Seen())), timeoutNanoseconds: 0)
        #expect((0..<20).count { _ in server.connectionPort.next() == nil } == count)
    }
}
