import Apply
import Auth
import EtcdMessages
import Node
import Primitives
import Raft
import SimulatedPlatform
import Store
import Testing

/// The quota check before a request is proposed, and the NOSPACE alarm.
@Suite struct QuotaTests {
    private static let cost = 1300

    /// Returns a member whose backend has reached its quota.
    private func fullMember() throws -> TestMember {
        var settings = TestMember.settings
        settings.quotaByteCount = 100_000
        let member = try TestMember.ready(settings: settings)
        while member.node.store.sizeByteCount + Self.cost < 100_000 {
            for number in 0..<20 { member.put("\(number)", Bytes(repeating: 1, count: 4000)) }
            member.commit()
        }
        #expect(member.node.applier.alarms.alarms.isEmpty)
        return member
    }

    private func isAdmitted(_ member: TestMember, _ token: RequestToken) -> Bool {
        let isAdmitted = member.node.quota.admits(cost: Self.cost, from: .anonymous, token)
        member.pump()
        return isAdmitted
    }

    private func disarm(_ member: TestMember) throws {
        var request = AlarmRequest()
        request.action = .deactivate
        request.memberID = member.node.memberID.rawValue
        request.alarm = .noSpace
        let token = member.propose(Proposal(.alarm, request))
        member.settle()
        _ = try #require(member.reply(to: token)).get()
    }

    @Test func aRejectedRequestWaitsForOneSharedAlarm() throws {
        let member = try fullMember()
        defer { member.close() }
        let first = member.token()
        #expect(!isAdmitted(member, first))
        #expect(!member.hasResponse(first), "the alarm is being proposed")
        let others = (1...10).map { _ in member.token() }
        for token in others { #expect(!isAdmitted(member, token)) }
        guard case .batch(let batch)? = member.logJobs.first, member.logJobs.count == 1 else {
            throw TestProblem("no batch")
        }
        #expect(batch.entries.count == 1, "all requests share one alarm")
        let entry = try InternalRaftRequest(decoding: try #require(batch.entries.first?.data))
        guard case .alarm(let alarm)? = entry.operation else { throw TestProblem("no alarm") }
        #expect(alarm.action == .activate && alarm.alarm == .noSpace)
        #expect(alarm.memberID == member.node.memberID.rawValue)
        member.settle()
        for token in [first] + others { #expect(member.reply(to: token) == .failure(.noSpace)) }
        #expect(member.node.applier.alarms.hasNoSpace)
        // While the alarm is active, requests are rejected without another alarm.
        let later = member.token()
        #expect(!isAdmitted(member, later))
        #expect(member.reply(to: later) == .failure(.noSpace) && member.logJobs.isEmpty)
    }

    @Test(arguments: [(cost: Self.cost, waitingCount: 2048), (cost: 1 << 20, waitingCount: 8)])
    func theRequestsThatWaitForTheAlarmAreLimited(cost: Int, waitingCount: Int) throws {
        let member = try fullMember()
        defer { member.close() }
        for _ in 0..<2 {
            let tokens = (0..<waitingCount + 5).map { _ in member.token() }
            for token in tokens { #expect(!member.node.quota.admits(cost: cost, from: .anonymous, token)) }
            member.pump()
            #expect(tokens.count { !member.hasResponse($0) } == waitingCount)
            member.settle()
            #expect(tokens.allSatisfy { member.reply(to: $0) == .failure(.noSpace) })
            try disarm(member)
        }
    }

    /// The entries of other members do not pass `admits`.
    @Test func entriesAboveTheQuotaRaiseOneAlarm() throws {
        let member = try fullMember()
        defer { member.close() }
        let index = member.node.state.raft.log.lastIndex.rawValue
        for key in ["a", "b", "c"] { member.put(key, Bytes(repeating: 1, count: Self.cost)) }
        member.settle()
        #expect(member.node.applier.alarms.hasNoSpace && member.node.state.raft.log.lastIndex.rawValue == index + 4)
    }

    /// All entries before the alarm are executed, also if their clients have given up and retried.
    /// A burst that waits only for the log is accepted: it may consist of failing compares.
    @Test(arguments: [false, true]) func entriesBehindAFullBackendCannotMultiplyTheQuota(syncsLog: Bool) throws {
        var settings = TestMember.settings
        settings.quotaByteCount = 2 << 20
        let member = try TestMember.ready(settings: settings)
        defer { member.close() }
        let token = member.token()
        var count = 0
        while count < 25, isAdmitted(member, token) {
            member.put("key", Bytes(repeating: 1, count: 1 << 20))
            if syncsLog { member.runLog() }
            count += 1
        }
        let reply = member.reply(to: token)
        #expect(count == (syncsLog ? 18 : 25) && reply == (syncsLog ? .failure(.tooManyRequests) : nil))
        #expect(member.node.quota.admits(cost: 0, from: .anonymous, member.token()))
    }

    @Test func requestsThatAddNoDataAreAccepted() throws {
        let member = try fullMember()
        defer { member.close() }
        #expect(member.node.quota.admits(cost: 0, from: .anonymous, member.token()))
    }

    @Test func aDisarmedAlarmIsRaisedAgainWhileTheQuotaIsExceeded() throws {
        let member = try fullMember()
        defer { member.close() }
        #expect(!isAdmitted(member, member.token()))
        member.settle()
        try disarm(member)
        #expect(!member.node.applier.alarms.hasNoSpace)
        let token = member.token()
        #expect(!isAdmitted(member, token))
        member.settle()
        #expect(member.reply(to: token) == .failure(.noSpace) && member.node.applier.alarms.hasNoSpace)
    }

    /// After a restart with a larger quota and disarming the alarm, writes are accepted again. The alarm itself
    /// survives the restart.
    @Test func aLargerQuotaPermitsWritesAgain() throws {
        let full = try fullMember()
        #expect(!isAdmitted(full, full.token()))
        full.commit()
        full.close()
        for quota in [1_000_000, -1] as [Int64] {
            var settings = TestMember.settings
            settings.quotaByteCount = quota
            let member = try TestMember.ready(disk: full.crashed(.keepAll), settings: settings)
            defer { member.close() }
            #expect(member.node.quota.admits(cost: Self.cost, from: .anonymous, member.token()))
            let rejected = member.put("a")
            member.settle()
            #expect(member.reply(to: rejected) == .failure(.noSpace), "the alarm is still active")
            try disarm(member)
            let taken = member.put("a")
            member.settle()
            _ = try #require(member.reply(to: taken)).get()
        }
    }

    /// If the alarm is not committed in time, the request is still rejected, and the next request raises the alarm
    /// again.
    @Test func anAlarmThatTimesOutIsRaisedAgain() throws {
        let member = try fullMember()
        defer { member.close() }
        let token = member.token()
        #expect(!isAdmitted(member, token))
        member.advance(milliseconds: 7000)
        #expect(member.reply(to: token) == .failure(.noSpace))
        #expect(!member.node.applier.alarms.hasNoSpace)
        let next = member.token()
        #expect(!isAdmitted(member, next))
        #expect(!member.hasResponse(next))
        member.settle()
        #expect(member.reply(to: next) == .failure(.noSpace))
    }

    @Test(arguments: [(Sender.anonymous, false), (.invalidToken, false), (.user(Bytes(text: "root")), true)])
    func onlyUsersRaiseTheAlarmIfAuthenticationIsEnabled(sender: Sender, isRaised: Bool) throws {
        var settings = TestMember.settings
        settings.quotaByteCount = 100_000
        let member = try TestMember.ready(settings: settings)
        try KnownBugTests.addUsers(to: member.node.applier.auth)
        try member.node.applier.auth.enable()
        let token = member.token()
        #expect(!member.node.quota.admits(cost: 100_000, from: sender, token))
        member.pump()
        member.settle()
        #expect(member.reply(to: token) == .failure(.noSpace) && member.node.applier.alarms.hasNoSpace == isRaised)
    }
}
