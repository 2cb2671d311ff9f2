import EtcdMessages
import MVCC
import Primitives
import Testing

@testable import Watch

/// The time and the memory of many watchers with the same keys.
@Suite struct CostTests {
    @Test(arguments: [0, 1] as [Int64]) func theWatchersOfAKeyShareItsMemory(start: Int64) throws {
        let bench = try WatchBench()
        bench.open(1)
        for _ in 0..<2 { bench.create(WatchCreateRequest("key", from: start), on: 1) }
        let watchers = bench.hub.streamList[0].watchers.watchers
        #expect(watchers[0].lower.sharesStorage(with: watchers[1].lower))
        #expect(try #require(watchers[0].upper).sharesStorage(with: #require(watchers[1].upper)))
    }

    /// The ranges differ, and most of them begin within the revision.
    @Test func theMatchesOfARevisionDoNotGrowWithTheProductOfKeysAndWatchers() {
        var index = WatcherIndex()
        let stream = WatchStream(id: WatchStreamID(rawValue: 1), nextNotice: .max)
        for number in 1000..<2000 {
            let details = WatchRequestDetails(WatchCreateRequest("\(number)", to: "\(number + 1000)"))
            index.insert(Watcher(details, id: 0, stream: stream, nextRevision: 1))
        }
        var found: [Watcher] = []
        func matchCount(_ number: Int) -> Int {
            index.match(Bytes(text: "\(number)"), revision: 1, limits: .init(matchCount: 1000), into: &found)
            return found.count
        }
        #expect((1000..<3000).map(matchCount).reduce(0, +) < 1000 + 32 * 2000)
        #expect(index.endRevision().flatMap(\.members).count { $0.state != .proxy } > 1000 - 32)
        #expect(matchCount(1999) == 1000)
    }

    @Test(arguments: [false, true]) func searchesWithoutAResultAreInterrupted(isLate: Bool) throws {
        var settings = WatchSettings()
        settings.grouping.matchCount = 0
        let bench = try WatchBench(settings: settings)
        let puts = (0..<100).map { RequestOp.put("k\($0)") }
        if isLate { try bench.txn(puts) }
        for stream in 1...2 as ClosedRange<UInt64> { bench.open(stream) }
        for number in 0..<50 {
            bench.create(WatchCreateRequest("k", to: "l\(number)", from: 2) { $0.filters = [.noPut] }, on: 1)
            #expect(try bench.next(1)?.created == true)
        }
        bench.create(WatchCreateRequest("k", to: "l", from: 2), on: 2)
        if isLate { try bench.settle() } else { try bench.txn(puts) }
        let (hub, stream) = (bench.hub, WatchStreamID(rawValue: 1))
        let message = try hub.nextMessage(stream, shortByteCount: hub.messageCost > 0 ? 1000 : nil)
        #expect(message == nil && hub.hasQueuedItems(stream) && hub.messageCost < 200 * WatchHub.eventCost)
        #expect(try bench.drain(1).isEmpty && bench.drain(2).map(\.events.count) == [0, 100])
    }

    /// The events of the narrow ranges are far apart.
    @Test func watchersOfOtherEventsDoNotWidenASearch() throws {
        var settings = WatchSettings()
        settings.grouping.matchCount = 0
        let bench = try WatchBench(settings: settings)
        bench.open(1)
        bench.create(WatchCreateRequest("a", to: "z"), on: 1)
        for _ in 0..<50 {
            bench.create(WatchCreateRequest("a", to: "b"), on: 1)
            bench.create(WatchCreateRequest("a", to: "z") { $0.filters = [.noPut] }, on: 1)
        }
        try bench.txn([.put("a1")] + (0..<98).map { .put("b\($0)") } + [.put("a2")])
        #expect(try bench.drain(1).flatMap(\.events).count == 200)
        #expect(bench.hub.messageCost < 2 * 200 * WatchHub.eventCost)
    }

    @Test func longKeysFormGroupsSooner() {
        var index = WatcherIndex()
        let stream = WatchStream(id: WatchStreamID(rawValue: 1), nextNotice: .max)
        let details = WatchRequestDetails(WatchCreateRequest("a", to: "b"))
        for _ in 0..<100 { index.insert(Watcher(details, id: 0, stream: stream, nextRevision: 1)) }
        var found: [Watcher] = []
        let key = Bytes(repeating: UInt8(ascii: "a"), count: 100_000)
        for _ in 0..<10 { index.match(key, revision: 1, limits: .init(), into: &found) }
        #expect(found.count == 1)
    }
}
