import EtcdMessages
import GRPCCore
import Node
import Primitives
import Raft
import Testing
import Watch

@testable import ClientAPI

/// Calls leave no state, in whichever way they end.
@Suite struct CallEndTests {
    /// The entry of this token never arrives, so that each message waits until its deadline.
    private let invented = [GRPCMetadataEntry("token", "aaaaaaaaaaaaaaaa.99999999")]
    private static let streams = EtcdMethod.allCases.filter { $0.kind != .unary }

    private func expectNoState(_ member: TestMember) throws {
        member.advance(seconds: 8)
        member.runUntilIdle()
        #expect(member.services.nextDeadline == .max && member.node.watches.counters.streamCount == 0)
        #expect(try member.error("KV/Range", RangeRequest(), []) != nil, "the member still responds")
    }

    @Test(arguments: streams.filter(\.isEndless)) func theServerEndsAStreamWhoseMessageWaits(method: EtcdMethod) throws
    {
        try TestMember.with { member in
            try member.enableAuthentication()
            let call = member.client.openStream(method.path, metadata: invented)
            member.client.send(call, message: [])
            member.runUntilIdle()
            member.services.endStreams()
            #expect(try member.end(of: call).error == .stopped)
            try expectNoState(member)
        }
    }

    @Test(arguments: streams) func theClientCancelsAStreamWhoseMessageWaits(method: EtcdMethod) throws {
        try TestMember.with { member in
            try member.enableAuthentication()
            let call = member.client.openStream(method.path, metadata: invented)
            member.client.send(call, message: [])
            member.runUntilIdle()
            member.client.cancel(call)
            _ = try member.end(of: call)
            try expectNoState(member)
        }
    }

    /// A response to the first message must not let the third one wait beside the second, which ends the stream.
    @Test(arguments: [TestMember.Connection.direct, .gRPC])
    func aWaitingMessageIsUndecodable(connection: TestMember.Connection) throws {
        try TestMember.with(connection) { member in
            try member.enableAuthentication()
            var create = WatchRequest()
            create.requestUnion = .create(WatchCreateRequest())
            let call = member.client.openStream(EtcdMethod.watch.path, metadata: invented)
            for message in [create.encoded(), [0xff], create.encoded()] {
                member.client.send(call, message: message)
                for _ in 0..<100 { member.turn() }
            }
            for _ in 0..<500 where member.statuses[call] == nil {
                member.advance(seconds: 1)
                member.turn()
            }
            #expect(try member.end(of: call).error.code == .internal && member.takeMessages(of: call).count == 1)
            try expectNoState(member)
        }
    }

    /// The clock of the test stands still during a tick, so only a turn without any time ends before its count.
    @Test(arguments: [(turnNanoseconds: UInt64(0), countPerTick: 1), (turnNanoseconds: 1, countPerTick: 256)])
    func waitingMessagesEndInTurns(turnNanoseconds: UInt64, countPerTick: Int) throws {
        var settings = EtcdServicesSettings()
        settings.queueTurnNanoseconds = turnNanoseconds
        try TestMember.with(services: settings) { member in
            try member.enableAuthentication()
            let calls = (0..<600).map { _ in
                member.client.startUnary(EtcdMethod.range.path, message: [], metadata: invented)
            }
            member.runUntilIdle()
            member.advance(seconds: 8)
            // The transport delivers a status in the turn after its tick.
            for tickCount in 0...2 {
                #expect(member.services.nextDeadline <= member.now)
                member.turn()
                #expect(calls.count { member.statuses[$0] != nil } == tickCount * countPerTick)
            }
            member.runUntilIdle()
            #expect(calls.allSatisfy { member.statuses[$0] != nil })
            try expectNoState(member)
        }
    }

    /// The transport reads the next message as soon as a stream is resumed.
    @Test func renewalsStayInOrderAfterTheFirstHasWaited() throws {
        try TestMember.with(.gRPC) { member in
            try member.enableAuthentication()
            let index = member.node.state.raft.log.appliedIndex.rawValue + 1
            let call = member.client.openStream(
                EtcdMethod.leaseKeepAlive.path, metadata: [GRPCMetadataEntry("token", "early.\(index)")])
            for id in 1...3 {
                var renewal = LeaseKeepAliveRequest()
                renewal.id = Int64(id)
                member.client.send(call, message: renewal.encoded())
                for _ in 0..<50 { member.turn() }
            }
            member.client.halfClose(call)
            var entry = InternalAuthenticateRequest()
            (entry.name, entry.simpleToken) = (Bytes(text: "root"), Bytes(text: "early"))
            member.node.proposals.propose(Proposal(.authenticate, entry), RequestToken(.lock, 1))
            #expect(try member.end(of: call).isSuccess)
            #expect(try member.takeMessages(of: call).map { try LeaseKeepAliveResponse(decoding: $0).id } == [1, 2, 3])
        }
    }
}

@Suite struct LeaderMonitorTests {
    private let calls = (1...4).map { CallID(index: $0, generation: 0) }
    private var monitor = LeaderMonitor(electionTimeoutNanoseconds: 10)

    /// Returns the indexes of at most `count` streams that must end.
    private mutating func tick(now: UInt64, hasLeader: Bool = false, count: Int) -> [UInt32] {
        monitor.tick(now: now, hasLeader: hasLeader)
        return (0..<count).compactMap { _ in monitor.nextExpired()?.index }
    }

    @Test mutating func streamsEndInSeveralTicks() {
        for call in calls { monitor.add(call) }
        let first = [0, 29, 30].map { tick(now: $0, count: 1) }
        #expect(first == [[], [], [1]] && monitor.nextDeadline == 30)
        monitor.remove(calls[1])
        let rest = tick(now: 31, count: 4)
        #expect(rest == [3, 4] && monitor.nextDeadline == .max)
    }

    @Test mutating func theRemainingStreamsContinueWithANewLeader() {
        for call in calls { monitor.add(call) }
        let before = [0, 30].map { tick(now: $0, count: 1) }
        let after = tick(now: 31, hasLeader: true, count: 4)
        let later = [32, 61, 62].map { tick(now: $0, count: 4) }
        #expect(before == [[], [1]] && after.isEmpty && later == [[], [], [2, 3, 4]])
    }
}
