import GRPCCore
import Glibc
import Primitives
import Testing

/// Responses with lent memory.
@Suite struct LargeBodyTests {
    private static let part = (0..<100_000).map { UInt8($0 % 251) }
    private let isReleased = Mutexed(false)

    /// Responds to the first held call with 50 numbered parts.
    private func respond(_ server: TestServer) throws {
        try #require(server.wait { !$0.held.isEmpty })
        server.perform { [call = server.seen.value.held[0], isReleased] server, _ in
            var bytes = SplicedBytes()
            for number in UInt8(0)..<50 {
                bytes.copied.append(number)
                Self.part.withUnsafeBytes { bytes.append(lent: $0) }
            }
            let charge = ResponseCharge { _ in isReleased.update { $0 = true } }
            server.respond(to: call, prefix: RawSpan(), body: LargeBody(bytes, charge: charge))
        }
    }

    @Test func allPartsArriveInOrder() throws {
        try withServer { server, client in
            runOnThread { try? respond(server) }
            let isEqual =
                client.call(TestMethod.hold.path, message: []) == .success((0..<50).flatMap { [$0] + Self.part })
            #expect(isEqual)
            #expect(server.wait { _ in isReleased.value })
        }
    }

    @Test(arguments: [false, true]) func anUnreadBodyIsReleasedWhenItIsDiscardedOrWithItsConnection(isClosed: Bool)
        throws
    {
        try withServer { server, _ in
            let connection = RawConnection(port: server.port)
            connection.write(Frames.preface + Frames.settings + Frames.headers(path: TestMethod.hold.path, stream: 1))
            connection.write(Frames.frame(type: 0, flags: 1, stream: 1, [0, 0, 0, 0, 0]))
            try respond(server)
            usleep(100_000)
            #expect(!isReleased.value)
            if isClosed {
                connection.endWriting()
            } else {
                server.perform { [call = server.seen.value.held[0]] server, _ in server.discard(call) }
            }
            withExtendedLifetime(connection) { #expect(server.wait { _ in isReleased.value }) }
        }
    }
}
