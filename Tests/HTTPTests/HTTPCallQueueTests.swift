import HTTP
import HTTPMessages
import Testing

@Suite struct HTTPCallQueueTests {
    @Test func callsTakeTurnsUpToTheLimit() {
        let started = Mutexed<[HTTPCall]>([])
        let responses = Mutexed<[@Sendable () -> HTTPResponse]>([])
        let queue = HTTPCallQueue(maxCount: 2) { call in started.update { $0.append(call) } }
        func append(_ path: String) {
            queue.append(
                HTTPCall(HTTPRequest(method: "GET", path: path)) { make in responses.update { $0.append(make) } })
        }
        for path in ["/a", "/b", "/c"] { append(path) }
        #expect(responses.value.map { $0().status } == [503])
        started.value[0].respond(HTTPResponse(200))
        // Creating the response is a part of the turn.
        #expect(started.value.map(\.request.path) == ["/a"])
        #expect(responses.value[1]().status == 200)
        append("/d")
        #expect(started.value.map(\.request.path) == ["/a", "/b"] && responses.value.count == 2)
    }
}
