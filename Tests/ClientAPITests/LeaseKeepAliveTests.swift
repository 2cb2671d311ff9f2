import Apply
import EtcdMessages
import GRPCCore
import Node
import Primitives
import Testing

@testable import ClientAPI

@Suite struct LeaseKeepAliveTests {
    private static let path = "/etcdserverpb.Lease/LeaseKeepAlive"

    private func request(_ id: Int64) -> Bytes {
        var request = LeaseKeepAliveRequest()
        request.id = id
        return request.encoded()
    }

    private func next(_ member: TestMember, _ call: CallID) throws -> LeaseKeepAliveResponse {
        try LeaseKeepAliveResponse(decoding: member.nextMessage(of: call))
    }

    private func grant(_ member: TestMember, _ id: Int64, seconds: Int64) throws {
        var grant = LeaseGrantRequest()
        grant.id = id
        grant.ttl = seconds
        _ = try member.call("Lease/LeaseGrant", grant, as: LeaseGrantResponse.self)
    }

    /// The server responds to concurrent requests one after another, in their order. The stream ends after the last
    /// response.
    @Test func responsesAreInOrder() throws {
        try TestMember.with(.gRPC) { member in
            for id in Int64(1)...5 { try grant(member, id, seconds: id * 100) }
            let call = member.client.openStream(Self.path)
            for id in Int64(1)...6 { member.client.send(call, message: request(id)) }
            member.client.halfClose(call)
            for id in Int64(1)...6 {
                let response = try next(member, call)
                #expect(response.id == id && response.ttl == (id == 6 ? 0 : id * 100))
                #expect(response.header?.memberID == member.node.memberID.rawValue)
            }
            #expect(try member.end(of: call).isSuccess)
        }
    }

    /// A lease does not expire while it is renewed.
    @Test func aRenewedLeaseDoesNotExpire() throws {
        try TestMember.with { member in
            try grant(member, 7, seconds: 10)
            let call = member.client.openStream(Self.path)
            for _ in 0..<5 {
                member.advance(seconds: 6)
                member.client.send(call, message: request(7))
                #expect(try next(member, call).ttl == 10)
            }
            member.advance(seconds: 20)
            member.client.send(call, message: request(7))
            #expect(try next(member, call).ttl == 0)
        }
    }

    @Test func aMalformedMessageEndsTheStream() throws {
        try TestMember.with { member in
            let call = member.client.openStream(Self.path)
            member.client.send(call, message: [0xff])
            let text = "grpc: failed to unmarshal the received message: unexpected EOF"
            let status = try member.end(of: call)
            #expect(status.error == EtcdError(.internal, text))
            let counts = member.services.status
            #expect(counts.failedRenewalStreamCount == 1 && counts.failedWatchStreamCount == 0)
        }
    }

    private func openSlowStream(_ member: TestMember, renewalCount: Int) -> CallID {
        let call = member.client.openStream(
            Self.path, metadata: [], timeoutNanoseconds: 60_000_000_000, readsAutomatically: false)
        for _ in 0..<renewalCount { member.client.send(call, message: request(7)) }
        return call
    }

    /// With one renewal per response, the leases of a stream would expire on a busy member.
    @Test func renewalsDoNotWaitForEarlierResponses() throws {
        try TestMember.with { member in
            try grant(member, 7, seconds: 100)
            let call = openSlowStream(member, renewalCount: 300)
            member.client.halfClose(call)
            member.runUntilIdle()
            #expect(member.node.leases.counters.renewedCount == LeaseKeepAliveService.windowCount)
            #expect(try member.readAll(call).count == 300)
            #expect(try member.end(of: call).isSuccess)
        }
    }

    @Test func anErrorFollowsTheEarlierResponsesAndEndsTheRenewals() throws {
        try TestMember.with { member in
            try grant(member, 7, seconds: 100)
            let call = openSlowStream(member, renewalCount: 5)
            for message in [[0xff], request(7)] { member.client.send(call, message: message) }
            member.client.halfClose(call)
            member.runUntilIdle()
            #expect(try member.readAll(call).count == 5)
            #expect(try member.end(of: call).error.code == .internal)
            #expect(member.node.leases.counters.renewedCount == 5)
        }
    }

    /// The renewal of an expired lease waits for the revocation, which the stalled log delays.
    private func delayRenewals(_ member: TestMember) throws {
        try grant(member, 7, seconds: 10)
        member.isLogStalled = true
        member.advance(seconds: 11)
    }

    @Test func aFastRenewalDoesNotOvertakeASlowOne() throws {
        try TestMember.with { member in
            try grant(member, 8, seconds: 100)
            try delayRenewals(member)
            let call = member.client.openStream(Self.path)
            for id: Int64 in [7, 8] { member.client.send(call, message: request(id)) }
            for _ in 0..<5 { member.turn() }
            #expect(member.node.leases.counters.renewedCount == 1 && member.takeMessages(of: call).isEmpty)
            member.isLogStalled = false
            #expect(try [next(member, call).ttl, next(member, call).ttl] == [0, 100])
        }
    }

    @Test func streamsShareALimitButEachKeepsOneRenewal() throws {
        try TestMember.with { member in
            try grant(member, 8, seconds: 100)
            try delayRenewals(member)
            let window = LeaseKeepAliveService.windowCount
            let slow = (0..<LeaseKeepAliveService.maxOverlappingCount / (window - 1) + 1).map { _ in
                openSlowStream(member, renewalCount: window)
            }
            for _ in 0..<5 { member.turn() }
            func renewedCountOfNewStream() -> Int {
                let before = member.node.leases.counters.renewedCount
                let call = openSlowStream(member, renewalCount: 0)
                for _ in 0..<10 { member.client.send(call, message: request(8)) }
                for _ in 0..<5 { member.turn() }
                return Int(member.node.leases.counters.renewedCount - before)
            }
            #expect(renewedCountOfNewStream() == 1)
            for call in slow { member.client.cancel(call) }
            member.turn()
            #expect(renewedCountOfNewStream() == 10)
        }
    }

    @Test func aStreamWithoutRequestsEndsSuccessfully() throws {
        try TestMember.with { member in
            let call = member.client.openStream(Self.path)
            member.client.halfClose(call)
            let status = try member.end(of: call)
            #expect(status.isSuccess)
        }
    }
}

/// The decision whether a follower overlaps the renewals of a stream.
@Suite struct RenewalLoadTests {
    /// Returns the number of renewals after which the load is excessive. Times are in milliseconds.
    private func excessiveCount(latency: UInt64, burstCount: Int, pause: UInt64) -> Int? {
        var (load, now) = (RenewalLoad(), UInt64(0))
        return (1...10_000).first { count in
            load.renewalBegan(now: now)
            now += latency * 1_000_000
            load.renewalEnded(now: now)
            if count.isMultiple(of: burstCount) { now += pause * 1_000_000 }
            return load.isExcessive
        }
    }

    @Test func shortBurstsAndSingleSlowRenewalsDoNotOverlap() {
        #expect(excessiveCount(latency: 1, burstCount: 400, pause: 1500) == nil)
        #expect(excessiveCount(latency: 5000, burstCount: 1, pause: 500) == nil)
    }

    @Test func longBurstsAndADistantLeaderCauseOverlaps() {
        #expect(excessiveCount(latency: 1, burstCount: 1000, pause: 5000) == 500)
        #expect(excessiveCount(latency: 1, burstCount: 300, pause: 200) == 600)
        #expect(excessiveCount(latency: 600, burstCount: 5, pause: 5000) == 2)
    }

    @Test func anExcessiveLoadLasts() {
        var load = RenewalLoad()
        for second: UInt64 in 1...2 { load.renewalEnded(now: second * 1_000_000_000) }
        load.renewalBegan(now: 1_000_000_000_000)
        #expect(load.isExcessive)
    }
}
