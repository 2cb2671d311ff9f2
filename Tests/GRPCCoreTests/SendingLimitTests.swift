import Edge
import Glibc
import Primitives
import Testing

@testable import GRPCCore

/// Connections with more unsent messages than the core may have.
@Suite struct SendingLimitTests {
    /// The server has one unassigned message, and each connection eight.
    private var settings: GRPCServerSettings {
        var settings = GRPCServerSettings()
        settings.maxSendingCount = 8
        return settings
    }

    private struct Counts: Equatable {
        var calls = 0, sending = 0, waiting = 0
    }

    private static let streams = stride(from: UInt32(1), to: 40, by: 2)

    /// Returns a connection with 20 calls whose responses have no window.
    private func stall(_ server: TestServer, _ method: TestMethod) -> RawConnection {
        let connection = RawConnection(port: server.port)
        connection.write(Frames.preface + streamWindow(0))
        for stream in Self.streams {
            let message = Frames.frame(type: 0, flags: method == .echo ? 1 : 0, stream: stream, [0, 0, 0, 0, 1, 7])
            connection.write(Frames.headers(path: method.path, stream: stream) + message)
        }
        expect(Counts(calls: 20, sending: 9, waiting: 11), server)
        return connection
    }

    private func streamWindow(_ byteCount: UInt8) -> Bytes {
        Frames.frame(type: 4, flags: 0, stream: 0, [0, 4, 0, 0, 0, byteCount])
    }

    private func expect(_ expected: Counts, _ server: TestServer, sourceLocation: SourceLocation = #_sourceLocation) {
        let counts = Mutexed(Counts())
        _ = server.wait { _ in
            server.perform { server, _ in
                let connections = server.connections.values
                let found = Counts(
                    calls: server.activeCalls,
                    sending: connections.reduce(server.unassignedCount) { $0 + $1.sendingCount },
                    waiting: connections.reduce(0) { $0 + $1.waitingMessages.count })
                counts.update { $0 = found }
            }
            return counts.value == expected
        }
        #expect(counts.value == expected, sourceLocation: sourceLocation)
    }

    @Test(arguments: [TestMethod.echo, .stream]) func waitingMessagesFollowTheWindow(method: TestMethod) throws {
        try withServer(settings: settings) { server, client in
            let connection = stall(server, method)
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
            connection.write(streamWindow(100))
            expect(Counts(calls: method == .echo ? 0 : 20), server)
            var received: Bytes = []
            var lengths: [Int] { Frames.frames(received).filter { $0.type == 0 }.map(\.length) }
            while lengths.count < 20, let more = connection.read(), !more.isEmpty { received += more }
            while let more = connection.read(timeoutMilliseconds: 0), !more.isEmpty { received += more }
            #expect(lengths == Self.streams.map { _ in 6 })
        }
    }

    @Test(arguments: [TestMethod.echo, .stream]) func resetCallsDoNotWait(method: TestMethod) throws {
        try withServer(settings: settings) { server, _ in
            let connection = stall(server, method)
            func reset(_ stream: UInt32) {
                connection.write(Frames.frame(type: 3, flags: 0, stream: stream, [0, 0, 0, 8]))
            }
            Self.streams.suffix(5).forEach(reset)
            expect(Counts(calls: 15, sending: 9, waiting: 6), server)
            reset(3)
            expect(Counts(calls: 14, sending: 9, waiting: 5), server)
            connection.endWriting()
            expect(Counts(), server)
        }
    }

    @Test func aStatusFollowsTheWaitingMessage() throws {
        try withServer(settings: settings) { server, _ in
            let connection = stall(server, .stream)
            server.perform { server, _ in server.openCalls.forEach(server.finish) }
            expect(Counts(calls: 20, sending: 9, waiting: 11), server)
            connection.write(streamWindow(100))
            withExtendedLifetime(connection) { expect(Counts(), server) }
        }
    }

    @Test(arguments: [TestMethod.echo, .stream]) func aShutdownEndsWaitingCalls(method: TestMethod) throws {
        let server = try TestServer(settings: settings)
        withExtendedLifetime(stall(server, method)) { server.stop() }
    }
}
