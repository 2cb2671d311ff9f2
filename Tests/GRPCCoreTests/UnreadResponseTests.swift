import GRPCCore
import Glibc
import Primitives
import Testing

/// The limit for responses that clients do not read.
@Suite struct UnreadResponseTests {
    private static let size = 1 << 20
    private let size = Bytes(text: "\(Self.size)")
    private let error = GRPCStatus(code: 8, message: Bytes(text: "grpc: too many unread responses"))

    private func settings(readTimeoutMilliseconds: UInt64) -> GRPCServerSettings {
        var settings = GRPCServerSettings()
        settings.maxUnreadByteCount = 4 * Self.size
        settings.readTimeoutNanoseconds = readTimeoutMilliseconds * 1_000_000
        settings.minReadBytesPerSecond = 1e9
        return settings
    }

    /// Requests large responses on a connection whose flow-control windows stay at 64 KiB, and waits until they exist.
    private func requestMuch(_ server: TestServer, streams: [UInt32]) -> RawConnection {
        let connection = RawConnection(port: server.port)
        let message = [0, 0, 0, 0, UInt8(size.count)] + size
        let calls = streams.flatMap { stream in
            Frames.headers(path: TestMethod.zeros.path, stream: stream)
                + Frames.frame(type: 0, flags: 1, stream: stream, message)
        }
        connection.write(Frames.preface + Frames.settings + calls)
        #expect(server.wait { $0.messages >= streams.count })
        return connection
    }

    private func call(_ client: GRPCClientChannel, _ request: Bytes) -> Result<Int, GRPCStatus> {
        client.call(TestMethod.zeros.path, message: request).map(\.count)
    }

    @Test func largeResponsesAreRejectedWhileThereIsNoMemory() throws {
        try withServer(settings: settings(readTimeoutMilliseconds: 60_000)) { server, client in
            let hostile = requestMuch(server, streams: [1, 3, 5, 7, 9, 11])
            for _ in 0..<3 { #expect(call(client, size) == .failure(error)) }
            #expect(call(client, Bytes(text: "9999")) == .success(9999))
            hostile.endWriting()
        }
    }

    @Test func responsesThatAreNotReadAreReplaced() throws {
        try withServer(settings: settings(readTimeoutMilliseconds: 100)) { server, client in
            let hostile = requestMuch(server, streams: [1, 3, 5, 7])
            usleep(150_000)
            #expect(call(client, size) == .success(Self.size))
            // Each call has headers and trailers, after a part of the first response.
            var received = Bytes()
            while let more = hostile.read(timeoutMilliseconds: 200), !more.isEmpty { received += more }
            #expect(Frames.frames(received).count { $0.type == 1 } == 8)
        }
    }

    @Test func aLargerResponseMayTakeLonger() throws {
        var settings = settings(readTimeoutMilliseconds: 0)
        settings.minReadBytesPerSecond = 10e6
        try withServer(settings: settings) { server, client in
            let hostile = requestMuch(server, streams: [1, 3, 5, 7])
            usleep(20_000)
            #expect(call(client, size) == .failure(error))
            usleep(100_000)
            #expect(call(client, size) == .success(Self.size))
            hostile.endWriting()
        }
    }

    @Test func aResponseMayExceedTheLimitOnItsOwn() throws {
        try withServer(settings: settings(readTimeoutMilliseconds: 60_000)) { _, client in
            for _ in 0..<3 { #expect(call(client, Bytes(text: "9000000")) == .success(9_000_000)) }
        }
    }
}
