import Testing

@testable import Edge
@testable import GRPCCore

@Suite struct ConnectionPortTests {
    @Test(arguments: [false, true]) func onlyALimitedNumberOfTLSSessionsWaitsForTheLoop(isSecure: Bool) throws {
        var settings = GRPCServerSettings()
        settings.maxWaitingSecureCount = 4
        let port = GRPCConnectionPort(poller: try Poller(), settings: settings)
        let connections = try (0..<3).map { _ in try #require(Connection.pair()).0 }
        for connection in connections {
            connection.origin.isSecure = isSecure
            port.sink().take(connection, speaking: .http2)
        }
        #expect(connections.map(\.isClosed) == [false, false, isSecure], "a network leaves half of the places")
        while port.next() != nil {}
        let later = try #require(Connection.pair()).0
        later.origin.isSecure = isSecure
        port.sink().take(later, speaking: .http2)
        #expect(!later.isClosed)
    }
}
