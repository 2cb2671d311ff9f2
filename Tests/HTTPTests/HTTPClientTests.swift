import Edge
import HTTPMessages
import NIOCore
import Primitives
import RawSockets
import Testing

@testable import HTTP

/// Tests how requests are assigned to connections. Dials advance only when a test polls `dialing`.
@Suite final class HTTPClientTests {
    private let (poller, dialing): (Poller, Poller)
    private var client: HTTPClient
    private let listener = RawListener(isListening: false)
    /// The status or the error of each ended request.
    private var results: [String] = []
    /// The client's `connectionCount` at the end of each request.
    private var connectionCounts: [Int] = []

    init() throws {
        (poller, dialing) = try (Poller(), Poller())
        client = HTTPClient(on: poller, dialer: Dialer(Dialer.Settings(), on: dialing), maxIdleCount: 200)
    }

    /// Leaves descriptors only for the guaranteed connections.
    private func limitDescriptors() {
        var settings = Dialer.Settings()
        settings.descriptorLimit = 1
        client = HTTPClient(on: poller, dialer: Dialer(settings, on: dialing), maxIdleCount: 200)
    }

    private func stop() {
        client.stop()
        dialing.close()
        poller.close()
    }

    private func send(
        count: Int = 1, timeoutMilliseconds: Int64 = 60_000, group: ConnectionGroup = .common, tag: UInt64? = nil
    ) throws {
        let endpoint = try #require(HTTPEndpoint(Bytes(text: "http://127.0.0.1:\(listener.port)")))
        poller.adopt()
        var request = HTTPClientRequest(path: "/", timeoutMilliseconds: timeoutMilliseconds)
        (request.group, request.tag) = (group, tag)
        for _ in 0..<count {
            client.send(request, to: endpoint).assumeIsolated().whenComplete { [self] result in
                connectionCounts.append(client.connectionCount)
                switch result {
                case .success(let response): results.append("\(response.status)")
                case .failure(let error): results.append(HTTPClient.describe(error))
                }
            }
        }
    }

    private func wait(dials: Bool, until isDone: () throws -> Bool) throws {
        let deadline = Poller.time() + 20_000_000_000
        while try !isDone() {
            try #require(Poller.time() < deadline, "results: \(results)")
            if dials { dialing.poll(timeoutNanoseconds: 0) }
            poller.poll(timeoutNanoseconds: 1_000_000)
        }
    }

    /// Returns a connection that has received a request.
    private func busyConnection() throws -> RawConnection {
        listener.startListening(backlog: 128)
        try send()
        var connection: RawConnection?
        try wait(dials: true) {
            connection = connection ?? listener.accept(withinMilliseconds: 0)
            return connection?.message(withinMilliseconds: 0) != nil
        }
        return try #require(connection)
    }

    private func respond(_ connection: RawConnection) { connection.write("HTTP/1.1 204 No Content\r\n\r\n") }

    /// Responds to all requests on new connections, and returns these.
    private func serve(untilResultCount count: Int) throws -> [RawConnection] {
        var connections: [RawConnection] = []
        try wait(dials: true) {
            connections += listener.accept(withinMilliseconds: 0).map { [$0] } ?? []
            for connection in connections where connection.message(withinMilliseconds: 0) != nil { respond(connection) }
            return results.count == count
        }
        return connections
    }

    /// A flood of the leader's port would otherwise let the leases of forwarded renewals expire.
    @Test func requestsDoNotWaitForSlowDials() throws {
        defer { stop() }
        let connection = try busyConnection()
        try send(count: 100)
        respond(connection)
        try wait(dials: false) {
            if connection.message(withinMilliseconds: 0) != nil { respond(connection) }
            return results.count == 101
        }
        #expect(Set(results) == ["204"])
        // The dials continue, and their connections serve later requests.
        var waiting = [connection]
        try wait(dials: true) {
            waiting += listener.accept(withinMilliseconds: 0).map { [$0] } ?? []
            return waiting.count == 101
        }
        try send(count: 101)
        try wait(dials: true) {
            waiting.removeAll { $0.message(withinMilliseconds: 0) != nil }
            return waiting.isEmpty
        }
        #expect(client.connectionCount == 101)
    }

    /// With fewer dials at a time, a distant leader would receive a burst of renewals too late.
    @Test func eachWaitingRequestHasADial() throws {
        defer { stop() }
        try send(count: 100)
        #expect(client.connectionCount == 100)
        try wait(dials: true) { results.count == 100 }
        #expect(results.allSatisfy { $0.hasSuffix("connection refused") } && client.connectionCount == 0)
    }

    /// The caller can then try the server's next URL, instead of waiting for one connection.
    @Test func failedDialsEndRequestsAlthoughTheServerResponds() throws {
        defer { stop() }
        let connection = try busyConnection()
        listener.stopListening()
        try send(count: 100)
        // A dial starts in one poll, and fails in a later one.
        try wait(dials: true) {
            let count = results.count
            respond(connection)
            try wait(dials: false) {
                results.count > count && (results.count == 101 || connection.message(withinMilliseconds: 0) != nil)
            }
            return results.count == 101
        }
        #expect(results.count { $0.hasSuffix("connection refused") } > 0)
    }

    /// New dials would keep the descriptors from the server's next URL. But that URL may be worse than one that loses a
    /// few connections, so one dial must not end all requests.
    @Test(arguments: [false, true]) func failedDialsShareTheRequestsWithoutADescriptor(isSilent: Bool) throws {
        defer { stop() }
        limitDescriptors()
        let connection = try busyConnection()
        // The system ignores all further dials.
        listener.startListening(backlog: 0)
        let blocker = RawConnection(port: listener.port)
        let dialCount = DescriptorBudget.guaranteedOutgoingCount - 1
        try send(count: 4 * dialCount + (isSilent ? 0 : 5))
        if !isSilent {
            respond(connection)
            try wait(dials: false) { results.count == 1 }
            connectionCounts = []
        }
        try wait(dials: true) { client.connectionCount == 1 }
        #expect(connectionCounts == (1...dialCount).reversed().flatMap { repeatElement($0, count: 4) })
        blocker.close()
    }

    @Test func requestsWithoutADescriptorShareTheConnections() throws {
        defer { stop() }
        limitDescriptors()
        listener.startListening(backlog: 128)
        try send(count: 100)
        let connections = try serve(untilResultCount: 100)
        #expect(Set(results) == ["204"] && connections.count <= DescriptorBudget.guaranteedOutgoingCount)
    }

    @Test func cancelledRequestsFreeTheirConnectionsAndDials() throws {
        defer { stop() }
        let connection = try busyConnection()
        try send(count: 10)
        // A cancelled request on a reused connection must not be sent again.
        respond(connection)
        try wait(dials: false) { connection.message(withinMilliseconds: 0) != nil }
        try send(count: 3, group: .probes)
        client.cancel { $0 == .common }
        #expect(results == ["204"] + repeatElement("cancelled", count: 10))
        #expect(client.connectionCount == 3 && connection.isClosed())
        _ = try serve(untilResultCount: 14)
        #expect(results.suffix(3) == ["204", "204", "204"])
    }

    @Test(arguments: [false, true]) func aCancelledRequestKeepsItsConnectionOnlyIfTheServerResponds(responds: Bool)
        throws
    {
        defer { stop() }
        let connection = try busyConnection()
        respond(connection)
        try wait(dials: false) { results.count == 1 }
        try send(tag: 1)
        try wait(dials: false) { connection.message(withinMilliseconds: 0) != nil }
        if responds { respond(connection) }
        client.cancelRequests(tagged: [1])
        try wait(dials: false) { results.count == 2 }
        #expect(results[1] == (responds ? "204" : "cancelled") && client.connectionCount == (responds ? 1 : 0))
    }

    /// A distant server needs more than a second for each response.
    @Test func aCancelledRequestKeepsAConnectionLongerIfItsDialWasSlow() throws {
        defer { stop() }
        listener.startListening(backlog: 128)
        try send(tag: 1)
        try pause(milliseconds: 1500)
        var connection: RawConnection?
        try wait(dials: true) {
            connection = connection ?? listener.accept(withinMilliseconds: 0)
            return connection?.message(withinMilliseconds: 0) != nil
        }
        let start = Poller.time()
        client.cancelRequests(tagged: [1])
        try wait(dials: false) { results == ["cancelled"] }
        #expect(Poller.time() - start > 1_200_000_000)
    }

    private func pause(milliseconds: UInt64) throws {
        let end = Poller.time() + milliseconds * 1_000_000
        try wait(dials: false) { Poller.time() >= end }
    }

    @Test func theDialsOfCancelledRequestsContinueUpToALimit() throws {
        defer { stop() }
        try send()
        for (tag, count) in [(1, 151), (2, 301), (3, 351), (4, 351)] {
            try send(count: 150, tag: UInt64(tag))
            #expect(client.connectionCount == count)
            client.cancelRequests(tagged: [UInt64(tag)])
            #expect(results == Array(repeating: "cancelled", count: 150 * tag))
        }
    }

    @Test func aFailedDialEndsNoLaterRequest() throws {
        defer { stop() }
        try send(timeoutMilliseconds: 1)
        try wait(dials: false) { results.count == 1 }
        try send()
        #expect(client.connectionCount == 1)
        // A dial starts in one poll, fails in the next, and its successor starts there.
        for _ in 0..<2 { dialing.poll(timeoutNanoseconds: 1_000_000_000) }
        #expect(results == ["i/o timeout"] && client.connectionCount == 1)
    }

    @Test func waitingRequestsEndWithTheirTimeoutsOrWithTheClient() throws {
        try send(count: 20)
        try send(count: 20, timeoutMilliseconds: 10)
        try wait(dials: false) { results.count == 20 }
        stop()
        #expect(results == Array(repeating: "i/o timeout", count: 20) + repeatElement("EOF", count: 20))
    }
}
