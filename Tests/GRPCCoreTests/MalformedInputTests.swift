import GRPCCore
import Glibc
import Primitives
import Testing

/// Invalid HTTP/2 with the real core behind the filter.
@Suite struct MalformedInputTests {
    @Test func aFragmentedPrefaceIsRecognized() throws {
        try withServer { server, _ in
            let connection = RawConnection(port: server.port)
            for byte in Frames.preface {
                connection.write([byte])
                usleep(2000)
            }
            connection.write(Frames.settings)
            let response = try #require(connection.read())
            // The server sends its own settings first.
            #expect(response.count >= 9 && response[3] == 4)
        }
    }

    @Test func truncatedAndMalformedHTTP2() throws {
        try withServer { server, client in
            do {
                let connection = RawConnection(port: server.port)
                connection.write(Frames.preface + [0, 0])
            }
            let broken = RawConnection(port: server.port)
            broken.write(Frames.preface + Frames.settings + Bytes(repeating: 0xfe, count: 5000))
            #expect(broken.readToEnd() != nil)
            let headless = RawConnection(port: server.port)
            headless.write(
                Frames.preface + Frames.settings + Frames.frame(type: 0, flags: 1, stream: 1, [0, 0, 0, 0, 9]))
            #expect(headless.read() != nil)
            // The header announces a longer message than the frame contains.
            let short = RawConnection(port: server.port)
            short.write(
                Frames.preface + Frames.settings + Frames.headers(path: TestMethod.echo.path, stream: 1)
                    + Frames.frame(type: 0, flags: 1, stream: 1, [0, 0, 0, 0, 9, 1, 2]))
            #expect(short.read() != nil)
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
            #expect(server.seen.value.messages == 1)
        }
    }

    /// Random frames of all types, half of them with valid headers, from a fixed seed.
    @Test func randomFramesAreHarmless() throws {
        var state: UInt64 = 20_26
        func next(_ bound: UInt64) -> UInt64 {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return (state >> 33) % bound
        }
        try withServer { server, client in
            for round in 0..<150 {
                let connection = RawConnection(port: server.port)
                connection.write(Frames.preface + Frames.settings)
                for _ in 0..<(1 + next(8)) {
                    if round % 3 == 0 {
                        connection.write(Frames.headers(path: TestMethod.echo.path, stream: UInt32(1 + 2 * next(4))))
                    }
                    var frame = Frames.frame(
                        type: UInt8(next(12)), flags: UInt8(next(256)), stream: UInt32(next(9)),
                        Bytes((0..<next(60)).map { _ in UInt8(next(256)) }))
                    if next(4) == 0 { frame[Int(next(9))] = UInt8(next(256)) }
                    connection.write(frame)
                }
                _ = connection.read(timeoutMilliseconds: 5)
            }
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
        }
    }
}
