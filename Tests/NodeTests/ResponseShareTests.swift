import EtcdMessages
import Primitives
import Testing

@testable import Node

/// The shares of clients in a budget of 100 messages.
@Suite final class ResponseShareTests {
    private static let messageByteCount = 20_000

    private let member: TestMember
    private var origins: [RequestToken: (client: String, connection: String)] = [:]
    private var charges: [ResponseBudget.ChargeID] = []
    private var responses: ResponseBudget { member.node.responses }

    init() throws {
        var settings = TestMember.settings
        settings.responses.maxByteCount = 100 * Self.messageByteCount
        member = try TestMember.ready(settings: settings)
        member.node.nameClients { [unowned self] in origins[$0]?.client ?? "" }
        member.node.nameConnections { [unowned self] in origins[$0]?.connection ?? "" }
    }

    private func call(of client: String, connection: String = "") -> RequestToken {
        let token = member.token()
        origins[token] = (client, connection)
        return token
    }

    /// Sends a message that is not read. Returns false if the stream must wait.
    private func send(on stream: RequestToken, _ message: Bytes? = nil) -> Bool {
        guard responses.admitMessage(on: stream) else { return false }
        charges.append(
            responses.chargeMessage(message ?? Bytes(repeating: 0, count: Self.messageByteCount), on: stream))
        return true
    }

    private func sendThroughGateway(eventCount: Int, eventByteCount: Int) -> Bool {
        var writer = ProtoWriter(byteCount: 0)
        for _ in 0..<eventCount { writer.field(11, bytes: Bytes(repeating: 0, count: eventByteCount)) }
        return send(on: RequestToken(CallID(index: CallID.firstGatewayIndex, generation: 0)), writer.bytes)
    }

    /// Opens 200 streams, and returns the number that send a message.
    @discardableResult
    private func flood(as client: String) -> Int { (0..<200).count { _ in send(on: call(of: client)) } }

    /// Returns whether there is memory for a response, which then keeps it.
    private func reserve(as client: String, messageCount: Int = 1) -> Bool {
        let size = ResponseBudget.Size(byteCount: 0, memoryByteCount: messageCount * Self.messageByteCount)
        return (try? responses.reserve(size, for: call(of: client), pace: nil)) != nil
    }

    /// Releases the oldest message, and returns the streams that send one in its place.
    private func readOldest() -> [RequestToken] {
        responses.release(charges.removeFirst())
        var streams: [RequestToken] = []
        while let stream = responses.resumeStream() {
            #expect(send(on: stream))
            streams.append(stream)
        }
        return streams
    }

    @Test func theStreamsOfAClientLeaveRoomForOthersAndForItsOwnResponses() {
        #expect(flood(as: "greedy") == 53)
        #expect(responses.nextDeadline > 0)
        #expect(send(on: call(of: "modest")) && reserve(as: "modest") && reserve(as: "greedy", messageCount: 30))
    }

    @Test func theResponsesOfAClientLeaveRoomForOthersAndForItsOwnStreams() {
        #expect((0..<200).count { _ in reserve(as: "greedy") } == 88)
        #expect(responses.rejection(ofRecords: Self.messageByteCount, for: call(of: "greedy")) == .unreadResponses)
        #expect(responses.rejection(ofRecords: Self.messageByteCount, for: call(of: "modest")) == nil)
        #expect(reserve(as: "modest") && send(on: call(of: "modest")) && send(on: call(of: "greedy")))
    }

    @Test func aSingleResponseCanUseTheWholeBudget() { #expect(reserve(as: "only", messageCount: 100)) }

    /// The length of a message is unknown when it is admitted.
    @Test(arguments: [0, 20, 80]) func aMessageThatTakesTheRestOfTheBudgetGivesWayToOthers(responseCount: Int) {
        #expect(reserve(as: "greedy", messageCount: responseCount))
        let streams = [25, 75, 75].compactMap { count in
            let stream = call(of: "greedy")
            return send(on: stream, Bytes(repeating: 0, count: count * Self.messageByteCount)) ? stream : nil
        }
        member.pump()
        #expect(responses.usedByteCount >= 100 * Self.messageByteCount && member.discarded.isEmpty)
        #expect(reserve(as: "modest"))
        member.pump()
        #expect(member.discarded == streams.suffix(1))
    }

    @Test(arguments: [10, 20, 33, 45, 49]) func messagesOfEqualLengthAreNotReplaced(count: Int) {
        while send(on: call(of: "honest"), Bytes(repeating: 0, count: count * Self.messageByteCount)) {}
        #expect(reserve(as: "modest", messageCount: 30))
        member.pump()
        #expect(member.discarded.isEmpty)
    }

    @Test(arguments: [(20, 100), (96, 32)]) func theActualLengthOfJSONDecidesAboutTheShare(estimate: Int, count: Int) {
        #expect(sendThroughGateway(eventCount: estimate * Self.messageByteCount / 40, eventByteCount: 8))
        member.complete(.charge(charges[0], .resized(count * Self.messageByteCount)))
        #expect(reserve(as: "other", messageCount: 70) == (count == 100))
    }

    @Test(arguments: [12, 18, 24], [200, 10_000])
    func gatewayMessagesOfEqualLengthAreNotReplaced(count: Int, eventByteCount: Int) throws {
        let eventCount = count * Self.messageByteCount / eventByteCount
        while sendThroughGateway(eventCount: eventCount, eventByteCount: eventByteCount) {
            #expect(reserve(as: "modest"))
            member.complete(.charge(try #require(charges.last), .resized(eventCount * (eventByteCount * 4 / 3 + 72))))
            member.pump()
            try #require(member.discarded.isEmpty)
        }
    }

    @Test func greedyClientsApproachEqualShares() {
        let clients = ["first", "second", "third"]
        #expect(clients.map(flood) == [53, 23, 12])
        let unread = (0..<300).flatMap { _ in readOldest() }.suffix(charges.count)
        for client in clients { #expect((24...26).contains(unread.count { origins[$0]?.client == client })) }
    }

    @Test func theConnectionsOfAClientTakeTurns() {
        flood(as: "shared")
        let stream = call(of: "shared", connection: "other")
        #expect(!send(on: stream))
        #expect((0..<10).flatMap { _ in readOldest() }.firstIndex(of: stream) == 1)
    }

    @Test func aSharedMessageCountsOnceAndOnlyForTheClientsThatHaveNotReadIt() {
        let message = Bytes(repeating: 0, count: 30 * Self.messageByteCount)
        #expect(send(on: call(of: "fast"), message) && reserve(as: "other", messageCount: 5))
        #expect((0..<10).allSatisfy { _ in send(on: call(of: "slow"), message) })
        #expect(reserve(as: "other", messageCount: 45) && readOldest().isEmpty)
        #expect(send(on: call(of: "fast")) && !send(on: call(of: "slow")))
    }

    @Test func overdueMessagesAreDiscardedOnlyWhenTheirMemoryIsNeeded() {
        flood(as: "greedy")
        member.node.tick(now: member.node.now + 6_000_000_000)
        while let stream = responses.resumeStream() { #expect(send(on: stream)) }
        member.pump()
        #expect(charges.count == 106 && member.discarded.count == 6)
    }

    @Test func aWatchWithoutEventsDoesNotWait() {
        flood(as: "shared")
        let stream = call(of: "shared", connection: "other")
        member.node.watches.open(stream)
        #expect(member.node.watches.nextMessage(stream) == nil)
        #expect(!(0..<10).flatMap { _ in readOldest() }.contains(stream))
    }

    @Test func theUnchargedResponsesOfLocksAreLimitedInEachStep() {
        member.put("key", Bytes(repeating: 0, count: 300_000))
        member.settle()
        var request = RangeRequest()
        request.key = Bytes(text: "key")
        let tokens = (0..<6).map { RequestToken(.lock, $0) }
        origins[tokens[5]] = ("modest", "")
        for token in tokens { member.node.reads.range(request, token) }
        member.node.cancel(tokens[3])
        for count in 1...5 {
            #expect(member.node.reads.nextDeadline == 0)
            member.pump()
            #expect(tokens.count(where: member.hasResponse) == count)
        }
        #expect(member.replies.suffix(5).map(\.0) == [0, 5, 1, 2, 4].map { tokens[$0] })
    }

    @Test(arguments: [false, true]) func aStepExecutesFewReadsOfLocks(isSerializable: Bool) {
        let tokens = (0..<100).map { RequestToken(.lock, $0) }
        for token in tokens { member.node.reads.readOnlyTxn(TxnRequest(), isSerializable: isSerializable, token) }
        member.pump()
        #expect(tokens.count(where: member.hasResponse) == 32)
    }
}
