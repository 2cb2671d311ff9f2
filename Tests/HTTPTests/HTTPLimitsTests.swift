import Glibc
import HTTPMessages
import RawSockets
import Testing

@testable import Edge
@testable import HTTP

/// Malformed, oversized and slow requests.
@Suite struct HTTPLimitsTests {
    private let get = "GET /version HTTP/1.1\r\nHost: x\r\n\r\n"

    @Test(arguments: [
        "GET /version HTTP/1.1\r\nHost: x\r\nbad header\r\n\r\n", "GET version HTTP/1.1\r\nHost: x\r\n\r\n",
        "GET /%zz HTTP/1.1\r\nHost: x\r\n\r\n", "GET /version\r\n\r\n", "GET /version HTTP/3.1\r\nHost: x\r\n\r\n",
        "FOO /version HTTP/1.1\r\nHost: x\r\n\r\n", "GET * HTTP/1.1\r\n: x\r\n\r\n",
        "POST /version HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\n",
        "POST /version HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999999999999\r\n\r\n",
        "POST /version HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n",
        "POST /version HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        "GET /\0 HTTP/1.1\r\nHost: x\r\n\r\n",
    ])
    func malformedRequestsAreRejected(_ request: String) throws {
        try withServer { server in
            let client = server.client()
            client.write(get)
            #expect(client.message()?.line == "HTTP/1.1 200 OK")
            client.write(request)
            let response = try #require(client.message())
            #expect(response.line == "HTTP/1.1 400 Bad Request" && response.body == "400 Bad Request")
            #expect(response.fields["connection"] == "close")
            #expect(client.isClosed())
            #expect(server.client().write(get))
        }
    }

    @Test(arguments: [("\u{301}", "%cc%81"), ("\u{1F1E6}", "%f0%9f%87%a6")])
    func longSequencesOfMarksAndRegionalIndicatorsAreInterrupted(scalar: String, escape: String) throws {
        try withServer { server in
            let (marks, escaped) = (String(repeating: scalar, count: 40), String(repeating: escape, count: 40))
            let client = server.client()
            client.write("GET /health?q=\(escaped) HTTP/1.1\r\nHost: x\r\nA: \(marks)\r\n\r\n")
            try #require(server.waitForRequests())
            let request = server.pending.value[0].request
            let texts = request.query.values(of: "q") + [request.value(of: "A")]
            #expect(texts.count == 2 && texts.allSatisfy { $0.unicodeScalars.contains("\u{34F}") })
            server.respondToAll()
        }
    }

    @Test func trailingWhitespaceIsNoPartOfAValue() throws {
        try withServer { server in
            let client = server.client()
            let fields = "Host: x\r\nA: b c \t\r\nTransfer-Encoding: chunked \r\n"
            client.write("POST /parts HTTP/1.1\r\n\(fields)\r\n1\r\nd\r\n0\r\n\r\n")
            try #require(wait { !server.exchanges.value.isEmpty })
            let request = server.exchanges.value[0].request
            #expect(request.value(of: "A") == "b c" && request.body == [UInt8(ascii: "d")])
        }
    }

    @Test func aHeapThatFillsLaterEndsAnExchangeWithALongHead() throws {
        let resident = Mutexed(0)
        var settings = HTTPServerSettings()
        (settings.maxBufferedByteCount, settings.maxConnectionCount) = (400_000, 16)
        settings.ceiling = MemoryCeiling(memoryByteCount: 1000) { resident.value }
        try withServer(settings) { server in
            let (client, field) = (server.client(), String(repeating: "a", count: 40_000))
            client.write("POST /parts HTTP/1.1\r\nHost: x\r\nA: \(field)\r\n\r\n")
            try #require(wait { !server.exchanges.value.isEmpty })
            resident.update { $0 = 1000 }
            #expect(wait { server.events.value == [.closed] } && client.isClosed())
        }
    }

    @Test(arguments: [(false, 32), (true, 8)]) func aFullHeapLetsFewerTLSSessionsWait(isSecure: Bool, count: Int) throws
    {
        var settings = HTTPServerSettings()
        settings.maxConnectionCount = 32
        settings.ceiling = MemoryCeiling(memoryByteCount: 1000) { 1000 }
        let poller = try Poller()
        defer { poller.close() }
        let server = HTTPServer(settings: settings, on: poller)
        defer { server.close() }
        let sink = server.sink(HTTPPort { _, _ in .respond(.notFound) })
        let pairs = try (0..<40).map { _ in try #require(Connection.pair()) }
        for (connection, _) in pairs {
            connection.origin.isSecure = isSecure
            sink.take(connection, speaking: .http1)
        }
        #expect(pairs.count { !$0.0.isClosed } == count)
    }

    @Test(arguments: [false, true]) func onlyALimitedNumberOfConnectionsWaitsForTheThread(isSecure: Bool) throws {
        var settings = HTTPServerSettings()
        settings.maxConnectionCount = 2
        let poller = try Poller()
        let sink = HTTPServer(settings: settings, on: poller).sink(HTTPPort { _, _ in .respond(.notFound) })
        func areClosed() throws -> [Bool] {
            let pairs = try (0..<3).map { _ in try #require(Connection.pair()) }
            for (connection, _) in pairs {
                connection.origin.isSecure = isSecure
                sink.take(connection, speaking: .http1)
            }
            return pairs.map(\.0.isClosed)
        }
        #expect(try areClosed() == [false, false, true])
        for _ in 0..<50 { poller.poll(timeoutNanoseconds: 0) }
        #expect(try areClosed() == [false, false, true])
        poller.close()
    }

    @Test func aNewConnectionIsReadBeforeTheNextOneCanReplaceIt() throws {
        var settings = HTTPServerSettings()
        settings.maxConnectionCount = 2
        let (poller, calls) = (try Poller(), Mutexed<[HTTPCall]>([]))
        let port = HTTPPort { _, _ in .call(maxBodyByteCount: nil) { call in calls.update { $0.append(call) } } }
        let sink = HTTPServer(settings: settings, on: poller).sink(port)
        var clients: [Connection] = []
        for requests in [[get], [get, "GET /"]] {
            for request in requests {
                let (connection, client) = try #require(Connection.pair())
                connection.prefix = Array(request.utf8)
                sink.take(connection, speaking: .http1)
                clients.append(client)
            }
            for _ in 0..<50 { poller.poll(timeoutNanoseconds: 0) }
        }
        #expect(calls.value.count == 2)
        for call in calls.value { call.respond(.notFound) }
        withExtendedLifetime(clients) { poller.close() }
    }

    /// Passes a connection with TLS from a network to a server whose poller does not run.
    private func connect(to server: HTTPServer, from network: Int) throws -> Connection {
        let name = try SocketName(host: "127.0.\(network / 256).\(network % 256)", port: 1)
        // Thousands of descriptors could exhaust those of the other tests.
        let connection = Connection(-1, origin: ConnectionOrigin(name))
        connection.origin.isSecure = true
        server.sink(HTTPPort { _, _ in .respond(.notFound) }).take(connection, speaking: .http1)
        return connection
    }

    private func withWaitingConnections(
        _ settings: HTTPServerSettings, count: Int, networkCount: Int, _ body: (HTTPServer) throws -> Void
    ) throws {
        let poller = try Poller()
        defer { poller.close() }
        let server = HTTPServer(settings: settings, on: poller)
        defer { server.close() }
        for number in 0..<count { _ = try connect(to: server, from: number % networkCount) }
        try body(server)
    }

    @Test func aFloodOfConnectionsYieldsToOtherNetworks() throws {
        var settings = HTTPServerSettings()
        settings.maxConnectionCount = 8
        let poller = try Poller()
        let server = HTTPServer(settings: settings, on: poller)
        let flood = try (0..<20).map { _ in try connect(to: server, from: 1) }
        #expect(flood.count { !$0.isClosed } == 8)
        let others = try (2...20).map { try connect(to: server, from: $0) }
        #expect(flood.count { !$0.isClosed } == 1)
        #expect(others.map(\.isClosed) == (2...20).map { $0 > 16 }, "many networks do not exceed the limit")
        server.close()
        poller.close()
        #expect((flood + others).count { !$0.isClosed } == 0)
    }

    /// The server handles two requests in the time in which its acceptor could accept sixteen. It lacks either slots or
    /// descriptors for the whole burst.
    @Test(arguments: [(128, Int.max), (100, 133)])
    func aSlowServerOfProbesLosesNoConnectionOfABurst(slotCount: Int, descriptorCount: Int) throws {
        let budget = try DescriptorBudget(.probes, limit: 1 << 17)
        let acceptor = try Acceptor(name: "probes", settings: .init(), budget: budget)
        var settings = HTTPServerSettings().limited(by: budget)
        (settings.maxConnectionCount, settings.maxOwnedCount) = (slotCount, descriptorCount)
        let (server, count) = (HTTPServer(settings: settings, on: acceptor.poller), Mutexed(0))
        defer {
            server.close()
            acceptor.close()
        }
        let sink = server.sink(
            HTTPPort { _, _ in
                usleep(1000)
                count.update { $0 += 1 }
                return .respond(.notFound)
            })
        let port = try acceptor.listen(on: ListenAddress(host: "127.0.0.1", port: 0), serving: .init(http: sink))
        let endpoint = try #require(HTTPEndpoint(Array("http://127.0.0.1:\(port)".utf8)))
        let clients = try (1...200).map { number in
            var settings = Dialer.Settings(tls: nil)
            settings.localHost = "127.0.3.\(number)"
            return try Dialer.connect(to: endpoint, settings)
        }
        for client in clients { client.write(Array(get.utf8)) }
        acceptor.start()
        #expect(wait { count.value == clients.count }, "\(count.value) requests")
    }

    /// Their connections can wait long behind costly requests, and each probe would wait behind them in the backlog.
    @Test(arguments: [(1024, 60), (16384, 700), (1 << 20, 700)] as [(Int32, Int)])
    func aFloodThatLeavesRoomDoesNotCongestTheServerOfProbes(limit: Int32, networkCount: Int) throws {
        var settings = HTTPServerSettings()
        settings.maxConnectionCount = 1024
        settings = settings.limited(by: try DescriptorBudget(.probes, limit: limit))
        try withWaitingConnections(settings, count: 10 * networkCount, networkCount: networkCount) { server in
            #expect(!server.isCongested)
            let probe = try connect(to: server, from: networkCount)
            #expect(!probe.isClosed)
        }
    }

    /// Near the memory limit, 32 of 128 connections may wait, and 8 can arrive after the congestion.
    @Test(arguments: [24, 25]) func theCongestionFollowsTheCeiling(networkCount: Int) throws {
        var settings = HTTPServerSettings()
        (settings.maxConnectionCount, settings.lateArrivalCount) = (64, 8)
        settings.ceiling = MemoryCeiling(memoryByteCount: 800) { 790 }
        try withWaitingConnections(settings, count: networkCount, networkCount: networkCount) { server in
            #expect(server.isCongested == (networkCount > 24))
        }
    }

    @Test func aRequestAfterAMalformedOneIsIgnored() throws {
        try withServer { server in
            let client = server.client()
            client.write("GET /health HTTP/1.1\r\nHost: x\r\n\r\nGET /version HTTP/1.1\r\nbad header\r\n\r\n" + get)
            #expect(server.waitForRequests())
            server.respondToAll()
            #expect(client.message()?.line == "HTTP/1.1 200 OK")
            #expect(client.message()?.line == "HTTP/1.1 400 Bad Request")
            #expect(client.isClosed())
        }
    }

    @Test(arguments: ["1.1\r\nProxy-Connection: close", "1.0\r\nProxy-Connection: keep-alive"])
    func aConnectionThatIgnoresFurtherRequestsIsClosed(rest: String) throws {
        try withServer { server in
            let client = server.client()
            client.write("GET /version HTTP/\(rest)\r\nHost: x\r\n\r\n")
            #expect(client.message()?.fields["connection"] == "close" && client.isClosed())
        }
    }

    @Test func everyRequestHasOneHost() throws {
        try withServer { server in
            let none = server.client()
            none.write("GET /version HTTP/1.1\r\n\r\n")
            #expect(none.message()?.line == "HTTP/1.1 400 Bad Request: missing required Host header")
            #expect(none.isClosed())
            let two = server.client()
            two.write("GET /version HTTP/1.1\r\nHost: x\r\nHost: x\r\n\r\n")
            #expect(two.message()?.body == "400 Bad Request: too many Host headers")
            #expect(two.isClosed())
        }
    }

    /// A proxy can find another end of the body in these requests.
    @Test(arguments: [
        ("1.1", "", "HTTP/1.1 501 Not Implemented"), ("1.1", "gzip, chunked", "HTTP/1.1 501 Not Implemented"),
        ("1.0", "chunked", "HTTP/1.0 200 OK"),
    ])
    func noRequestFollowsAnAmbiguousBody(version: String, encoding: String, line: String) throws {
        try withServer { server in
            let client = server.client()
            client.write(
                "GET /version HTTP/\(version)\r\nHost: x\r\nConnection: keep-alive\r\nTransfer-Encoding: \(encoding)\r\n\r\n"
                    + "0\r\n\r\nGET /version HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(client.message()?.line == line)
            #expect(client.isClosed())
        }
    }

    @Test func headersAndTargetsAreLimited() throws {
        var settings = HTTPServerSettings()
        settings.maxHeaderByteCount = 4096
        try withServer(settings) { server in
            let long = String(repeating: "a", count: 5000)
            let many = (0..<300).map { "a\($0): b\r\n" }.joined()
            for request in [
                "GET /version HTTP/1.1\r\nHost: x\r\nX: \(long)", "GET /version HTTP/1.1\r\nHost: x\r\n\(long)",
                "GET /\(long)", "GET /version HTTP/1.1\r\nHost: x\r\n\(many)\r\n",
                "POST /version HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nX: \(long)",
            ] {
                let client = server.client()
                client.write(request)
                let response = try #require(client.message(), "\(request.prefix(60))")
                #expect(response.line == "HTTP/1.1 431 Request Header Fields Too Large", "\(request.prefix(60))")
                // The server reads and discards further data until its timeout.
                client.write(String(repeating: "a", count: 4_000_000))
                #expect(wait { server.http.isDrained })
            }
        }
    }

    @Test func bodiesAreLimited() throws {
        var settings = HTTPServerSettings()
        settings.maxBodyByteCount = 1000
        try withServer(settings) { server in
            let client = server.client()
            let head = "POST /version HTTP/1.1\r\nHost: x\r\nContent-Length: "
            client.write(head + "1000\r\n\r\n" + String(repeating: "x", count: 1000))
            #expect(client.message()?.line == "HTTP/1.1 405 Method Not Allowed")
            client.write(head + "1001\r\n\r\n" + String(repeating: "x", count: 1001))
            #expect(client.message()?.line == "HTTP/1.1 413 Request Entity Too Large")
            #expect(client.isClosed())
        }
    }

    @Test func slowClientsAreClosed() throws {
        var settings = HTTPServerSettings()
        settings.requestTimeoutMilliseconds = 300
        try withServer(settings) { server in
            let idle = server.client()
            idle.write(get)
            #expect(idle.message() != nil)
            let slow = server.client()
            slow.write("GET /vers")
            let waiting = server.client()
            waiting.write("GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
            // Sending a byte from time to time does not extend the timeout.
            var isOpen = true
            for _ in 0..<100 where isOpen {
                usleep(20_000)
                isOpen = slow.write("i")
            }
            #expect(!isOpen)
            #expect(idle.isClosed())
            // The timeout does not include the time that the node needs.
            #expect(waiting.isSilent())
            server.respondToAll()
            #expect(waiting.message()?.line == "HTTP/1.1 200 OK")
        }
    }

    @Test func aClientThatReadsNoResponsesIsNotRead() throws {
        var settings = HTTPServerSettings()
        (settings.requestTimeoutMilliseconds, settings.stalledOutputMilliseconds) = (1000, 1)
        try withServer(settings) { server in
            let client = RawConnection(port: server.port, receiveBufferByteCount: 4096)
            let limit = 32_000_000
            #expect(client.writeUntilStuck("GET / HTTP/1.1\r\nHost:\r\n\r\n", limit: limit) < limit)
            #expect(wait { server.http.isDrained })
        }
    }

    @Test(arguments: ["keep-alive", "close"]) func theRequestTimeoutDoesNotLimitAResponse(connection: String) throws {
        var settings = HTTPServerSettings()
        (settings.requestTimeoutMilliseconds, settings.lingerMilliseconds) = (1000, 1)
        try withServer(settings) { server in
            let client = RawConnection(port: server.port, receiveBufferByteCount: 1 << 16)
            client.write("GET /health HTTP/1.1\r\nHost: x\r\nConnection: \(connection)\r\n\r\n")
            try #require(server.waitForRequests())
            server.pending.value[0].respond(HTTPResponse(200, body: .init(repeating: 7, count: 6 << 20)))
            usleep(1_500_000)
            #expect(client.message()?.body.utf8.count == 6 << 20)
        }
    }

    /// The connection's idle time does not count towards the time for the body.
    @Test func aBodyHasItsOwnTimeout() throws {
        var settings = HTTPServerSettings()
        settings.requestTimeoutMilliseconds = 6000
        try withServer(settings) { server in
            let client = server.client()
            client.write(get)
            #expect(client.message() != nil)
            for text in ["POST /echo HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n", "a"] {
                usleep(3_200_000)
                client.write(text)
            }
            #expect(client.message()?.body == "a")
        }
    }

    @Test func headsCanHaveLineFeedsWithoutCarriageReturns() throws {
        try withServer { server in
            let client = server.client()
            client.write(String(repeating: "POST /echo HTTP/1.1\nHost: x\r\nContent-Length: 4\n\na\n\nb", count: 2))
            #expect(client.message()?.body == "a\n\nb" && client.message()?.body == "a\n\nb")
        }
    }

    @Test func aNewConnectionReplacesTheOneThatHasWaitedLongest() throws {
        var settings = HTTPServerSettings()
        settings.maxConnectionCount = 3
        try withServer(settings) { server in
            let busy = server.client()
            busy.write("GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
            #expect(server.waitForRequests())
            let clients = (0..<3).map { _ in server.client() }
            for index in [0, 1, 0, 2] {
                clients[index].write(get)
                #expect(clients[index].message() != nil)
            }
            #expect(clients[1].isClosed())
            #expect(clients[0].isSilent() && busy.isSilent())
            server.respondToAll()
            #expect(busy.message() != nil)
        }
    }

    @Test func aPendingRequestKeepsItsSlotAfterTheClientDisconnects() throws {
        var settings = HTTPServerSettings()
        settings.maxConnectionCount = 1
        try withServer(settings) { server in
            for isReset in [false, true] {
                let gone = server.client()
                gone.write("GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
                #expect(server.waitForRequests())
                if isReset { gone.resetAtEnd() } else { gone.endWriting() }
                gone.close()
                usleep(50_000)
                let early = server.client()
                early.write(get)
                #expect(early.isClosed())
                server.respondToAll()
                #expect(wait { server.http.isDrained })
            }
            let late = server.client()
            late.write(get)
            #expect(late.message()?.line == "HTTP/1.1 200 OK")
        }
    }

    @Test func manyConnectionsAreClosed() throws {
        try withServer { server in
            for round in 0..<10 {
                var clients: [RawConnection] = []
                for _ in 0..<100 {
                    let client = server.client()
                    client.write(round % 2 == 0 ? get : "GET /he")
                    clients.append(client)
                }
                if round % 2 == 0 {
                    for client in clients { #expect(client.message()?.body == TestServer.versionBody) }
                }
            }
            #expect(wait { server.http.isDrained })
        }
    }

    @Test func otherProtocolsAreClosed() throws {
        try withServer { server in
            for text in ["\u{16}\u{3}\u{1}", "hello"] {
                let client = server.client()
                client.write(text)
                #expect(client.isClosed())
            }
        }
    }
}
