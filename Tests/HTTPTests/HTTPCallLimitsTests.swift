import Edge
import HTTP
import HTTPMessages
import Testing

@Suite struct HTTPCallLimitsTests {
    /// The responses that the connections have not taken yet.
    private let responses = Mutexed<[@Sendable () -> HTTPResponse]>([])

    private func call(_ fields: [HTTPField] = []) throws -> HTTPCall {
        let request = try #require(HTTPRequest(method: "GET", target: "/metrics", fields: fields))
        return HTTPCall(request) { [responses] make in responses.update { $0.append(make) } }
    }

    @Test func aNetworkMayUseHalfOfTheFreePlaces() throws {
        let limit = HTTPCallLimit(maxCount: 4)
        let admitted = try [1, 1, 1, 2, 2, 3, 4].map { limit.admit(try call(), from: $0) }
        #expect(admitted.map { $0 != nil } == [true, true, false, true, false, true, false])
        #expect(responses.value.map { $0().status } == [503, 503, 503])
        admitted[0]?.respond(HTTPResponse(200))
        #expect(limit.admit(try call(), from: 4) == nil)
        #expect(responses.value[3]().status == 200)
        #expect(limit.admit(try call(), from: 4) != nil)
    }

    @Test func waitingCallsShareTheNextResponse() throws {
        let poller = try Poller()
        defer { poller.close() }
        let started = Mutexed<[HTTPCall]>([])
        let batcher = HTTPCallBatcher(for: HTTPServer(on: poller)) { call in started.update { $0.append(call) } }
        for fields in [[], [HTTPField("Accept-Encoding", "gzip")], []] { batcher.append(try call(fields)) }
        for number in 0..<2 {
            try #require(started.value.count == number + 1)
            var response = HTTPResponse(200, body: [UInt8(number)])
            response.allowsCompression = true
            started.value[number].respond(response)
            poller.poll(timeoutNanoseconds: 0)
        }
        // 0x1f begins the format of gzip.
        #expect(responses.value.map { $0().body[0] } == [0, 0x1f, 1] && started.value.count == 2)
        batcher.append(try call())
        #expect(started.value.count == 3)
    }
}
