import Apply
import ClientAPI
import EtcdMessages
import Node
import Primitives
import Testing

@Suite struct LockTests {
    private let member: TestMember

    init() throws {
        member = try .forLocks(leaseCount: 6)
    }

    @Test func aFreeLockIsAcquiredAtOnce() throws {
        let call = member.lock("l", lease: 5)
        #expect(member.result(call) == nil, "the key is not in the log yet")
        member.settle()
        #expect(try member.lockKey(call) == "l/5")
        #expect(try member.revision(call) == 2)
        let keys = try member.keys("l")
        #expect(keys.count == 1 && keys[0].lease == 5 && keys[0].value == [])
        // The owner can request the lock again.
        let again = member.lock("l", lease: 5)
        member.settle()
        #expect(try member.lockKey(again) == "l/5" && member.revision(again) == 2)
        member.unlock("l/5")
        try member.expectNothingLeft()
    }

    @Test(arguments: [[], [0x1a, 0x7f]] as [Bytes])
    func theResponseToAnotherRequestEndsTheCall(body: Bytes) throws {
        let call = member.lock("l", lease: 5)
        member.runWithoutLog()
        member.services.respond(to: RequestToken(.lock, 1), .success(EncodedResponse(revision: 1, body: body)))
        member.settle()
        #expect(member.error(call) == "etcdserver: the applied request is not the proposed one")
    }

    @Test func waitingCallsWithLongValuesAreLimited() throws {
        let value = String(repeating: "v", count: 1 << 20)
        let owner = member.lock("l", lease: 1)
        member.settle()
        let calls = (0..<33).map { _ in
            defer { member.settle() }
            return member.campaign("l", lease: 2, value)
        }
        #expect(try member.lockKey(owner) == "l/1" && calls.dropLast().allSatisfy { member.result($0) == nil })
        #expect(member.result(calls[32]) == .failure(.overloaded))
        let short = member.campaign("l", lease: 3, "v")
        member.cancel(calls[0])
        let next = member.campaign("l", lease: 4, value)
        member.settle()
        #expect(member.result(short) == nil && member.result(next) == nil)
        var leader = LeaderKey()
        leader.key = Bytes(repeating: 0x6b, count: 5000)
        #expect(member.error(member.resign(leader)) == nil)
    }

    @Test func cancelledCallsDeleteTheirKeysWhileOtherProposalsAreRejected() throws {
        let name = String(repeating: "l", count: 2000)
        let owner = member.lock(name, lease: 1)
        let waiter = member.lock(name, lease: 2)
        member.settle()
        for _ in 0..<33 { _ = member.campaign("other", lease: 4, String(repeating: "v", count: 1 << 20)) }
        let rejected = member.lock(name, lease: 3)
        member.runWithoutLog()
        #expect(member.error(rejected) == "etcdserver: too many requests")
        member.cancel(waiter)
        member.settle()
        #expect(try member.keys(name).map(\.key.text) == [member.lockKey(owner)])
    }

    @Test func keysEndWithTheLeaseInHexadecimal() throws {
        for (lease, key) in [(Int64(26957), "/694d"), (-7, "/-7"), (.min, "/-8000000000000000")] {
            try member.grant(lease)
            let call = member.lock("", lease: lease)
            member.settle()
            #expect(try member.lockKey(call) == key)
            member.unlock(key)
        }
    }

    @Test func aLeaseOfOneMinuteIsGrantedIfTheClientProvidesNone() throws {
        let call = member.lock("l", lease: 0)
        member.settle()
        let lease = try #require(try member.keys("l").first?.lease)
        #expect(member.node.applier.leases.lease(LeaseID(lease))?.grantedTTLSeconds == 60)
        #expect(try member.lockKey(call) == "l/" + String(lease, radix: 16))
    }

    @Test(arguments: [false, true], [false, true])
    func aRetryKeepsTheKeyOfACallThatWasCancelledDuringItsPut(isCampaign: Bool, mustWait: Bool) throws {
        func call() -> CallID { isCampaign ? member.campaign("l", lease: 1, "") : member.lock("l", lease: 1) }
        if mustWait { try member.put("l/2") }
        member.cancel(call())
        let retry = call()
        member.settle()
        member.unlock("l/2")
        #expect(member.result(retry) != nil && member.error(retry) == nil)
        #expect(try member.keys("l").map(\.key.text) == ["l/1"])
    }

    @Test func aCallThatIsCancelledBeforeItsPutChangesNoKey() throws {
        member.cancel(member.lock("l", lease: 0))
        member.settle()
        try member.expectNothingLeft()
        // If a client cancels a second request for a lock that it owns, it keeps the lock.
        let holder = member.lock("l", lease: 2)
        member.settle()
        member.cancel(member.lock("l", lease: 2))
        member.settle()
        #expect(try member.lockKey(holder) == "l/2" && member.keys("l").count == 1)
    }

    @Test func invalidRequestsAreRejected() throws {
        let noLease = member.lock("l", lease: 77)
        member.settle()
        #expect(member.error(noLease) == "etcdserver: requested lease not found")
        let noKey = try member.error("/v3lockpb.Lock/Unlock", UnlockRequest())
        #expect(noKey == EtcdError(.unknown, "etcdserver: key is not provided"))
        let long = member.lock(String(repeating: "x", count: 2_000_000), lease: 1)
        member.settle()
        #expect(member.error(long) == "etcdserver: request is too large")
        try member.expectNothingLeft()
    }

    @Test func locksAreRejectedIfTheQuotaIsExceeded() throws {
        let full = try TestMember.forLocks(leaseCount: 0, quotaByteCount: 1)
        let calls = [full.lock("l", lease: 0), full.lock("l", lease: 1), full.campaign("l", lease: 1, "v")]
        full.settle()
        for call in calls { #expect(full.error(call) == EtcdError.noSpace.message) }
        full.expectNoCalls()
    }
}
