import EtcdMessages
import GRPCCore
import MVCC
import Node
import Primitives
import Testing
import Watch

@testable import ClientAPI

/// Calls of the lock and election services that exceed the limits of memory or of permissions.
@Suite struct LockLimitTests {
    @Test func observersOfLongNamesShareALimit() throws {
        let member = try TestMember.forLocks(leaseCount: 0)
        let name = String(repeating: "n", count: 1 << 20)
        let observers = (0..<33).map { _ in member.observe(name) }
        #expect(observers.map(member.result) == Array(repeating: nil, count: 32) + [.failure(.overloaded)])
        member.cancel(observers[0])
        #expect(member.result(member.observe(name)) == nil)
    }

    /// The permission is checked again when the watch is created, after a job has read the queue.
    @Test(arguments: [
        ("/v3lockpb.Lock/Lock", "lost watcher waiting for delete"),
        ("/v3electionpb.Election/Observe", "election: observe closed early"),
    ])
    func aCallEndsIfItsWatchIsDenied(path: String, message: String) throws {
        let member = try TestMember(configure: { $0.rangeSlice.keyCount = 1 })
        member.start()
        for number in 1...10 { try member.put("k/\(number)") }
        try member.grant(100)
        try member.enableAuthentication()
        let (root, owner) = (try member.metadata(of: "root"), try member.metadata(of: "owner"))
        var (lock, leader, revoke) = (LockRequest(), LeaderRequest(), AuthUserRevokeRoleRequest())
        (lock.name, lock.lease, leader.name) = (Bytes(text: "k"), 100, Bytes(text: "k"))
        (revoke.name, revoke.role) = (Bytes(text: "owner"), Bytes(text: "owner"))
        member.isReadingStalled = true
        let call =
            path.hasSuffix("Lock")
            ? member.client.startUnary(path, message: lock.encoded(), metadata: owner)
            : member.client.startServerStream(path, message: leader.encoded(), metadata: owner)
        member.runUntilIdle()
        try #require(try member.error("Auth/UserRevokeRole", revoke, root) == nil && member.result(call) == nil)
        member.isReadingStalled = false
        member.settle()
        #expect(member.error(call) == message && member.node.watches.counters.streamCount == 0)
    }

    /// Each observer decodes the whole revision, but keeps only its first event.
    @Test func theObserversOfALargeRevisionTakeTurns() throws {
        let member = try TestMember.forLocks(leaseCount: 0)
        let observers = (0..<20).map { _ in member.observe("e") }
        var txn = LockRequests.putIfMissing(Bytes(text: "e/1"), [], .none)
        txn.success += LockRequests.putIfMissing(Bytes(text: "e/2"), Bytes(repeating: 0, count: 1 << 20), .none).success
        _ = member.client.startUnary(EtcdMethod.txn.path, message: txn.encoded())
        for _ in 0..<20 {
            let eventCount = member.node.watches.counters.sentEventCount
            member.turn()
            #expect(member.node.watches.counters.sentEventCount - eventCount <= 2 * 4)
        }
        for observer in observers { #expect(try member.leaders(observer).map(\.kv?.key.text) == ["e/1"]) }
    }
}
