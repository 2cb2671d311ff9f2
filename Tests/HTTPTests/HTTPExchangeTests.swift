import HTTPMessages
import Primitives
import RawSockets
import Testing

@testable import HTTP

/// Responses in several parts.
@Suite struct HTTPExchangeTests {
    private let request = "POST /parts HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}"

    private func exchange(_ server: TestServer, _ number: Int) throws -> HTTPExchange {
        #expect(wait { server.exchanges.value.count >= number })
        return try #require(server.exchanges.value.last)
    }

    @Test func partsAreChunks() throws {
        try withServer { server in
            let client = server.client()
            client.write(request)
            let exchange = try exchange(server, 1)
            #expect(exchange.request.body == Bytes(text: "{}") && exchange.peer.hasPrefix("ipv4:127.0.0.1:"))
            exchange.send { .chunk(Bytes(text: "one"), fields: [HTTPField("X-Kind", "parts")]) }
            let start = try #require(client.read(until: "3\r\none\r\n".utf8))
            #expect(start.hasPrefix("HTTP/1.1 200 OK\r\n") && start.lowercased().contains("transfer-encoding: chunked"))
            #expect(start.contains("X-Kind: parts") && start.contains("Access-Control-Allow-Origin: *"))
            #expect(wait { server.events.value == [.accepted] })
            exchange.send { .chunk([UInt8(ascii: "2")], fields: []) }
            #expect(client.read(until: "2\r\n".utf8) == "1\r\n2\r\n")
            exchange.send { .end([UInt8(ascii: "3")]) }
            #expect(client.read(until: "0\r\n\r\n".utf8) == "1\r\n3\r\n0\r\n\r\n")
            // The connection can be used again.
            client.write(request)
            try self.exchange(server, 2).send { .response(HTTPResponse(404, body: Bytes(text: "none"))) }
            #expect(client.verdict() == "404 none")
            client.write("GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(client.verdict() == "200 " + TestServer.versionBody)
        }
    }

    @Test func pagesOfOtherOriginsAreRejected() throws {
        try withServer(access: HTTPAccess(origins: ["http://a.test"])) { server in
            let client = server.client()
            client.write(request.replacing("Host: x", with: "Host: x\r\nOrigin: http://b.test"))
            #expect(client.verdict().hasPrefix("403"))
            for head in ["Host: x\r\nOrigin: http://a.test", "Host: x"] {
                client.write(request.replacing("Host: x", with: head))
                #expect(wait { !server.exchanges.value.isEmpty })
                server.exchanges.update { $0.removeLast() }.send { .response(HTTPResponse(200)) }
                #expect(client.verdict().hasPrefix("200"))
            }
        }
    }

    @Test func theEndOfAClientIsReported() throws {
        try withServer { server in
            let waiting = server.client()
            waiting.write(request)
            let streaming = server.client()
            _ = try exchange(server, 1)
            streaming.write(request)
            try exchange(server, 2).send { .chunk([1], fields: []) }
            #expect(wait { server.events.value == [.accepted] })
            waiting.close()
            streaming.close()
            #expect(wait { server.events.value == [.accepted, .closed, .closed] })
            // Later parts are ignored.
            for exchange in server.exchanges.value { exchange.send { .end([]) } }
            #expect(wait { server.http.isDrained })
        }
    }

    @Test(arguments: ["GET /version HTTP/1.1\r\nHost: x\r\n\r\n", "GE", "\0"])
    func theEndOfAClientIsReportedAfterFurtherInput(input: String) throws {
        var settings = HTTPServerSettings()
        settings.requestTimeoutMilliseconds = 1000
        try withServer(settings) { server in
            let client = server.client()
            client.write(request + input)
            _ = try exchange(server, 1)
            client.close()
            #expect(wait { server.events.value == [.closed] && server.http.isDrained })
        }
    }

    @Test func aSlowClientDelaysTheNextPart() throws {
        try withServer { server in
            let client = RawConnection(port: server.port, receiveBufferByteCount: 4096)
            client.write(request)
            let exchange = try exchange(server, 1)
            let chunk = Bytes(repeating: UInt8(ascii: "x"), count: 8 << 20)
            exchange.send { .chunk(chunk, fields: []) }
            #expect(!client.isSilent(forMilliseconds: 10_000) && server.events.value.isEmpty)
            #expect(client.read(until: "x\r\n".utf8) != nil)
            #expect(wait { server.events.value == [.accepted] })
        }
    }

    @Test func aDrainWaitsForTheResponse() throws {
        try withServer { server in
            let client = server.client()
            client.write(request)
            let exchange = try exchange(server, 1)
            server.http.beginDrain()
            #expect(client.isSilent(forMilliseconds: 100))
            exchange.send { .response(HTTPResponse(200, body: Bytes(text: "done"))) }
            #expect(client.verdict() == "200 done" && client.isClosedAtLast())
        }
    }

    @Test func anHTTP10ClientReceivesNoChunks() throws {
        try withServer { server in
            let client = server.client()
            client.write("POST /parts HTTP/1.0\r\nConnection: keep-alive\r\nContent-Length: 0\r\n\r\n")
            let exchange = try exchange(server, 1)
            exchange.send { .chunk(Bytes(text: "one"), fields: []) }
            exchange.send { .end([]) }
            #expect(client.read(until: "\r\n\r\none".utf8)?.contains("Connection: close") == true)
            #expect(client.isClosed())
        }
    }
}
