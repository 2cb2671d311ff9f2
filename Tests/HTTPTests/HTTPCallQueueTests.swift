import HTTP
import HTTPMessages
import Testing

@Suite struct HTTPCallQueueTests {
    @Test func callsTakeTurnsUpToTheLimit() {
        let started = Mutexed<[HTTPCall]>([])
        let responses = Mutexed<[@Sendable () -> HTTPResponse]>([])
        let queue = HTTPCallQueue(maxCount: 4) { call in started.update { $0.append(call) } }
        func append(_ path: String, from network: UInt64 = 1) {
            queue.append(
                HTTPCall(HTTPRequest(method: "GET", path: path)) { make in responses.update { $0.append(make) } },
                from: network)
        }
        for path in ["/a", "/b", "/c"] { append(path) }
        #expect(responses.value.map { $0().status } == [503])
        started.value[0].respond(HTTPResponse(200))
        // Creating the response is a part of the turn.
        #expect(started.value.map(\.request.path) == ["/a"])
        #expect(responses.value[1]().status == 200)
        append("/d")
        #expect(started.value.map(\.request.path) == ["/a", "/b"] && responses.value.count == 2)
        // Other networks do not wait, until all places are used.
        for (path, network) in [("/e", 2), ("/f", 2), ("/g", 3), ("/h", 4)] { append(path, from: UInt64(network)) }
        #expect(started.value.map(\.request.path) == ["/a", "/b", "/e", "/g"])
        #expect(responses.value[2...].map { $0().status } == [503, 503])
    }
}
