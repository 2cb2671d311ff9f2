import RawSockets
import Testing

@testable import martlet

/// The gateway between raw connections.
@Suite struct GatewayTests {
    private func gateway(to ports: [UInt16], retryNanoseconds: Int64 = 60_000_000_000) throws -> (Gateway, UInt16) {
        let endpoints = ports.map { GatewayEndpoint(host: "127.0.0.1", port: $0) }
        let gateway = Gateway(endpoints: endpoints, retryNanoseconds: retryNanoseconds) { _ in }
        return (gateway, try gateway.listen(host: "127.0.0.1", port: 0))
    }

    /// A port without a listener.
    private static var unusedPort: UInt16 { RawListener().port }

    @Test func dataAndEndAreForwardedInBothDirections() throws {
        let member = RawListener()
        let (gateway, port) = try gateway(to: [member.port])
        defer { try? gateway.close() }
        let client = RawConnection(port: port)
        let server = try #require(member.accept())
        server.write("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nhi")
        #expect(client.verdict() == "200 hi")
        client.write("GET / HTTP/1.1\r\n\r\n")
        #expect(server.message()?.line == "GET / HTTP/1.1")
        server.write("HTTP/1.1 200 OK\r\nContent-Length: 1000000\r\n\r\n" + String(repeating: "x", count: 1_000_000))
        server.close()
        #expect(client.message()?.body.utf8.count == 1_000_000)
        #expect(client.isClosed())
    }

    /// A member that sends faster than the client reads must wait, so that the gateway's memory use is limited.
    @Test func aSlowReaderSlowsTheSender() throws {
        let member = RawListener()
        let (gateway, port) = try gateway(to: [member.port])
        defer { try? gateway.close() }
        let client = RawConnection(port: port, receiveBufferByteCount: 4096)
        let server = try #require(member.accept())
        let limit = 200 << 20
        #expect(server.writeUntilStuck("0123456789", limit: limit) < limit / 4)
        client.close()
    }

    @Test func anUnreachableMemberIsSkippedUntilItReturns() throws {
        let port = Self.unusedPort
        let member = RawListener()
        let (gateway, gatewayPort) = try gateway(to: [port, member.port], retryNanoseconds: 50_000_000)
        defer { try? gateway.close() }
        for _ in 0..<3 {
            let client = RawConnection(port: gatewayPort)
            #expect(member.accept() != nil)
            client.close()
        }
    }

    @Test func inactiveMembersAreTriedAtOnceIfNoneIsActive() throws {
        let member = RawListener(isListening: false)
        let (gateway, port) = try gateway(to: [Self.unusedPort, member.port])
        defer { try? gateway.close() }
        #expect(RawConnection(port: port).isClosed())
        member.startListening()
        let client = RawConnection(port: port)
        #expect(member.accept() != nil)
        client.close()
    }

    @Test func theConnectionClosesIfAllMembersAreUnreachable() throws {
        let port = Self.unusedPort
        let (gateway, gatewayPort) = try gateway(to: [port])
        defer { try? gateway.close() }
        #expect(RawConnection(port: gatewayPort).isClosed())
    }
}
