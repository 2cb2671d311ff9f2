import EtcdMessages
import GRPCCore
import MVCC
import Node
import Primitives
import Raft
import Testing

/// Invalid, unusual and cancelled requests.
@Suite struct RequestTests {
    // MARK: Rejections

    private static func put(_ change: (inout PutRequest) -> Void) -> PutRequest {
        var request = PutRequest()
        request.key = [1]
        change(&request)
        return request
    }

    private static func txn(_ operations: [RequestOp]) -> TxnRequest {
        var request = TxnRequest()
        request.success = operations
        return request
    }

    private static func operation(_ request: RequestOp.Request?) -> RequestOp {
        var operation = RequestOp()
        operation.request = request
        return operation
    }

    private struct Rejection {
        var path: String
        var message: Bytes
        var error: EtcdError

        init(_ path: String, _ request: some EtcdMessage, _ error: EtcdError) {
            self.path = path
            message = request.encoded()
            self.error = error
        }
    }

    private static var rejections: [Rejection] {
        var sorted = RangeRequest()
        sorted.key = [1]
        sorted.sortOrder = SortOrder(rawValue: 3)
        var future = RangeRequest()
        future.key = [1]
        future.revision = 1000
        var grant = LeaseGrantRequest()
        grant.ttl = Limits.maxLeaseTTLSeconds + 1
        var compaction = CompactionRequest()
        compaction.revision = 1000
        var hash = HashKVRequest()
        hash.revision = 1000
        let puts = (0..<2).map { _ in operation(.put(put { _ in })) }
        return [
            Rejection("KV/Put", put { $0.key = [] }, .emptyKey),
            Rejection("KV/Put", put { ($0.ignoreValue, $0.value) = (true, [1]) }, .valueProvided),
            Rejection("KV/Put", put { ($0.ignoreLease, $0.lease) = (true, 1) }, .leaseProvided),
            Rejection("KV/Put", put { $0.ignoreValue = true }, .keyNotFound),
            Rejection("KV/Put", put { $0.lease = 5 }, .leaseNotFound),
            Rejection(
                "KV/Put", put { $0.value = Bytes(repeating: 0, count: Limits.maxRequestByteCount) }, .requestTooLarge),
            Rejection("KV/Range", sorted, .invalidSortOption),
            Rejection("KV/Range", future, .futureRev),
            Rejection("KV/Compact", compaction, .futureRev),
            Rejection("KV/Txn", txn(puts), .duplicateKey),
            Rejection("KV/Txn", txn([operation(nil)]), .keyNotFound),
            Rejection(
                "KV/Txn",
                txn(
                    (0...Limits.maxTxnOperations).map { number in
                        operation(.put(put { $0.key = Bytes(text: "\(number)") }))
                    }), .tooManyOps),
            Rejection("Lease/LeaseGrant", grant, .leaseTTLTooLarge),
            Rejection("Maintenance/HashKV", hash, .futureRev),
        ]
    }

    @Test func invalidRequestsAreRejectedWithEtcdsErrors() throws {
        try TestMember.with { member in
            for rejection in Self.rejections {
                let result = try member.call(rejection.path, rejection.message)
                #expect(result == .failure(rejection.error), "\(rejection.path): \(rejection.error)")
            }
            #expect(member.node.mvcc.currentRevision == 1)
        }
    }

    /// etcd crashes when it applies such an entry, so it must never reach the log.
    @Test func anAlarmOfAnUnknownActionNeverReachesTheLog() throws {
        try TestMember.with { member in
            let before = member.node.state.raft.log.lastIndex
            for action in [3, 4, -1, Int32.max] {
                var request = AlarmRequest()
                request.action = AlarmAction(rawValue: action)
                let error = try #require(try member.error("Maintenance/Alarm", request))
                #expect(error == EtcdError(.invalidArgument, "etcdserver: unknown alarm action"))
            }
            #expect(member.node.state.raft.log.lastIndex == before)
        }
    }

    @Test func callsThatRequireALeaderAreRejectedWithoutOne() throws {
        let member = try TestMember()
        defer { member.close() }
        var request = RangeRequest()
        request.key = [1]
        request.serializable = true
        let metadata = [GRPCMetadataEntry("hasleader", "true")]
        #expect(try member.call("KV/Range", request.encoded(), metadata: metadata) == .failure(.noLeader))
        guard case .success = try member.call("KV/Range", request.encoded()) else {
            Issue.record("a serializable read needs no leader")
            return
        }
        let status = try member.call("Maintenance/Status", StatusRequest(), as: StatusResponse.self)
        #expect(status.leader == 0 && status.errors == [Bytes(text: "etcdserver: no leader")])
        member.start()
        guard case .success = try member.call("KV/Range", request.encoded(), metadata: metadata) else {
            Issue.record("there is a leader now")
            return
        }
    }

    // MARK: Unusual encodings

    /// Different valid encodings of the same put must result in the same state.
    @Test func unusualEncodingsResultInTheSameState() throws {
        var plain = PutRequest()
        plain.key = Bytes(text: "key")
        plain.value = Bytes(text: "value")
        let key = Bytes([0x0a, 3]) + Bytes(text: "key")
        let value = Bytes([0x12, 5]) + Bytes(text: "value")
        let encodings: [(name: String, bytes: Bytes)] = [
            ("plain", plain.encoded()),
            ("another order", value + key),
            ("an unknown field", [0x9a, 0x06, 2, 1, 2] + key + value),
            ("a field twice", Bytes([0x0a, 1, 0x58]) + key + Bytes([0x12, 0]) + value),
            ("zeros written out", key + value + [0x18, 0, 0x20, 0, 0x28, 0]),
            ("an overlong length", Bytes([0x0a, 0x83, 0x00]) + Bytes(text: "key") + value),
        ]
        var hashes: Set<UInt32> = []
        for (name, bytes) in encodings {
            try TestMember.with { member in
                guard case .success(let response) = try member.call("KV/Put", bytes) else {
                    Issue.record("\(name) was rejected")
                    return
                }
                #expect(try PutResponse(decoding: response).header?.revision == 2)
                let record = try member.get("key")
                #expect(record?.value == Bytes(text: "value") && record?.lease == 0, "\(name)")
                hashes.insert(
                    try member.call("Maintenance/HashKV", HashKVRequest(), as: HashKVResponse.self).hash)
            }
        }
        #expect(hashes.count == 1)
    }

    // MARK: Cancellation and timeouts

    @Test func aWriteContinuesAfterItsCallIsCancelled() throws {
        try TestMember.with(.gRPC) { member in
            member.isLogStalled = true
            let proposed = member.proposedEntryCount
            let call = member.client.startUnary(
                "/etcdserverpb.KV/Put", message: Self.put { $0.key = Bytes(text: "kept") }.encoded())
            for _ in 0..<2000 where member.proposedEntryCount == proposed { member.turn() }
            #expect(member.proposedEntryCount == proposed + 1)
            member.client.cancel(call)
            guard case .failure(let error) = try member.result(of: call) else {
                Issue.record("the log was stalled")
                return
            }
            #expect(error.code == .canceled)
            for _ in 0..<20 { member.turn() }
            member.isLogStalled = false
            #expect(try member.get("kept") != nil)
            // Later calls reuse the slot of the cancelled one. They must not receive its late response.
            for number in 1...50 { #expect(try member.put("key \(number)").header?.revision == Int64(number) + 2) }
        }
    }

    @Test func aRequestTimesOut() throws {
        try TestMember.with { member in
            member.isLogStalled = true
            let proposed = member.proposedEntryCount
            let call = member.client.startUnary("/etcdserverpb.KV/Put", message: Self.put { _ in }.encoded())
            for _ in 0..<2000 where member.proposedEntryCount == proposed { member.turn() }
            member.advance(seconds: 7)
            #expect(try member.result(of: call) == .failure(.timeout))
            member.isLogStalled = false
            try member.put("later")
            #expect(member.node.mvcc.currentRevision == 3)
        }
    }

    @Test func concurrentCallsEachGetTheirResponse() throws {
        try TestMember.with(.gRPC) { member in
            let calls = (1...200).map { number in
                member.client.startUnary(
                    "/etcdserverpb.KV/Put", message: Self.put { $0.key = Bytes(text: "\(number)") }.encoded())
            }
            var revisions: Set<Int64> = []
            for call in calls {
                let response = try PutResponse(decoding: member.result(of: call).get())
                revisions.insert(response.header?.revision ?? 0)
            }
            #expect(revisions == Set(2...201))
        }
    }
}
