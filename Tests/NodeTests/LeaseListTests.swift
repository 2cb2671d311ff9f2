import AllocationCounting
import Apply
import Auth
import EtcdMessages
import MVCC
import Node
import Primitives
import Testing

/// Responses with many keys of a lease, or with many leases.
@Suite struct LeaseListTests {
    private static let count = 129

    /// Returns a member with long lists of both kinds. Lease 1 has the keys, and expires last.
    private func member(leaseCount: Int = count, budget: Int? = nil) throws -> TestMember {
        var settings = TestMember.settings
        if let budget { (settings.responses.maxByteCount, settings.responses.minByteCount) = (budget, 200) }
        let member = try TestMember.ready(settings: settings)
        for id in 1...Int64(leaseCount) {
            var request = LeaseGrantRequest()
            (request.id, request.ttl) = (id, 1000 - id)
            _ = member.propose(Proposal(.leaseGrant, request))
        }
        for number in 0..<Self.count { member.put("key \(100 + number)", lease: 1) }
        member.settle()
        return member
    }

    private func askForKeys(_ member: TestMember) -> RequestToken {
        var request = LeaseTimeToLiveRequest()
        (request.id, request.keys) = (1, true)
        let token = member.token()
        member.node.leases.timeToLive(request, token)
        member.pump()
        return token
    }

    private func askForLeases(_ member: TestMember) -> RequestToken {
        let token = member.token()
        member.node.leases.list(token)
        member.pump()
        return token
    }

    private func keyResponse(_ member: TestMember, _ token: RequestToken) throws -> LeaseTimeToLiveResponse {
        try LeaseTimeToLiveResponse(decoding: #require(member.reply(to: token)).get().body)
    }

    @Test func jobsSortTheListsOneAtATime() throws {
        let member = try member()
        defer { member.close() }
        let (keys, leases) = (askForKeys(member), askForLeases(member))
        #expect(!member.hasResponse(keys) && !member.hasResponse(leases) && member.readJobs.count == 1)
        member.settle()
        let response = try keyResponse(member, keys)
        #expect(response.keys == (0..<Self.count).map { Bytes(text: "key \(100 + $0)") })
        #expect(response.id == 1 && response.grantedTTL == 999)
        let list = try #require(member.reply(to: leases)).get()
        #expect(try LeaseLeasesResponse(decoding: list.body).leases.map(\.id) == (1...Int64(Self.count)).reversed())
        #expect(list.revision == member.node.mvcc.currentRevision)
    }

    @Test(arguments: [false, true]) func aListIsChargedBeforeItsJob(hasKeys: Bool) throws {
        let member = try member(budget: 100_000)
        defer { member.close() }
        let token = hasKeys ? askForKeys(member) : askForLeases(member)
        let reserved = member.node.responses.usedByteCount
        member.settle()
        // The fields beside the keys are short.
        #expect(try #require(member.reply(to: token)).get().body.count <= reserved + 16)
        #expect(member.node.responses.usedByteCount == 0)
    }

    @Test func aListAboveTheBudgetHasNoJob() throws {
        let member = try member(budget: 1000)
        defer { member.close() }
        for token in [askForKeys(member), askForLeases(member)] {
            #expect(throws: EtcdError.responseTooLarge) { try member.reply(to: token)?.get() }
        }
        #expect(member.readJobs.isEmpty)
    }

    @Test func aResponseHasTheStateAtTheStartOfItsJob() throws {
        let member = try member()
        defer { member.close() }
        let revision = member.node.mvcc.currentRevision
        let (running, waiting) = (askForKeys(member), askForKeys(member))
        let jobs = exchange(&member.readJobs, with: [])
        var revocation = LeaseRevokeRequest()
        revocation.id = 1
        _ = member.propose(Proposal(.leaseRevoke, revocation))
        member.settle()
        member.readJobs = jobs
        member.settle()
        #expect(try keyResponse(member, running).keys.count == Self.count)
        #expect(try member.reply(to: running)?.get().revision == revision)
        #expect(try keyResponse(member, waiting).ttl == -1)
    }

    @Test func aStrangerIsRejectedWithoutWorkForEachLease() throws {
        let member = try member()
        defer { member.close() }
        try KnownBugTests.addUsers(to: member.node.applier.auth)
        try member.node.applier.auth.enable()
        let (token, before) = (member.token(), allocated_byte_count())
        member.node.leases.list(token)
        #expect(allocated_byte_count() - before < 8 * Self.count)
        member.pump()
        #expect(member.reply(to: token) == .failure(.userEmpty) && member.readJobs.isEmpty)
    }

    @Test func aRoundChecksThePermissionsForOneList() throws {
        let member = try member()
        defer { member.close() }
        try KnownBugTests.addUsers(to: member.node.applier.auth)
        try member.node.applier.auth.enable()
        var request = LeaseTimeToLiveRequest()
        (request.id, request.keys) = (1, true)
        let (first, second, root) = (member.token(), member.token(), member.token())
        for (token, user) in [(first, "alice"), (second, "alice"), (root, "root")] {
            member.node.leases.timeToLive(request, from: .user(Bytes(text: user)), token)
        }
        #expect(member.node.takeEffects().count { if case .respond = $0 { true } else { false } } == 1)
        member.pump()
        #expect(member.reply(to: second) == .failure(.permissionDenied))
        for _ in 0..<3 { member.pump() }
        member.settle()
        #expect(try keyResponse(member, root).keys.count == Self.count)
    }

    @Test func aShortListOfLeasesWaitsIfItsCheckIsLong() throws {
        let member = try member(leaseCount: 1)
        defer { member.close() }
        try KnownBugTests.addUsers(to: member.node.applier.auth)
        try member.node.applier.auth.enable()
        for _ in 0..<2 { member.node.leases.list(from: .user(Bytes(text: "alice")), member.token()) }
        #expect(member.node.takeEffects().count { if case .respond = $0 { true } else { false } } == 1)
    }

    @Test func waitingRequestsTimeOutUnlessTheyAreCancelled() throws {
        let member = try member()
        defer { member.close() }
        let (running, cancelled, late) = (askForKeys(member), askForKeys(member), askForLeases(member))
        let jobs = exchange(&member.readJobs, with: [])
        member.node.cancel(cancelled)
        member.advance(milliseconds: 6500)
        #expect(!member.hasResponse(late))
        member.advance(milliseconds: 1000)
        #expect(member.reply(to: late) == .failure(.timeout))
        member.readJobs = jobs
        member.settle()
        #expect(member.hasResponse(running) && !member.hasResponse(cancelled))
    }

    @Test func aPermissionCheckNeedsNoWorkForEachKey() throws {
        let member = try member(leaseCount: 1)
        defer { member.close() }
        let auth = member.node.applier.auth
        try KnownBugTests.addUsers(to: auth)
        var (grant, permission) = (AuthRoleGrantPermissionRequest(), AuthPermission())
        (permission.permType, permission.key, permission.rangeEnd) = (.write, Bytes(text: "k"), Bytes(text: "l"))
        (grant.name, grant.perm) = (Bytes(text: "reader"), permission)
        try auth.grantPermission(grant)
        try auth.enable()
        func allocatedByteCount(afterAttaching numbers: Range<Int>) throws -> UInt64 {
            for number in numbers { member.node.applier.leases.attach(key: Bytes(text: "k\(number)"), to: LeaseID(1)) }
            let before = allocated_byte_count()
            try member.node.check(.leaseKeepAlive(LeaseID(1)), .user(Bytes(text: "alice")))
            return allocated_byte_count() - before
        }
        // The first check in a process can also grow the runtime's tables of types.
        _ = try allocatedByteCount(afterAttaching: 0..<10)
        #expect(try allocatedByteCount(afterAttaching: 10..<5000) < 5000)
    }
}
