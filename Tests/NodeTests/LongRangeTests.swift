import EtcdMessages
import MVCC
import Primitives
import Store
import Testing

@testable import Node

/// Ranges that continue in jobs after their first slice.
@Suite struct LongRangeTests {
    static let keyCount = 100

    /// Returns a member that reads one key per slice. Half of its keys are in the file, and half in the memory table.
    func member(_ change: (inout NodeSettings) -> Void = { _ in }) throws -> TestMember {
        var settings = TestMember.settings
        settings.rangeSlice.keyCount = 1
        change(&settings)
        let member = try TestMember.ready(settings: settings)
        for number in 0..<Self.keyCount {
            if number == Self.keyCount / 2 { member.commit() }
            member.put("key \(100 + number)", [UInt8(number)])
        }
        member.settle()
        return member
    }

    func list(_ member: TestMember, _ change: (inout RangeRequest) -> Void = { _ in }) -> RequestToken {
        var request = RangeRequest()
        request.key = [0]
        request.rangeEnd = [0]
        change(&request)
        let token = member.token()
        member.node.reads.range(request, token)
        member.pump()
        return token
    }

    @Test(arguments: [false, true]) func writesAndCompactionsDoNotAffectARange(isSorted: Bool) throws {
        let member = try member()
        let (revision, viewCount) = (member.node.mvcc.currentRevision, member.node.store.openViewCount)
        let token = list(member) { if isSorted { ($0.sortTarget, $0.sortOrder) = (.value, .ascend) } }
        let delayed = member.readJobs
        member.readJobs = []
        for _ in 0..<3 {
            for number in 0..<2 * Self.keyCount { member.put("key \(100 + number)", [255]) }
            member.commit()
            _ = member.compact(member.node.mvcc.currentRevision)
            member.commit()
        }
        #expect(member.node.mvcc.compactedRevision > revision && !member.hasResponse(token))
        member.readJobs = delayed
        member.settle()
        #expect(try member.rangeResponse(to: token).kvs.map(\.value) == (0..<Self.keyCount).map { [UInt8($0)] })
        #expect(try member.reply(to: token)?.get().revision == revision)
        #expect(member.node.store.openViewCount == viewCount)
    }

    @Test func aRangeCausesNoCommitAndLetsTheLoopSleep() throws {
        let member = try member()
        let freezeCount = member.node.store.freezeCount
        _ = list(member)
        #expect(member.readJobs.count == 1 && member.node.store.freezeCount == freezeCount)
        #expect(member.node.nanosecondsToNextWork(max: 1) == 1)
    }

    @Test func twoSlicesNeedNoJob() throws {
        let member = try member()
        #expect(member.hasResponse(list(member) { $0.limit = 2 }))
        #expect(!member.hasResponse(list(member) { $0.limit = 3 }))
    }

    @Test func largeRangesWaitForEachOtherButPagesDoNot() throws {
        let member = try member()
        let large = (0..<10).map { _ in list(member) }
        for _ in large { member.runReader() }
        try #require(member.readJobs.count == 4)
        let page = list(member) { $0.limit = 10 }
        for _ in 0..<5 { member.runReader() }
        #expect(try member.rangeResponse(to: page).kvs.count == 10)
        #expect(!large.contains { member.hasResponse($0) })
        member.settle()
        #expect(member.replies.suffix(large.count).map(\.token) == large)
        for token in large { #expect(try member.rangeResponse(to: token).kvs.count == Self.keyCount) }
    }

    @Test func lentRecordsStayValidUntilTheResponseIsReleased() throws {
        let member = try member { $0.responses.lendingByteCount = 1 }
        let viewCount = member.node.store.openViewCount
        member.unsent = []
        _ = list(member)
        member.settle()
        let body = try #require(member.unsent?.first).response.body
        #expect(body.lentByteCount > 5 * body.copied.count)
        for _ in 0..<5 {
            for number in 0..<Self.keyCount { member.put("key \(100 + number)", [255]) }
            member.commit()
            _ = member.compact(member.node.mvcc.currentRevision)
            member.commit()
        }
        #expect(try RangeResponse(decoding: body.joined()).kvs.map(\.value) == (0..<Self.keyCount).map { [UInt8($0)] })
        #expect(member.node.store.openViewCount == viewCount + 1)
        member.release(try #require(member.unsent?.first).response)
        #expect(member.node.store.openViewCount == viewCount && member.node.responses.usedByteCount == 0)
    }

    @Test func longRangesWaitForTheBudgetButShortOnesDoNot() throws {
        let member = try member { $0.responses.pacedByteCount = 100 }
        member.unsent = []
        for _ in 0..<3 { _ = list(member) }
        for number in 0..<3 {
            member.settle()
            #expect(member.unsent?.count == number + 1 && member.node.longRanges.waitingCount == 2 - number)
            #expect(member.hasResponse(member.range("key 100")))
            #expect(
                try RangeResponse(decoding: #require(member.unsent?.last).response.body.joined()).kvs.count
                    == Self.keyCount)
            member.release(try #require(member.unsent?.last).response)
        }
    }

    /// Returns a member on which further lists wait for an unread response.
    private func blockedMember() throws -> TestMember {
        let member = try member { $0.responses.pacedByteCount = 100 }
        member.unsent = []
        _ = list(member)
        member.settle()
        return member
    }

    @Test func aWaitingRangePinsNoViewAndReadsALaterState() throws {
        let member = try blockedMember()
        let (viewCount, oldRevision) = (member.node.store.openViewCount, member.node.mvcc.currentRevision)
        let old = list(member) { $0.revision = oldRevision }
        _ = list(member)
        #expect(member.node.longRanges.waitingCount == 2 && member.node.store.openViewCount == viewCount)
        member.put("key 100", [255])
        member.settle()
        _ = member.compact(member.node.mvcc.currentRevision)
        member.settle()
        member.release(try #require(member.unsent?.first).response)
        member.settle()
        #expect(member.reply(to: old) == .failure(.compacted))
        let body = try #require(member.unsent?.last).response.body.joined()
        #expect(try RangeResponse(decoding: body).kvs.first?.value == [255])
    }

    @Test func theClientsOfWaitingRangesTakeTurns() throws {
        let member = try blockedMember()
        let greedy = (0..<10).map { _ in list(member) }
        member.node.nameClients { greedy.contains($0) ? "" : "modest" }
        let modest = list(member)
        for _ in 0..<2 {
            member.release(try #require(member.unsent?.last).response)
            member.settle()
        }
        #expect(member.unsent?.dropFirst().map(\.token) == [greedy[0], modest])
    }

    @Test func waitingRangesAreLimitedAndCancelledOnesMakeRoom() throws {
        let member = try blockedMember()
        let end = Bytes(repeating: 255, count: 1 << 20)
        let tokens = (0..<17).map { _ in list(member) { $0.rangeEnd = end } }
        #expect(member.node.longRanges.waitingCount == 16 && member.reply(to: tokens[16]) == .failure(.overloaded))
        for token in tokens { member.node.cancel(token) }
        #expect(member.node.longRanges.waitingCount == 0)
    }

    /// A list has about 2,000 bytes.
    @Test func largeRangesDoNotOutgrowTheBudgetTogether() throws {
        let member = try member {
            ($0.responses.maxByteCount, $0.responses.pacedByteCount, $0.rangeSlice.byteCount) = (6000, 1800, 1)
        }
        let tokens = (0..<4).map { _ in list(member) }
        member.settle()
        for token in tokens { #expect(try member.rangeResponse(to: token).kvs.count == Self.keyCount) }
    }

    @Test func rangeStreamsWaitForTheirJobsWithoutViews() throws {
        let member = try member()
        var request = RangeRequest()
        (request.key, request.rangeEnd, request.serializable) = ([0], [0], true)
        let (viewCount, tokens) = (member.node.store.openViewCount, (0..<40).map { _ in member.token() })
        for token in tokens { member.node.rangeStreams.open(request, token) }
        for _ in 0..<3 { member.pump() }
        #expect(member.readJobs.count == 4 && member.node.store.openViewCount == viewCount + 4)
        let delayed = exchange(&member.readJobs, with: [])
        for token in tokens.dropLast() { member.node.rangeStreams.close(token) }
        member.put("key 100", [255])
        member.settle()
        _ = member.compact(member.node.mvcc.currentRevision)
        member.settle()
        member.readJobs = delayed
        member.settle()
        #expect(member.reply(to: tokens[39]) == .failure(.compacted) && member.node.rangeStreams.openCount == 0)
    }

    @Test func theRecordsOfAJobCountWhileTheirStreamWaits() throws {
        let member = try member()
        for number in 0..<20 { member.put("long \(100 + number)", Bytes(repeating: 1, count: 10_000)) }
        member.settle()
        var request = RangeRequest()
        (request.key, request.rangeEnd, request.serializable) = (Bytes(text: "long"), [0], true)
        member.node.rangeStreams.open(request, member.token())
        member.pump()
        guard case .rangeChunk(let job)? = member.readJobs.popLast() else { throw EtcdError.compacted }
        while job.range.cursor.recordCount < 10 { _ = try job.range.step(budget: job.slice) }
        member.node.rangeStreams.read(job, nil)
        #expect(member.node.state.responses.usedByteCount >= 100_000)
    }

    /// The first records suggest a response of 10 MB.
    @Test(arguments: [false, true]) func aRangeKeepsLittleUnusedMemory(isStream: Bool) throws {
        let member = try member {
            $0.rangeSlice = RangeBudget(byteCount: 50_000, keyCount: 10_000)
            $0.responses.lendingByteCount = .max
        }
        for number in 0..<3 { member.put("a \(number)", Bytes(repeating: 1, count: 100_000)) }
        member.settle()
        var request = RangeRequest()
        (request.key, request.rangeEnd, request.serializable) = ([0], [0], true)
        if isStream {
            member.node.rangeStreams.open(request, member.token())
        } else {
            member.node.reads.range(request, member.token())
        }
        member.pump()
        switch member.readJobs.popLast()?.run() {
        case .rangeRead(let job, nil)?, .rangeChunkRead(let job, nil)?:
            let buffer = job.range.cursor.body.copied
            #expect(buffer.count > 300_000 && buffer.capacity <= 2 * buffer.count)
        default: Issue.record("the job has not read a range")
        }
    }

    /// The short records raise the number of records per chunk.
    @Test func aChunkOfARangeStreamEndsBeforeItExceedsTheBudget() throws {
        let member = try member { $0.responses.maxByteCount = 60_000 }
        for number in 0..<200 { member.put("long \(100 + number)", Bytes(repeating: 1, count: 1000)) }
        member.settle()
        var request = RangeRequest()
        (request.key, request.rangeEnd) = ([0], [0])
        let token = member.token()
        member.node.rangeStreams.open(request, token)
        var keys: [Bytes] = []
        for _ in 0..<100 {
            member.pump()
            member.settle()
            guard let next = member.node.rangeStreams.nextChunk(token) else { continue }
            keys += try RangeResponse(decoding: next.chunk.body).kvs.map(\.key)
        }
        #expect(keys.count == Self.keyCount + 200 && Set(keys).count == keys.count, "\(keys.count) keys")
        #expect(member.node.rangeStreams.openCount == 0 && !member.hasResponse(token))
    }

    @Test(arguments: [false, true]) func aRangeStreamReadsAheadOnlyBehindACountedChunk(isCounted: Bool) throws {
        let member = try member { $0.responses.minByteCount = isCounted ? 100 : 16_384 }
        var request = RangeRequest()
        (request.key, request.rangeEnd) = ([0], [0])
        let (streams, token) = (member.node.rangeStreams, member.token())
        func nextRecordCount() throws -> Int? {
            member.pump()
            member.settle()
            return try streams.nextChunk(token).map { try RangeResponse(decoding: $0.chunk.body).kvs.count }
        }
        streams.open(request, token)
        #expect(try nextRecordCount() == 10)
        if !isCounted { #expect(try nextRecordCount() == nil) }
        #expect(try nextRecordCount() == 20)
    }

    /// The filter leaves almost no memory to charge.
    @Test func onlyAFewRangesKeepTheirViewsAfterTheirFirstJob() throws {
        let member = try member()
        let (viewCount, revision) = (member.node.store.openViewCount, member.node.mvcc.currentRevision)
        let tokens = (0..<40).map { _ in list(member) { $0.minModRevision = revision } }
        for _ in tokens { member.runReader() }
        #expect(member.node.longRanges.waitingCount == 36 && member.node.store.openViewCount == viewCount + 4 + 16)
        member.settle()
        for token in tokens { #expect(try member.rangeResponse(to: token).kvs.map(\.modRevision) == [revision]) }
        #expect(member.node.store.openViewCount == viewCount)
    }

    @Test func rangesThatCannotWaitForTheirSecondJobReleaseTheirViews() throws {
        let member = try member()
        let (viewCount, end) = (member.node.store.openViewCount, Bytes(repeating: 255, count: 2 << 20))
        let tokens = (0..<13).map { _ in
            let token = list(member) { $0.rangeEnd = end }
            member.complete(member.readJobs.removeLast().run())
            return token
        }
        #expect(member.node.longRanges.waitingCount == 8 && member.reply(to: tokens[12]) == .failure(.overloaded))
        #expect(member.node.store.openViewCount == viewCount + 4 + 8)
    }

    @Test func aCancelledRangeDoesNotWaitForItsSecondJob() throws {
        let member = try member()
        let tokens = (0..<5).map { _ in list(member) }
        for _ in tokens { member.runReader() }
        let viewCount = member.node.store.openViewCount
        member.node.cancel(tokens[4])
        #expect(member.node.longRanges.waitingCount == 0 && member.node.store.openViewCount == viewCount - 1)
    }

    @Test func aClientThatDoesNotReadNeitherBlocksRangesNorLetsThemPinMoreViews() throws {
        let member = try member { ($0.responses.pacedByteCount, $0.responses.lendingByteCount) = (100, 1) }
        member.unsent = []
        for _ in 0..<2 { _ = list(member) }
        member.settle()
        member.advance(milliseconds: 5000)
        member.settle()
        for (_, response) in member.unsent ?? [] { member.release(response) }
        _ = list(member)
        member.settle()
        #expect(member.unsent?.map { $0.response.body.lentByteCount > 0 } == [true, false, true])
    }

    @Test(arguments: [false, true]) func keysThatAreCollectedForSortingUseTheBudget(byValue: Bool) throws {
        let member = try member()
        _ = list(member) { ($0.sortTarget, $0.sortOrder) = (byValue ? .value : .mod, .descend) }
        let before = member.node.responses.usedByteCount
        member.runReader()
        // A record has 18 bytes, and its allocation 48 more.
        #expect(member.node.responses.usedByteCount == before + 16 * (byValue ? 56 + 18 + 48 : 56))
    }

    /// Returns a member whose budget holds two lists that are being sent, and their tokens.
    private func memberWithUnreadLists() throws -> (TestMember, [RequestToken]) {
        let member = try member {
            $0.responses.maxByteCount = 5000
            $0.responses.nanosecondsPerByte = 1_000_000
        }
        member.unsent = []
        let tokens = (0..<2).map { _ in
            defer { member.settle() }
            return list(member)
        }
        try #require(member.unsent?.count == 2)
        return (member, tokens)
    }

    @Test func aResponseIsRejectedUntilAnUnreadOneIsOverdue() throws {
        let (member, unread) = try memberWithUnreadLists()
        // Each list has 5 s, and 2 s for its length.
        for milliseconds in [0, 6000] as [UInt64] {
            member.advance(milliseconds: milliseconds)
            let token = list(member)
            member.settle()
            #expect(member.reply(to: token) == .failure(.unreadResponses) && member.discarded.isEmpty)
            #expect(member.hasResponse(member.range("key 100")))
        }
        member.advance(milliseconds: 1500)
        let token = list(member)
        member.settle()
        #expect(member.unsent?.last?.token == token && member.discarded == [unread[0]])
        for (_, response) in member.unsent ?? [] { member.release(response) }
        #expect(member.node.responses.usedByteCount == 0)
    }

    @Test func streamsWaitWhileTheBudgetIsUsedUp() throws {
        let (member, _) = try memberWithUnreadLists()
        let (responses, first, second) = (member.node.responses, member.token(), member.token())
        #expect(responses.admitMessage(on: first))
        let charge = responses.chargeMessage(Bytes(repeating: 0, count: 3000), on: first)
        #expect(!responses.admitMessage(on: second))
        member.pump()
        #expect(member.readyStreams.isEmpty)
        member.complete(.charge(charge, .released))
        #expect(member.readyStreams == [second] && responses.admitMessage(on: second))
    }

    @Test func aCancelledStreamNoLongerWaitsForTheBudget() throws {
        let (member, _) = try memberWithUnreadLists()
        let (responses, streams) = (member.node.responses, (0..<4).map { _ in member.token() })
        let charge = responses.chargeMessage(Bytes(repeating: 0, count: 3000), on: member.token())
        for stream in streams { #expect(!responses.admitMessage(on: stream)) }
        for index in [0, 1, 3] { member.node.cancel(streams[index]) }
        member.complete(.charge(charge, .released))
        #expect(member.readyStreams == [streams[2]])
    }

    /// The gateway can report the length of its JSON before it receives the order to discard the response.
    @Test func aDiscardedResponseIsNotChargedAgain() throws {
        let (member, unread) = try memberWithUnreadLists()
        member.advance(milliseconds: 7500)
        _ = list(member)
        member.settle()
        try #require(member.discarded == [unread[0]])
        let usedByteCount = member.node.responses.usedByteCount
        member.complete(.charge(try #require(member.unsent?.first).response.charge, .resized(4000)))
        #expect(member.node.responses.usedByteCount == usedByteCount && member.discarded == [unread[0]])
    }

    @Test func aMessageThatStreamsShareIsChargedUntilTheLastOneReleasesIt() throws {
        let member = try member()
        let (responses, message) = (member.node.responses, Bytes(repeating: 0, count: 3000))
        let charges = (0..<3).map { _ in responses.chargeMessage(message, on: member.token()) }
        for charge in charges {
            #expect(responses.usedByteCount == 3000)
            member.complete(.charge(charge, .released))
        }
        #expect(responses.usedByteCount == 0)
    }

    /// Each message has 3,000 bytes.
    @Test(arguments: [(300, 8, 4 * 3000), (1, 2997, 4000 + 2 * 224)])
    func aMessageForTheGatewayIsChargedForTheJSONOfEachClient(eventCount: Int, byteCount: Int, charge: Int) throws {
        let member = try member()
        var writer = ProtoWriter(byteCount: 3000)
        for _ in 0..<eventCount { writer.field(11, bytes: Bytes(repeating: 0, count: byteCount)) }
        let (responses, message) = (member.node.responses, writer.bytes)
        for index in CallID.firstGatewayIndex...CallID.firstGatewayIndex + 1 {
            _ = responses.chargeMessage(message, on: RequestToken(CallID(index: index, generation: 0)))
        }
        #expect(responses.usedByteCount == 2 * charge)
    }

    @Test func theErrorOfAWriteShowsWhetherItsResponseWouldFitAlone() throws {
        let member = try member { $0.responses.maxByteCount = 100_000 }
        let (responses, token) = (member.node.responses, member.token())
        let byteCount = responses.maxRecordByteCount(for: token)
        #expect(responses.rejection(ofRecords: byteCount, for: token) == nil)
        _ = responses.chargeMessage(Bytes(repeating: 0, count: 99_000), on: member.token())
        #expect(responses.rejection(ofRecords: byteCount, for: token) == .unreadResponses)
        #expect(responses.rejection(ofRecords: byteCount + 1, for: token) == .responseTooLarge)
    }

    @Test func aResponseThatExceedsTheBudgetOnItsOwnIsRejected() throws {
        let member = try member { $0.responses.maxByteCount = 1000 }
        let viewCount = member.node.store.openViewCount
        let token = list(member)
        member.settle()
        #expect(member.reply(to: token) == .failure(.responseTooLarge))
        #expect(member.node.store.openViewCount == viewCount && member.node.responses.usedByteCount == 0)
    }

    @Test func anUnreadResponseKeepsOnlyItsOwnRecordsOfTheTables() throws {
        let member = try member { $0.responses.lendingByteCount = 10_000 }
        member.unsent = []
        member.put("long", Bytes(repeating: 1, count: 50_000))
        member.put("other", Bytes(repeating: 2, count: 500_000))
        member.settle()
        _ = list(member) { $0.rangeEnd = Bytes(text: "m") }
        member.settle()
        member.commit()
        let body = try #require(member.unsent?.first).response.body
        #expect(body.lentByteCount > 50_000 && !member.node.responses.keepsTables)
        #expect(member.node.responses.usedByteCount == body.memoryByteCount + body.lentByteCount)
        #expect(try RangeResponse(decoding: body.joined()).kvs.last?.value == Bytes(repeating: 1, count: 50_000))
    }

    @Test(arguments: [1000, 100_000]) func aWaitingRangeKeepsItsViewOnlyWithShortTables(byteCount: Int) throws {
        let member = try member { $0.responses.maxByteCount = 64 * 50_000 }
        member.put("other", Bytes(repeating: 2, count: byteCount))
        member.settle()
        let viewCount = member.node.store.openViewCount
        let token = list(member)
        guard case .range(let job)? = member.readJobs.popLast() else { throw EtcdError.compacted }
        member.node.longRanges.read(job, nil)
        #expect(member.node.store.openViewCount == viewCount + (byteCount < 50_000 ? 1 : 0))
        member.pump()
        member.settle()
        #expect(try member.rangeResponse(to: token).kvs.count == Self.keyCount + 1)
    }

    @Test func aResponseWithLentRecordsIsDiscardedAfterFiveMinutes() throws {
        let member = try member { $0.responses.lendingByteCount = 1 }
        member.unsent = []
        let token = list(member)
        member.settle()
        member.advance(milliseconds: 304_000)
        #expect(member.discarded.isEmpty)
        member.advance(milliseconds: 2000)
        #expect(member.discarded == [token])
    }

    @Test func cancelledRangesAreNotContinued() throws {
        let member = try member { $0.responses.pacedByteCount = 100 }
        let viewCount = member.node.store.openViewCount
        for token in [list(member), list(member)] { member.node.cancel(token) }
        member.runReader()
        #expect(member.readJobs.isEmpty && member.node.store.openViewCount == viewCount)
        #expect(member.node.responses.usedByteCount == 0)
    }
}
