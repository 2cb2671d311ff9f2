import Edge
import HTTP
import HTTPMessages
import Testing

@Suite struct HTTPCallQueueTests {
    @Test func callsTakeTurnsUpToTheShareOfTheirNetwork() throws {
        let poller = try Poller()
        defer { poller.close() }
        let started = Mutexed<[HTTPCall]>([])
        let responses = Mutexed<[@Sendable () -> HTTPResponse]>([])
        let queue = HTTPCallQueue(for: HTTPServer(on: poller), maxCount: 4) { call in
            started.update { $0.append(call) }
        }
        func append(_ path: String, from network: UInt64) {
            let call = HTTPCall(HTTPRequest(method: "GET", path: path)) { make in responses.update { $0.append(make) } }
            queue.append(call, from: network)
        }
        for path in ["/a", "/b", "/c"] { append(path, from: 1) }
        #expect(responses.value.map { $0().status } == [503])
        started.value[0].respond(HTTPResponse(200))
        // Creating the response is a part of the turn, and needs no turn of the client's network.
        #expect(started.value.map(\.request.path) == ["/a"])
        poller.poll(timeoutNanoseconds: 0)
        #expect(started.value.map(\.request.path) == ["/a", "/b"] && responses.value.count == 2)
        for network: UInt64 in 2...4 { append("/d", from: network) }
        #expect(responses.value[2...].map { $0().status } == [503])
        // The place is free once the connection has taken the response.
        #expect(responses.value[1]().status == 200)
        append("/e", from: 4)
        #expect(responses.value.count == 3)
    }
}
