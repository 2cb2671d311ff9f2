import ClientAPI
import EtcdMessages
import GRPCCore
import Node
import Primitives
import Testing
import Watch

/// Watch streams. The node's tests verify the events.
@Suite struct WatchTests {
    private static let path = "/etcdserverpb.Watch/Watch"

    private func create(_ key: String, _ change: (inout WatchCreateRequest) -> Void = { _ in }) -> Bytes {
        var create = WatchCreateRequest()
        create.key = Bytes(text: key)
        change(&create)
        var request = WatchRequest()
        request.requestUnion = .create(create)
        return request.encoded()
    }

    private func next(_ member: TestMember, _ call: CallID) throws -> WatchResponse {
        try WatchResponse(decoding: member.nextMessage(of: call))
    }

    private func open(_ member: TestMember, _ key: String) throws -> CallID {
        let call = member.client.openStream(Self.path)
        member.client.send(call, message: create(key))
        let created = try next(member, call)
        #expect(created.created && !created.canceled && created.events.isEmpty)
        #expect(created.header?.memberID == member.node.memberID.rawValue)
        return call
    }

    @Test func eventsFollowTheCreationOfAWatch() throws {
        try TestMember.with(.gRPC) { member in
            let call = try open(member, "key")
            for number in 0..<20 {
                let revision = try member.put("key", "\(number)").header?.revision
                let response = try next(member, call)
                #expect(response.header?.revision == revision)
                #expect(response.events.map { $0.kv?.value } == [Bytes(text: "\(number)")])
            }
            try member.put("another")
            var request = WatchRequest()
            request.requestUnion = .cancel(WatchCancelRequest())
            member.client.send(call, message: request.encoded())
            #expect(try next(member, call).canceled)
        }
    }

    @Test func onlyLongEventsWaitForAFullBudget() throws {
        try TestMember.with { member in
            let call = try open(member, "key")
            try member.fillBudget(leaving: 0)
            try member.put("key", "short")
            member.runUntilIdle()
            #expect(member.takeMessages(of: call).count == 1)
            try member.put("key", String(repeating: "v", count: 20_000))
            member.runUntilIdle()
            #expect(member.takeMessages(of: call).isEmpty)
            try member.fillBudget(leaving: 100_000)
            #expect(try next(member, call).events.first?.kv?.value.count == 20_000)
        }
    }

    @Test func progressIsReportedOnRequest() throws {
        try TestMember.with { member in
            let call = try open(member, "key")
            try member.put("another")
            var request = WatchRequest()
            request.requestUnion = .progress(WatchProgressRequest())
            member.client.send(call, message: request.encoded())
            let progress = try next(member, call)
            #expect(progress.watchID == -1 && progress.header?.revision == 2 && progress.events.isEmpty)
        }
    }

    @Test func aHalfClosedStreamContinues() throws {
        try TestMember.with { member in
            let call = try open(member, "key")
            member.client.halfClose(call)
            for _ in 0..<10 { member.turn() }
            try member.put("key", "still there")
            #expect(try next(member, call).events.count == 1)
        }
    }

    @Test func aMalformedMessageEndsTheStream() throws {
        try TestMember.with { member in
            let call = try open(member, "key")
            member.client.send(call, message: [0x0a, 0x7f])
            let text = "grpc: failed to unmarshal the received message: unexpected EOF"
            #expect(try member.end(of: call).error == EtcdError(.internal, text))
            #expect(member.node.watches.counters.streamCount == 0)
            let counts = member.services.status
            #expect(counts.failedWatchStreamCount == 1 && counts.failedRenewalStreamCount == 0)
        }
    }

    /// Unknown requests, which later versions may send, are ignored.
    @Test func anEmptyRequestIsIgnored() throws {
        try TestMember.with { member in
            let call = try open(member, "key")
            member.client.send(call, message: [])
            try member.put("key")
            #expect(try next(member, call).events.count == 1)
        }
    }

    @Test func aCancelledCallReleasesItsWatches() throws {
        try TestMember.with(.gRPC) { member in
            let calls = try (0..<10).map { try open(member, "key/\($0)") }
            #expect(member.node.watches.counters.streamCount == 10)
            for call in calls { member.client.cancel(call) }
            for _ in 0..<50 where member.node.watches.counters.streamCount > 0 { member.turn() }
            #expect(member.node.watches.counters.streamCount == 0)
        }
    }

    @Test func aShutdownEndsTheStream() throws {
        try TestMember.with { member in
            let call = try open(member, "key")
            member.services.endStreams()
            #expect(try member.end(of: call).error == .stopped)
            #expect(member.node.watches.counters.streamCount == 0)
        }
    }

    /// If a client creates many watches without reading the responses, the server stops reading its requests.
    @Test func aFloodOfRequestsIsSlowedDown() throws {
        try TestMember.with(.gRPC) { member in
            let call = member.client.openStream(Self.path, readsAutomatically: false)
            member.client.send(call, message: create("large"))
            for _ in 0..<5000 where member.node.watches.counters.watcherCount == 0 { member.turn() }
            // The events fill the client's window, which would have room for all responses.
            for _ in 0..<10 { _ = try member.put("large", String(repeating: "v", count: 1_000_000)) }
            for _ in 0..<2000 { member.client.send(call, message: create("key")) }
            var count = -1
            while count < member.node.watches.counters.watcherCount {
                count = member.node.watches.counters.watcherCount
                for _ in 0..<200 { member.turn() }
            }
            #expect(count > 1 && count < 20, "\(count) watches were created")
            // The server continues when the client reads the responses.
            var createdCount = 0
            while createdCount < 2001 {
                member.client.read(call)
                if try WatchResponse(decoding: member.nextMessage(of: call)).created { createdCount += 1 }
            }
            #expect(member.node.watches.counters.watcherCount == 2001)
        }
    }

    @Test func manyStreamsReceiveTheSameEvent() throws {
        try TestMember.with { member in
            let calls = try (0..<200).map { _ in try open(member, "key") }
            try member.put("key", "news")
            for call in calls {
                let value = try next(member, call).events.first?.kv?.value
                #expect(value == Bytes(text: "news"))
            }
        }
    }
}
