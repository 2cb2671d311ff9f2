import AllocationCounting
import HTTPMessages
import Primitives
import Synchronization
import Testing

@testable import ClientAPI

/// Records the counted events.
private final class TestCounter: CallCounter {
    var log: [String] = []

    func countStart(of method: MethodIndex) { log.append("started") }
    func countReceived(_ method: MethodIndex, byteCount: Int) { log.append("received \(byteCount)") }
    func countSent(_ method: MethodIndex, byteCount: Int) { log.append("sent \(byteCount)") }
    func countEnd(of method: MethodIndex, _ status: StatusCode, start: UInt64) { log.append("ended \(status)") }
}

private final class Reports: Sendable {
    private let texts = Mutex<[String]>([])

    var all: [String] { texts.withLock { $0 } }
    func add(_ text: String) { texts.withLock { $0.append(text) } }
}

/// Records the calls that it receives.
private final class TestHandler: CallHandler {
    var log: [String] = []
    var lastCall = CallID(index: 0, generation: 0)
    /// Called for each message of a stream.
    var whenReceived: (CallID) -> Void = { _ in }

    private func record(_ call: CallID, _ text: String) {
        lastCall = call
        log.append(text)
    }

    func unaryCall(_ call: CallID, method: MethodIndex, message: RawSpan) { record(call, "unary \(message.byteCount)") }
    func serverStreamCall(_ call: CallID, method: MethodIndex, message: RawSpan) { record(call, "server stream") }
    func streamOpened(_ call: CallID, method: MethodIndex) { record(call, "opened") }
    func streamMessage(_ call: CallID, message: RawSpan) {
        record(call, "message \(message.byteCount)")
        whenReceived(call)
    }
    func streamHalfClosed(_ call: CallID) { record(call, "half-closed") }
    func sendCompleted(_ call: CallID) { record(call, "accepted") }
    func callEnded(_ call: CallID) { record(call, "ended") }
}

@Suite struct GatewayTransportTests {
    private let gateway = TestGateway()
    private let counter = TestCounter()
    private let handler = TestHandler()
    private let transport: GatewayTransport
    private let events = Mutexed()

    /// Events that the transport has scheduled.
    private final class Mutexed: Sendable {
        let events = Mutex<[GatewayEvent]>([])

        func take() -> [GatewayEvent] {
            events.withLock { events in
                defer { events = [] }
                return events
            }
        }
    }

    init() {
        let events = events
        transport = GatewayTransport(gateway: gateway.gateway, clock: { 6 }, counter: counter) { event, _ in
            events.events.withLock { $0.append(event) }
        }
    }

    private func open(
        _ path: String, _ json: String, number: UInt64 = 1, fields: [HTTPField] = [], receivesMessages: Bool = false
    ) throws -> CallID {
        let request = gateway.open(
            path, Bytes(text: json), fields: fields, number: number, receivesMessages: receivesMessages)
        transport.deliver(.opened(try #require(request)), to: handler)
        return handler.lastCall
    }

    private func parts() -> [String] { gateway.takeParts().map(\.text) }

    @Test func unaryCalls() throws {
        let call = try open("kv/range", #"{"key":"YQ=="}"#)
        #expect(handler.log == ["unary 3"] && transport.openCalls == [call])
        #expect(transport.peer(call) == "ipv4:127.0.0.1:5" && transport.method(of: call) == MethodIndex(0))
        // The header and the rest of a response are separate.
        let (header, body): (Bytes, Bytes) = ([0x0a, 2, 8, 5], [0x20, 7])
        transport.respond(to: call, prefix: header.span.bytes, body: body)
        #expect(parts() == [#"200 {"header":{"cluster_id":"5"},"count":"7"}"#])
        transport.fail(call, .noLeader)
        transport.respond(to: call, prefix: header.span.bytes, body: body)
        transport.deliver(.closed(1), to: handler)
        #expect(parts().isEmpty && handler.log == ["unary 3"], "a call has one response")
        #expect(counter.log == ["started", "received 3", "sent 6", "ended ok"])

        let next = try open("kv/put", "{}", number: 2)
        #expect(next.index == call.index && next.generation == call.generation + 1)
        transport.fail(next, .leaseNotFound)
        #expect(parts() == [#"404 {"code":5,"message":"etcdserver: requested lease not found"}"#])
    }

    @Test func aFullQueueRejectsInputAndKeepsOtherEvents() throws {
        _ = try open("watch", "", number: 1, receivesMessages: true)
        var queue = GatewayQueue()
        var count = 0
        for number in 2...UInt64(4098) {
            queue.append(.opened(try #require(gateway.open("kv/range", "{}", number: number))), from: 1)
            let rejections = parts().map { $0.prefix(3) }
            if rejections.isEmpty { count += 1 } else { #expect(rejections == ["429"]) }
        }
        #expect((4000...4096).contains(count))
        queue.append(.received(1, [Bytes(repeating: 0, count: GatewayQueue.requestByteCount)]), from: 1)
        queue.append(.closed(2), from: 1)
        while let event = queue.next() { transport.deliver(event, to: handler) }
        #expect(handler.log == ["opened"] + Array(repeating: "unary 0", count: count) + ["ended", "ended"])
        #expect(parts().map { $0.prefix(3) } == ["429"])
        queue.append(.opened(try #require(gateway.open("kv/range", "{}"))), from: 1)
        #expect(queue.isEmpty == false)
    }

    @Test func aFullQueueDoesNotExcludeAnotherNetwork() throws {
        var queue = GatewayQueue()
        for number in 1...UInt64(5000) {
            queue.append(.opened(try #require(gateway.open("kv/range", "{}", number: number))), from: 1)
        }
        #expect(!parts().isEmpty)
        queue.append(.opened(try #require(gateway.open("kv/put", "{}", number: 0))), from: 2)
        var numbers: [GatewayRequest.Number] = []
        while numbers.count < 5, case .opened(let request) = queue.next() {
            numbers.append(request.number)
            queue.charge(nanoseconds: 2_000_000)
        }
        #expect(numbers.contains(0) && numbers.filter { $0 > 0 } == [1, 2, 3, 4])
    }

    @Test func largeMessagesLeaveRoomForAnotherNetwork() throws {
        var queue = GatewayQueue()
        for megabytes in [17, 17, 17, 12, 12] {
            queue.append(.received(1, [Bytes(repeating: 0, count: megabytes << 20)]), from: 1)
        }
        queue.append(.opened(try #require(gateway.open("kv/put", "{}"))), from: 2)
        #expect(parts().isEmpty)
    }

    @Test func aRequestMayBeLargerThanTheQueue() throws {
        var queue = GatewayQueue()
        queue.append(.received(1, [Bytes(repeating: 0, count: GatewayQueue.maxByteCount + 1)]), from: 1)
        queue.append(.opened(try #require(gateway.open("kv/put", "{}"))), from: 2)
        let isAccepted = if case .received = queue.next() { true } else { false }
        #expect(isAccepted && parts().isEmpty)
    }

    /// The queue does not count them, and the call can outlast its connection.
    @Test func aCallKeepsNeitherItsTargetNorItsFields() throws {
        let long = try #require(
            HTTPRequest(method: "POST", target: "http://host/v3/kv/range?query", fields: [HTTPField("A", "b")]))
        let route = try #require(gateway.open("kv/range", "{}")).route
        let call = gateway.gateway.open(HTTPExchange(long, peer: "unix:") { _ in }, route, number: 1)
        #expect(call?.exchange.request == HTTPRequest(method: "POST", path: "/v3/kv/range"))
        #expect(gateway.gateway.request(replacedBy: long) == call?.exchange.request)
    }

    @Test func aRequestThatIsNotConvertedFailsAsOverloaded() throws {
        let request = try #require(gateway.open("kv/range", "{}"))
        gateway.gateway.reject(request.exchange, request.route, number: request.number)
        #expect(parts().map { $0.prefix(3) } == ["429"])
    }

    @Test func aLargeResponseIsChargedUntilItsConnectionReleasesIt() throws {
        let call = try open("kv/range", "{}")
        let reports = Reports()
        transport.respond(
            to: call, prefix: RawSpan(),
            body: LargeBody(SplicedBytes([0x20, 7]), charge: ResponseCharge { reports.add("\($0)") }))
        transport.discard(call)
        #expect(reports.all == ["resized(13)"])
        #expect(parts() == [#"large 200 {"count":"7"}"#, "discard"])
        #expect(reports.all == ["resized(13)", "released"])
        for event in events.take() { transport.deliver(event, to: handler) }
        transport.discard(call)
        #expect(parts().isEmpty)
    }

    @Test func streamsDeliverMessagesOneAtATime() throws {
        let transport = transport
        handler.whenReceived = { transport.pauseReads($0) }
        let call = try open("lease/keepalive", #"{"ID":1}{"ID":2}{"ID":"x"}{"ID":3}"#)
        #expect(handler.log == ["opened", "message 2"])
        #expect(transport.canSend(call))
        transport.send(call, prefix: RawSpan(), body: [0x10, 1])
        #expect(!transport.canSend(call) && parts() == ["chunk {\"result\":{\"ID\":\"1\"}}\n"])
        transport.deliver(.accepted(1), to: handler)
        #expect(transport.canSend(call))
        handler.log = []
        for expected in [["message 2"], ["half-closed"]] {
            transport.resumeReads(call)
            #expect(handler.log.isEmpty, "messages are not delivered within a function of the transport")
            for event in events.take() { transport.deliver(event, to: handler) }
            #expect(handler.log == expected)
            handler.log = []
        }
        transport.finish(call)
        #expect(parts() == ["end "] && transport.method(of: call) == nil)
    }

    @Test func streamsEndWithErrors() throws {
        let first = try open("watch", "{}")
        transport.fail(first, .noLeader)
        let second = try open("watch", "{}", number: 2)
        transport.send(second, prefix: RawSpan(), body: [])
        transport.fail(second, .stopped)
        #expect(
            parts() == [
                "503 {\"error\":{\"code\":14,\"message\":\"etcdserver: no leader\"}}\n", "chunk {\"result\":{}}\n",
                "end {\"error\":{\"code\":14,\"message\":\"etcdserver: server stopped\"}}\n",
            ])
        transport.finish(try open("election/observe", "{}", number: 3))
        #expect(parts() == ["200 "])
    }

    @Test func clientsCanDisconnect() throws {
        let call = try open("lock/lock", #"{"name":"bA=="}"#)
        transport.deliver(.closed(1), to: handler)
        #expect(handler.log.last == "ended" && transport.openCalls.isEmpty && counter.log.last == "ended canceled")
        transport.fail(call, .noLeader)
        #expect(parts().isEmpty)
    }

    @Test func headerFieldsAreMetadata() throws {
        let call = try open(
            "kv/range", "{}",
            fields: [
                HTTPField("Authorization", "t1"), HTTPField("Grpc-Metadata-HasLeader", "true"),
                HTTPField("Token", "t2"), HTTPField("Accept", ""),
            ])
        #expect(transport.metadata(call, "authorization") == Bytes(text: "t1"))
        #expect(transport.hasMetadata(call, "hasleader", value: "true"))
        #expect(transport.metadata(call, "token") == nil)
        #expect(transport.metadata(call, "grpcgateway-accept") == [])
    }

    @Test func webSocketClientsSendMessagesLater() throws {
        let call = try open("lease/keepalive", "", receivesMessages: true)
        #expect(handler.log == ["opened"])
        guard case .route(let route)? = gateway.gateway.match(HTTPRequest(method: "POST", path: "/v3/lease/keepalive"))
        else {
            Issue.record("the path has no route")
            return
        }
        for json in [#"{"ID":1}{"ID":300}"#, "[]", #"{"ID":2}"#] {
            for event in gateway.gateway.events(Bytes(text: json), route, number: 1) {
                transport.deliver(event, to: handler)
            }
        }
        #expect(handler.log == ["opened", "message 2", "message 3", "half-closed"])
        #expect(gateway.requestedMessageCount == 4, "messages after the end are requested and discarded")
        transport.finish(call)
        transport.deliver(.received(1, [[]]), to: handler)
        #expect(handler.log.count == 4)
    }

    @Test func aPausedStreamRequestsNoMessages() throws {
        let transport = transport
        handler.whenReceived = { transport.pauseReads($0) }
        let call = try open("lease/keepalive", "", receivesMessages: true)
        transport.deliver(.received(1, [[], []]), to: handler)
        for requestedCount in [1, 1, 2] {
            #expect(gateway.requestedMessageCount == requestedCount)
            transport.resumeReads(call)
            for event in events.take() { transport.deliver(event, to: handler) }
        }
    }

    @Test func waitingMessagesAreLimited() throws {
        let transport = transport
        handler.whenReceived = { transport.pauseReads($0) }
        let large = [[], Bytes(repeating: 0, count: GatewayTransport.maxWaitingByteCount)]
        func send(_ messages: [Bytes], number: UInt64) throws -> [String] {
            _ = try open("lease/keepalive", "", number: number, receivesMessages: true)
            transport.deliver(.received(number, messages), to: handler)
            return parts().map { String($0.prefix(3)) }
        }
        #expect(try send(large, number: 1).isEmpty)
        #expect(try send(large, number: 2) == ["429"] && handler.log.last == "ended")
        #expect(try send([[], []], number: 3).isEmpty, "ordinary streams continue")
        transport.deliver(.closed(1), to: handler)
        #expect(try send(large, number: 4).isEmpty)
    }

    @Test(arguments: [1, 8]) func waitingMessagesLeaveRoomForAnotherAddress(hostCount: Int) throws {
        let transport = transport
        handler.whenReceived = { transport.pauseReads($0) }
        func send(byteCount: Int, number: UInt64, host: String) throws {
            let request = gateway.open("watch", [], number: number, receivesMessages: true, host: host)
            transport.deliver(.opened(try #require(request)), to: handler)
            transport.deliver(.received(number, [[], Bytes(repeating: 0, count: byteCount)]), to: handler)
        }
        for number in 0..<16 {
            try send(byteCount: 4 << 20, number: UInt64(number), host: "10.0.0.\(number % hostCount)")
        }
        try send(byteCount: 1 << 20, number: 16, host: "10.0.1.1")
        #expect(transport.openCalls.contains { transport.peer($0) == "ipv4:10.0.1.1:5" })
        #expect(transport.openCalls.count <= 9, "the messages use at most 32 MiB and one text")
    }

    @Test func theValuesOfATextAreLimited() throws {
        func text(valueCount: Int) -> String { #"{"x":[\#(String(repeating: "0,", count: valueCount - 2))0]}"# }
        let limit = JSONGateway.maxValueCount(txnOperationCount: 0)
        #expect(gateway.open("kv/range", text(valueCount: limit)) != nil)
        #expect(gateway.error("kv/range", text(valueCount: limit + 1)) == "JSON: more than 262144 values")
        #expect(JSONGateway.maxValueCount(txnOperationCount: 10_000) == limit + 640_000)
        #expect(JSONGateway.maxValueCount(txnOperationCount: .max) > 1 << 32)

        let stream = try #require(gateway.open("watch", [], receivesMessages: true))
        let events = gateway.gateway.events(Bytes(text: text(valueCount: limit + 1)), stream.route, number: 1)
        for event in [.opened(stream)] + events { transport.deliver(event, to: handler) }
        #expect(parts().map { $0.prefix(3) } == ["429"], "a WebSocket client receives an error")
    }

    @Test func manyMessagesAreDeliveredInBatchesAtLinearCost() throws {
        func allocatedByteCount(messageCount: Int) throws -> Int {
            handler.log = []
            let body = Bytes(text: String(repeating: "{}", count: messageCount))
            let request = try #require(gateway.open("watch", body, number: UInt64(messageCount)))
            #expect(request.exchange.request.body.isEmpty)
            let before = allocated_byte_count()
            transport.deliver(.opened(request), to: handler)
            #expect(handler.log.count == 1 + GatewayTransport.maxBatchCount)
            while let event = events.take().first { transport.deliver(event, to: handler) }
            let byteCount = Int(allocated_byte_count() - before)
            #expect(handler.log.count == messageCount + 2 && handler.log.last == "half-closed")
            return byteCount
        }
        #expect(try allocatedByteCount(messageCount: 8000) < 6 * allocatedByteCount(messageCount: 2000))
    }

    @Test func manyValuesCostMoreThanALongString() {
        let value = #"{"key":"aw==","value":"\#(String(repeating: "a", count: 16_000))"}"#
        #expect(JSONGateway.conversionCost(of: Bytes(text: value)) == value.utf8.count + 128)
        for text in ["{}", "[", "0,"] {
            #expect(JSONGateway.conversionCost(of: Bytes(text: String(repeating: text, count: 500))) > 32_000)
        }
    }

    @Test func webSocketTokens() {
        func authorization(_ fields: [HTTPField]) -> [String] {
            gateway.gateway.request(replacedBy: HTTPRequest(method: "GET", path: "/v3/watch", fields: fields))
                .values(of: "Authorization")
        }
        let bearer = HTTPField("Sec-WebSocket-Protocol", "Bearer, t1")
        #expect(authorization([bearer]) == ["Bearer t1"])
        #expect(authorization([bearer, HTTPField("Cookie", "a=b; token=t2")]) == ["Bearer t2"])
        #expect(authorization([HTTPField("Sec-WebSocket-Protocol", "Bearer,t1")]) == ["Bearer t1"])
        #expect(authorization([bearer, HTTPField("Cookie", #"token=t\2"#)]) == ["Bearer t1"])
        for cookie in [#"token="t2""#, "token=t2 ; a=b", "a=b;\ttoken=t2", "token =t2", #"token="t; token=t2"#] {
            #expect(authorization([HTTPField("Cookie", cookie)]) == ["Bearer t2"])
        }
        #expect(authorization([HTTPField("Cookie", "a=\u{600};token=t2")]) == ["Bearer t2"])
        #expect(authorization([HTTPField("Cookie", "token; token=t2")]) == ["Bearer "])
        #expect(authorization([HTTPField("Authorization", "t3")]).isEmpty)
    }

    @Test func cookiesAreReadAtLinearCost() {
        func allocatedByteCount(cookieCount: Int) -> Int {
            let fields = [HTTPField("Cookie", String(repeating: "a;", count: cookieCount))]
            let before = allocated_byte_count()
            _ = gateway.gateway.request(replacedBy: HTTPRequest(method: "GET", path: "/v3/watch", fields: fields))
            return Int(allocated_byte_count() - before)
        }
        #expect(allocatedByteCount(cookieCount: 1000) < 6 * allocatedByteCount(cookieCount: 250))
    }
}
