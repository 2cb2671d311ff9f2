import Edge
import HTTP2Filter
import Primitives
import Testing

@testable import GRPCCore

/// The memory that connections keep after their close.
@Suite struct ClosedConnectionTests {
    /// The reasons for a limit of 2 MiB.
    enum Limit: CaseIterable {
        case budget, ceiling
    }

    /// A batch resets one stream.
    private var settings = GRPCServerSettings()

    init() {
        settings.http2.batchStreamCount = 1
    }

    private func settings(with limit: Limit) -> GRPCServerSettings {
        var settings = settings
        settings.maxRequestByteCount = limit == .budget ? 2 << 20 : 32 << 20
        settings.ceiling = MemoryCeiling(memoryByteCount: 64 << 20) { limit == .budget ? 0 : 60 << 20 }
        return settings
    }

    @Test func aClosedConnectionCountsWithItsMessagesUntilItsStreamsAreReset() throws {
        try withServer(settings: settings) { server, _ in
            let heads = [1, 3, 5].map { Frames.headers(path: TestMethod.stream.path, stream: $0) }
            let part = Frames.frame(type: 0, flags: 0, stream: 1, [0, 0, 1, 0, 0] + Bytes(repeating: 0, count: 16_000))
            let input = [Frames.preface, Frames.settings, heads[0], part, part, part, heads[1], heads[2]].joined()
            let clients = (0..<2).map { _ in RawConnection(port: server.port) }
            for client in clients { client.write(Bytes(input)) }
            try #require(server.wait { $0.opened.count == 6 })
            let closed = Mutexed((byteCount: 0, count: 0))
            server.perform { server, _ in
                let connections = server.connections.values.filter { !$0.isIdle }
                for connection in connections { connection.evict() }
                for _ in 0...heads.count { connections.last?.release() }
                closed.update { $0 = (server.closedByteCount, server.closedConnections.count) }
            }
            withExtendedLifetime(clients) {
                #expect(closed.value.count == 1, "the first connection does not keep the second in memory")
                #expect(closed.value.byteCount > 3 * (HTTP2Filter.openStreamByteCount + 16_000))
            }
        }
    }

    /// Each connection violates the protocol, and would linger for a second. The limit has room for 64.
    @Test(arguments: Limit.allCases) func lingeringConnectionsStayWithinTheLimit(limit: Limit) throws {
        try withServer(settings: settings(with: limit)) { server, _ in
            let violation = Frames.preface + Frames.settings + Frames.frame(type: 9, flags: 0, stream: 1, [])
            let peakCount = Mutexed(0)
            var clients: [RawConnection] = []
            for _ in 0..<200 {
                let client = RawConnection(port: server.port)
                clients.append(client)
                client.write(violation)
                try #require(client.readToEnd() != nil)
                server.perform { server, _ in peakCount.update { $0 = max($0, server.connections.count) } }
            }
            withExtendedLifetime(clients) { #expect(peakCount.value <= 70) }
        }
    }

    @Test func aLingeringConnectionCountsUntilItsSocketIsClosed() throws {
        try withServer(settings: settings) { server, _ in
            let client = RawConnection(port: server.port)
            client.write(Frames.preface + Frames.settings + Frames.headers(path: TestMethod.stream.path, stream: 1))
            try #require(server.wait { $0.opened.count == 1 })
            let byteCounts = Mutexed([Int]())
            server.perform { server, _ in
                guard let connection = server.connections.values.first(where: { !$0.isIdle }) else { return }
                for step in [connection.evict, connection.release, connection.release] {
                    step()
                    byteCounts.update { $0.append(server.closedByteCount) }
                }
            }
            withExtendedLifetime(client) { #expect(byteCounts.value.map { $0 / 10_000 } == [4, 3, 0]) }
        }
    }

    /// The last response of the connection can still be in flight.
    @Test func aShutdownDoesNotReleaseLingeringConnections() throws {
        try withServer(settings: settings) { server, _ in
            let client = RawConnection(port: server.port)
            client.write(Frames.preface + Frames.settings + Frames.headers(path: TestMethod.stream.path, stream: 1))
            try #require(server.wait { $0.opened.count == 1 })
            let isClosed = Mutexed<Bool?>(nil)
            server.perform { server, _ in
                guard let connection = server.connections.values.first(where: { !$0.isIdle }) else { return }
                server.beginDrain()
                connection.evict()
                let excess = 2 * server.settings.maxRequestByteCount
                server.releasingClosedConnections { server.requestByteCount += excess }
                server.requestByteCount -= excess
                isClosed.update { $0 = connection.socket.isClosed }
            }
            withExtendedLifetime(client) { #expect(isClosed.value == false) }
        }
    }

    /// The closed connection keeps 1.6 MB, and gets no turn of its own during the test.
    @Test(arguments: Limit.allCases) func aboveALimitMoreIsReleasedThanTaken(limit: Limit) throws {
        try withServer(settings: settings(with: limit)) { server, _ in
            let client = RawConnection(port: server.port)
            let heads = (0..<150 as Range<UInt32>).map {
                Frames.headers(path: TestMethod.stream.path, stream: 2 * $0 + 1)
            }
            client.write(Frames.preface + Frames.settings + Bytes(heads.joined()))
            try #require(server.wait { $0.opened.count == heads.count })
            let releasedCounts = Mutexed([Int]())
            server.perform { server, _ in
                func take(_ byteCount: Int) {
                    server.requestByteCount += byteCount
                    server.untrustedByteCount += byteCount
                }
                func release(after byteCount: Int) {
                    let before = server.closedByteCount
                    server.releasingClosedConnections { take(byteCount) }
                    let count = (before - server.closedByteCount) / HTTP2Filter.openStreamByteCount
                    releasedCounts.update { $0.append(count) }
                }
                for connection in server.connections.values where !connection.isIdle {
                    connection.evict()
                    // The first reset also adds the charge for the tables of ended streams.
                    connection.release()
                }
                release(after: 100_000)
                take(1_000_000)
                server.now += second
                server.limitMemory()
                release(after: 0)
                release(after: 100_000)
                take(-1_200_000)
            }
            withExtendedLifetime(client) { #expect(releasedCounts.value == [0, 1, 10]) }
        }
    }
}
