import EtcdMessages
import MVCC
import Node
import Primitives
import SimulatedPlatform
import Testing
import Watch

/// Watches in a whole member: events are only sent for synced entries.
@Suite struct WatchTests {
    /// Returns the pending messages of a stream.
    private func pull(_ member: TestMember, _ stream: RequestToken) throws -> [WatchResponse] {
        var responses: [WatchResponse] = []
        while let message = member.node.watches.nextMessage(stream) {
            responses.append(try WatchResponse(decoding: message.body))
        }
        return responses
    }

    @Test func eventsAreSentOnlyAfterTheWriteIsSynced() throws {
        let member = try TestMember.ready()
        let stream = watch(member, "a")
        #expect(member.readyStreams == [stream])
        #expect(try pull(member, stream).map(\.created) == [true])
        member.readyStreams = []
        _ = member.put("a")
        #expect(member.readyStreams.isEmpty)
        #expect(try pull(member, stream).isEmpty)
        member.runLog()
        #expect(member.readyStreams == [stream])
        let events = try pull(member, stream).flatMap(\.events)
        #expect(events.map { $0.kv?.modRevision } == [2])
    }

    @Test func aStreamIsAnnouncedOnceUntilItIsEmpty() throws {
        let member = try TestMember.ready()
        let stream = watch(member, "a")
        for _ in 1...3 {
            _ = member.put("a")
            member.settle()
        }
        #expect(member.readyStreams == [stream])
        #expect(try pull(member, stream).count == 2)
        _ = member.put("a")
        member.settle()
        #expect(member.readyStreams == [stream, stream])
        member.node.watches.close(stream)
        member.node.watches.close(stream)
        _ = member.put("a")
        member.settle()
        #expect(try pull(member, stream).isEmpty)
        #expect(member.readyStreams.count == 2)
    }

    @Test func aWatchContinuesAfterACrash() throws {
        let member = try TestMember.ready()
        for number in 1...20 { _ = member.put("key \(number)") }
        member.settle()
        let again = try TestMember.ready(disk: member.crashed())
        let stream = watch(again, "key", to: "l", from: 12)
        while again.node.nanosecondsToNextWork(max: 1) == 0 { again.pump() }
        let events = try pull(again, stream).flatMap(\.events)
        #expect(events.compactMap { $0.kv?.modRevision } == Array(12...21))
        #expect(again.node.watches.counters.slowWatcherCount == 0)
    }

    @Test func aCompactionCancelsWatchesOfRemovedRevisions() throws {
        let member = try TestMember.ready()
        for number in 1...10 { _ = member.put("key \(number)") }
        member.settle()
        _ = member.compact(8)
        member.settle()
        let stream = watch(member, "key", to: "l", from: 7)
        let responses = try pull(member, stream)
        #expect(responses.map(\.canceled) == [false, true])
        #expect(responses.last?.compactRevision == 8)
    }

    @Test func progressNotificationsAreSentOnSchedule() throws {
        var settings = TestMember.settings
        settings.watches.progressIntervalNanoseconds = 1_000_000_000
        let member = try TestMember.ready(settings: settings)
        let stream = member.token()
        member.node.watches.open(stream)
        var request = WatchCreateRequest()
        request.key = [1]
        request.progressNotify = true
        member.node.watches.create(request, on: stream)
        member.pump()
        _ = try pull(member, stream)
        member.advance(milliseconds: 999)
        #expect(try pull(member, stream).isEmpty)
        member.advance(milliseconds: 102)
        let message = member.node.watches.nextMessage(stream)
        #expect(message == EncodedResponse(revision: 1, body: []))
    }

    @Test func requestsOfASlowReaderAreDelayed() throws {
        let member = try TestMember.ready()
        let stream = watch(member, "a")
        var count = 1
        while member.node.watches.acceptsRequests(on: stream) {
            member.node.watches.create(WatchCreateRequest(), on: stream)
            count += 1
        }
        #expect(count == 16)
        #expect(member.node.watches.nextMessage(stream) != nil)
        #expect(member.node.watches.acceptsRequests(on: stream))
    }

    @Test func onlyShortEventsFromHistoryPassAFullBudget() throws {
        let member = try TestMember.ready()
        member.put("short")
        member.put("long", Bytes(repeating: 1, count: 20_000))
        member.settle()
        let responses = member.node.responses
        responses.hold(byteCount: member.node.settings.responses.maxByteCount, on: RequestToken(.call, 1000))
        let streams = ["short", "long"].map { watch(member, $0, from: 1) }
        func messageCount(_ stream: RequestToken) -> Int {
            (0..<3).count { _ in member.node.watches.nextMessage(stream) != nil }
        }
        #expect(streams.map(messageCount) == [2, 1], "both report their creation")
        responses.hold(byteCount: 0, on: RequestToken(.call, 1000))
        #expect(streams.map(messageCount) == [0, 1])
    }

    @Test func aRejectionThatWouldBeChargedWaitsForTheBudget() throws {
        var settings = TestMember.settings
        settings.responses.minByteCount = 40
        let member = try TestMember.ready(settings: settings)
        member.node.responses.hold(byteCount: settings.responses.maxByteCount, on: RequestToken(.call, 1000))
        let stream = watch(member, "key", from: -1)
        #expect(member.node.watches.nextMessage(stream) == nil)
        member.node.responses.hold(byteCount: 0, on: RequestToken(.call, 1000))
        #expect(member.node.watches.nextMessage(stream)?.body.count ?? 0 > 40)
    }

    /// The revision is held in the first case, and deferred in the second.
    @Test(arguments: [1 << 20, 0]) func aRevisionAboveHalfOfTheBudgetEndsTheStream(sharedByteCount: Int) throws {
        var settings = TestMember.settings
        settings.responses.maxByteCount = 200_000
        settings.watches.sharedHeldByteCount = sharedByteCount
        let member = try TestMember.ready(settings: settings)
        member.put("key", Bytes(repeating: 1, count: 150_000))
        member.settle()
        let stream = watch(member, "key", from: 1)
        #expect(member.node.watches.nextMessage(stream) != nil && member.node.watches.nextMessage(stream) == nil)
        member.pump()
        #expect(member.reply(to: stream) == .failure(.responseTooLarge))
        let counters = member.node.watches.counters
        #expect(counters.streamCount == 0 && counters.slowWatcherCount == 0 && counters.pendingEventCount == 0)
    }
}
