import Glibc
import RawSockets
import Testing

@testable import HTTP

/// Shutdown of the HTTP server.
@Suite struct HTTPShutdownTests {
    @Test func drainingClosesIdleConnectionsAndWaitsForResponses() throws {
        try withServer { server in
            let idle = server.client()
            idle.write("GET /version HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(idle.message() != nil)
            let half = server.client()
            half.write("GET /version HTTP/1.1\r\n")
            let waiting = server.client()
            waiting.write("GET /health HTTP/1.1\r\nHost: x\r\n\r\nGET /version HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(server.waitForRequests())
            server.stopAccepting()
            server.http.beginDrain()
            #expect(idle.isClosed())
            #expect(half.isClosed())
            #expect(waiting.isSilent())
            #expect(!server.http.isDrained)
            server.respondToAll()
            let response = try #require(waiting.message())
            #expect(response.line == "HTTP/1.1 200 OK" && response.fields["connection"] == "close")
            #expect(waiting.isClosed())
            #expect(wait { server.http.isDrained })
        }
    }

    @Test func closingEndsAllConnections() throws {
        let server = try TestServer()
        let waiting = server.client()
        waiting.write("GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
        #expect(server.waitForRequests())
        let half = server.client()
        half.write("GET /version HTTP/1.1\r\n")
        server.stop()
        #expect(waiting.isClosed())
        #expect(half.isClosed())
    }

    @Test func anUnusedServerCloses() throws {
        try TestServer().stop()
    }
}
