import Glibc
import HTTPMessages
import NIOCore
import Primitives
import RawSockets
import Testing

@testable import HTTP

/// What the streams of a test server do, and what they have done.
struct StreamState {
    var isReceiverPaused = false
    var writtenByteCount = 0
    var receivedByteCount = 0
    var closedCount = 0
    var cancelledCount = 0
}

/// Writes as much as the connection accepts.
final class TestWriter: HTTPBodyWriter {
    private let state: Mutexed<StreamState>

    init(_ state: Mutexed<StreamState>) { self.state = state }

    func begin(_ stream: HTTPResponseStream) { becameWritable(stream) }

    func becameWritable(_ stream: HTTPResponseStream) {
        while stream.isWritable {
            stream.write(Bytes(repeating: UInt8(ascii: "x"), count: 16))
            stream.write(Bytes(repeating: UInt8(ascii: "y"), count: 10_000))
            state.update { $0.writtenByteCount += 10_016 }
        }
        stream.flush()
    }

    func closed(_ stream: HTTPResponseStream) { state.update { $0.closedCount += 1 } }
}

/// Counts the bytes of a body, and pauses when the test calls for it.
final class TestReceiver: HTTPBodyReceiver {
    private let connection: HTTPConnection
    private let state: Mutexed<StreamState>

    init(_ connection: HTTPConnection, _ state: Mutexed<StreamState>) {
        self.connection = connection
        self.state = state
    }

    var isBehind: Bool { state.value.isReceiverPaused }

    func receive(_ chunk: ByteBuffer) {
        state.update { $0.receivedByteCount += chunk.readableBytes }
        if chunk.readableBytesView.first == UInt8(ascii: "!") {
            connection.respond(.error(412, "unwanted"))
        }
    }

    func end(trailers: [HTTPField]) {
        let text = "\(state.value.receivedByteCount) \(trailers.value(of: "X-Sum") ?? "")"
        connection.respond(HTTPResponse(200, body: Bytes(text: text)))
    }

    func cancel() { state.update { $0.cancelledCount += 1 } }
}

/// Bodies of any length, in both directions.
@Suite struct HTTPStreamingTests {
    private let upload = "POST /upload HTTP/1.1\r\nHost: x\r\n"

    @Test func aBodyIsBuffered() throws {
        try withServer { server in
            let client = server.client()
            let head = "POST /echo HTTP/1.1\r\nHost: x\r\n"
            client.write(head + "Content-Length: 5\r\n\r\nhello")
            #expect(client.message()?.body == "hello")
            client.write(head + "Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n")
            #expect(client.message()?.body == "hello")
            client.write(head + "Expect: 100-continue\r\nContent-Length: 5\r\n\r\n")
            #expect(client.message()?.line == "HTTP/1.1 100 Continue")
            client.write("hello")
            #expect(client.message()?.body == "hello")
            client.write(head + "Content-Length: 1001\r\n\r\n" + String(repeating: "x", count: 1001))
            #expect(client.message()?.line == "HTTP/1.1 413 Request Entity Too Large")
            #expect(client.isClosed())
        }
    }

    @Test func bufferedBodiesAreLimitedTogether() throws {
        var settings = HTTPServerSettings()
        settings.maxBufferedByteCount = 1000
        try withServer(settings) { server in
            let head = "POST /echo HTTP/1.1\r\nHost: x\r\nContent-Length: "
            let first = server.client()
            first.write(head + "900\r\n\r\n" + String(repeating: "x", count: 700))
            #expect(first.isSilent(forMilliseconds: 300))
            let second = server.client()
            second.write(head + "700\r\n\r\n" + String(repeating: "x", count: 700))
            #expect(second.verdict().hasPrefix("503"))
            first.close()
            #expect(
                wait {
                    let third = server.client()
                    third.write(head + "700\r\n\r\n" + String(repeating: "x", count: 700))
                    return third.verdict().hasPrefix("200")
                })
        }
    }

    @Test func aReceivedBodyHasBackpressure() throws {
        var settings = HTTPServerSettings()
        settings.maxBodyByteCount = .max
        settings.requestTimeoutMilliseconds = 300
        settings.progressExtendsTimeout = true
        try withServer(settings) { server in
            server.streams.update { $0.isReceiverPaused = true }
            let client = server.client()
            let limit = 64_000_000
            client.write(upload + "Content-Length: \(limit * 2)\r\n\r\n")
            let byteCount = client.writeUntilStuck("x", limit: limit)
            #expect(byteCount < limit && server.streams.value.receivedByteCount < 1_000_000)
            // A pause of the receiver does not count as inactivity of the client.
            #expect(client.isSilent(forMilliseconds: 400) && server.streams.value.cancelledCount == 0)
            client.resetAtEnd()
            client.close()
            #expect(wait { server.streams.value.cancelledCount == 1 })
        }
    }

    @Test func aReceivedBodyCanHaveTrailers() throws {
        try withServer { server in
            let client = server.client()
            client.write(upload + "Transfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n0\r\nX-Sum: 7\r\n\r\n")
            #expect(client.message()?.body == "5 7")
            client.write(upload + "Content-Length: 0\r\n\r\n")
            #expect(client.message()?.body == "5 ")
        }
    }

    @Test func anEarlyResponseClosesTheConnection() throws {
        try withServer { server in
            let client = server.client()
            client.write(upload + "Content-Length: 50000\r\n\r\n!")
            let response = client.message()
            #expect(response?.body == "unwanted\n" && response?.fields["connection"] == "close")
            #expect(client.isClosed())
        }
    }

    @Test func aStreamLastsAsLongAsTheConnection() throws {
        try withServer { server in
            let client = RawConnection(port: server.port, receiveBufferByteCount: 4096)
            client.write("GET /stream HTTP/1.1\r\nHost: x\r\n\r\n")
            let head = client.message()
            #expect(head?.line == "HTTP/1.1 200 OK" && head?.fields["transfer-encoding"] == "chunked")
            #expect(head?.fields["x-stream"] == "1" && head?.fields["content-length"] == nil)
            // The client does not read, so the server stops writing.
            #expect(
                wait {
                    let byteCount = server.streams.value.writtenByteCount
                    usleep(200_000)
                    return byteCount > 0 && server.streams.value.writtenByteCount == byteCount
                })
            #expect(server.streams.value.closedCount == 0)
            client.close()
            #expect(wait { server.streams.value.closedCount == 1 && server.http.isDrained })
        }
    }
}
