import EtcdMessages
import GRPCCore
import Node
import Primitives
import Synchronization
import Testing

@testable import ClientAPI

/// Texts and statistics of requests in the log. The expected texts are those of etcd 3.5.1 for the same requests.
@Suite struct RequestStatsTests {
    private func stats(
        _ method: EtcdMethod, _ message: some EtcdMessage, response: Bytes? = [], headerByteCount: Int = 23
    ) -> RequestStats {
        let encoded = message.encoded()
        var summary = RequestSummary()
        summary.assign(encoded.span.bytes, of: method)
        var stats = RequestStats(method: method, peer: "", nanoseconds: 1)
        stats.setContent(
            method, byteCount: encoded.count, summary, response: response, headerByteCount: headerByteCount)
        return stats
    }

    private func put(_ key: String, _ value: String) -> PutRequest {
        var put = PutRequest()
        put.key = Bytes(text: key)
        put.value = Bytes(text: value)
        return put
    }

    private func operation(_ request: RequestOp.Request) -> RequestOp {
        var operation = RequestOp()
        operation.request = request
        return operation
    }

    private func compare(
        _ key: String, _ target: CompareTarget, _ union: Compare.TargetUnion,
        _ result: CompareResult = .equal
    ) -> Compare {
        var compare = Compare()
        compare.key = Bytes(text: key)
        compare.target = target
        compare.result = result
        compare.targetUnion = union
        return compare
    }

    private func range(_ key: String, end: String = "") -> RangeRequest {
        var range = RangeRequest()
        range.key = Bytes(text: key)
        range.rangeEnd = Bytes(text: end)
        return range
    }

    /// A typical write of the Kubernetes API server with additional operations.
    private var update: TxnRequest {
        let key = "/registry/pods/a"
        var delete = DeleteRangeRequest()
        delete.key = Bytes(text: "x")
        delete.rangeEnd = Bytes(text: "y")
        var txn = TxnRequest()
        txn.compare = [compare(key, .mod, .modRevision(2)), compare(key, .value, .value(Bytes(text: "valueA")))]
        txn.success = [operation(.put(put(key, "newvalue"))), operation(.range(range(key)))]
        txn.failure = [operation(.range(range(key))), operation(.deleteRange(delete))]
        return txn
    }

    private static let updateText =
        #"compare:<target:MOD key:"/registry/pods/a" mod_revision:2  target:VALUE key:"/registry/pods/a" "#
        + #"value_size:6 > success:<request_put:<key:"/registry/pods/a" value_size:8 > "#
        + #"request_range:<key:"/registry/pods/a" > > failure:<request_range:<key:"/registry/pods/a" >  "#
        + #"request_delete_range:<key:"x" range_end:"y" > >"#

    @Test func aTransactionIsLoggedWithItsKeys() {
        var response = TxnResponse()
        let failed = stats(.txn, update, response: response.encoded())
        #expect(failed.content == Self.updateText)
        #expect(failed.requestCount == 2 && failed.responseCount == 0 && failed.responseByteCount == 23)
        response.succeeded = true
        let succeeded = stats(.txn, update, response: response.encoded())
        #expect(succeeded.requestCount == 2 && succeeded.requestByteCount == 50)
        let rejected = stats(.txn, update, response: nil)
        #expect(rejected.content == "" && rejected.requestCount == 0 && rejected.requestByteCount == 0)
    }

    @Test func nestedTransactionsAreLogged() {
        var outer = TxnRequest()
        outer.success = [operation(.txn(update)), operation(.put(put("k", "secret")))]
        #expect(
            stats(.txn, outer).content
                == "compare:<> success:<request_txn:<\(Self.updateText)> request_put:<key:\"k\" value_size:6 >> failure:<>"
        )
    }

    @Test func rangesAndDeletionsCountKeys() {
        var list = range("/registry", end: "/registrz")
        list.limit = 1
        list.revision = 2
        list.keysOnly = true
        var response = RangeResponse()
        response.kvs = [KeyValue(), KeyValue()]
        response.count = 300
        let ranged = stats(.range, list, response: response.encoded())
        #expect(ranged.content == #"key:"/registry" range_end:"/registrz" limit:1 revision:2 keys_only:true "#)
        #expect(ranged.requestCount == 0 && ranged.requestByteCount == 28 && ranged.responseCount == 300)
        var deletion = DeleteRangeRequest()
        deletion.key = Bytes(text: "a\"b")
        deletion.rangeEnd = [0, 0xFF, 0x0A, 0x09]
        var deleted = DeleteRangeResponse()
        deleted.deleted = 5
        let stats = stats(.deleteRange, deletion, response: deleted.encoded())
        #expect(stats.content == #"key:"a\"b" range_end:"\000\377\n\t" "# && stats.responseCount == 5)
    }

    @Test func aPutIsLoggedWithoutItsValue() {
        var request = put("/registry/pods/a", "valueA")
        request.lease = 77
        request.prevKv = true
        let stats = stats(.put, request, response: nil)
        #expect(stats.content == #"key:"/registry/pods/a" value_size:6 lease:77 prev_kv:true "#)
        #expect(stats.requestCount == 1 && stats.responseByteCount == 0)
    }

    @Test(arguments: [
        ("ipv4:127.0.0.1:45776", "127.0.0.1:45776"), ("ipv6:%5B::1%5D:2379", "[::1]:2379"), ("unix:/run/c.sock", "@"),
    ])
    func addressesAreFormattedAsInGo(peer: String, remote: String) {
        #expect(RequestStats(method: .put, peer: peer, nanoseconds: 1).remote == remote)
    }

    @Test func otherServicesHaveNoCounts() {
        let stats = stats(.memberList, MemberListRequest())
        #expect(stats.requestCount == -1 && stats.requestByteCount == -1 && stats.content == "")
    }

    @Test func aLongRequestIsTruncatedAndValuesAreOmitted() {
        var txn = TxnRequest()
        let secret = String(repeating: "secret", count: 10_000)
        txn.success = (0..<200).map { operation(.put(put("\($0)" + String(repeating: "k", count: 100), secret))) }
        let encoded = txn.encoded()
        var summary = RequestSummary()
        summary.assign(encoded.span.bytes, of: .txn)
        #expect(summary.bytes.count == RequestSummary.maxByteCount && !summary.isComplete)
        #expect(!summary.bytes.text.contains("secret") && summary.success.operationCount == 200)
        let text = RequestText.text(.txn, summary)
        #expect(text.hasPrefix("compare:<> success:<request_put:<key:\"0kkk") && text.hasSuffix("..."))
        var large = PutRequest()
        large.key = Bytes(text: "k")
        large.value = Bytes(text: secret)
        #expect(stats(.put, large).content == #"key:"k" value_size:60000 "#)
    }

    /// Malformed messages are summarized, too, because they are only rejected afterwards.
    @Test func anyBytesAreAccepted() {
        for first in UInt8.min ... .max {
            for second in [UInt8(0), 1, 2, 0x7F, 0x80, 0xFF] {
                for count in [0, 1, 12] {
                    let bytes = [first, second] + Bytes(repeating: first ^ second, count: count)
                    for method in [EtcdMethod.range, .put, .deleteRange, .txn, .compact] {
                        var summary = RequestSummary()
                        summary.assign(bytes.span.bytes, of: method)
                        #expect(summary.bytes.count <= bytes.count)
                        #expect(RequestText.text(method, summary).utf8.count < 400)
                    }
                    #expect(RequestText.text(ofEntry: bytes).utf8.count < 400)
                }
            }
        }
    }

    @Test func longAndDeepEntriesAreTruncated() {
        var (header, wide, long) = (RequestHeader(), TxnRequest(), TxnRequest())
        header.id = 7
        wide.success = Array(repeating: operation(.put(put("k", "secret"))), count: 5000)
        long.success = [operation(.put(put(String(repeating: "k", count: 100_000), "secret")))]
        // Each nested message claims to have 2 MB.
        let deep = Bytes(Array(repeating: [0x12, 0xFF, 0xFF, 0x7F, 0x22, 0xFF, 0xFF, 0x7F], count: 200_000).joined())
        for payload in [wide.encoded(), long.encoded(), deep] {
            let text = RequestText.text(ofEntry: ProposalEncoder.entry(field: 6, payload: payload, header: header))
            #expect(text.hasPrefix("header:<ID:7 > txn:<") && text.hasSuffix("...") && text.utf8.count < 50_000)
        }
        let large = put("k", String(repeating: "v", count: 100_000)).encoded()
        #expect(
            RequestText.text(ofEntry: ProposalEncoder.entry(field: 4, payload: large, header: header))
                == #"header:<ID:7 > put:<key:"k" value_size:100000 >"#)
    }

    @Test func entriesAreLoggedWithTheirHeader() {
        var request = InternalRaftRequest()
        request.header = RequestHeader()
        request.header?.id = 2_081_123_217_476_733_451
        let header = "header:<ID:2081123217476733451 > "
        request.txn = update
        #expect(RequestText.text(ofEntry: request.encoded()) == header + "txn:<\(Self.updateText)>")
        request.txn = nil
        request.put = put("k3", "x")
        #expect(RequestText.text(ofEntry: request.encoded()) == header + #"put:<key:"k3" value_size:1 >"#)
        request.put = nil
        request.leaseGrant = LeaseGrantRequest()
        request.leaseGrant?.ttl = 100
        request.leaseGrant?.id = 0x1ce1_a28a_3f84_ca08
        #expect(
            RequestText.text(ofEntry: request.encoded()) == header + "lease_grant:<ttl:100-second id:1ce1a28a3f84ca08>")
        request.leaseGrant = nil
        request.compaction = CompactionRequest()
        request.compaction?.revision = 3
        #expect(RequestText.text(ofEntry: request.encoded()) == header + "compaction:<revision:3 > ")
        request.compaction = nil
        request.authUserAdd = AuthUserAddRequest()
        request.authUserAdd?.name = Bytes(text: "root")
        request.authUserAdd?.password = Bytes(text: "secret")
        request.authUserAdd?.hashedPassword = Bytes(text: "secret")
        #expect(RequestText.text(ofEntry: request.encoded()) == header + #"auth_user_add:<name:"root" > "#)
        request.authUserAdd?.options = UserAddOptions()
        request.authUserAdd?.options?.noPassword = true
        #expect(
            RequestText.text(ofEntry: request.encoded())
                == header + #"auth_user_add:<name:"root" options:<no_password:true > > "#)
    }

    @Test(arguments: [(keyByteCount: 1, textCount: 109), (keyByteCount: 4000, textCount: 8)])
    func onlySomeOfManySlowRequestsAreReported(keyByteCount: Int, textCount: Int) {
        var journal = RequestJournal()
        let call = CallID(index: 1, generation: 0)
        let message = put(String(repeating: "k", count: keyByteCount), "").encoded()
        for now: UInt64 in [1_000_000_000, 2_000_000_000] {
            let contents = (0..<1000).compactMap { _ in
                journal.begin(call, .put, message.span.bytes, now: 0)
                return journal.stats(call, peer: "", now: now, response: nil, headerByteCount: 0)?.content
            }
            #expect(contents.count == 109)
            #expect(contents.prefix(textCount).allSatisfy { $0.hasPrefix(#"key:"k"#) })
            #expect(contents.dropFirst(textCount).allSatisfy { $0 == "..." })
        }
    }

    @Test func aSlowRequestIsReportedWithTheSizeOfItsLargeResponse() throws {
        let reports = Mutex<[RequestStats]>([])
        var settings = EtcdServicesSettings()
        settings.reportRequest = { stats in reports.withLock { $0.append(stats) } }
        try TestMember.with(services: settings) { member in
            try member.put("key", String(repeating: "v", count: 20_000))
            member.isLogStalled = true
            var request = put("key", "new")
            request.prevKv = true
            let call = member.client.startUnary("/etcdserverpb.KV/Put", message: request.encoded())
            member.runUntilIdle()
            #expect(member.services.requestText(of: RequestToken(call)).hasPrefix(#"key:"key" value_size:3"#))
            member.advance(seconds: 0.4)
            member.isLogStalled = false
            let response = try member.result(of: call).get()
            let byteCounts = reports.withLock { $0.map(\.responseByteCount) }
            #expect(response.count > 20_000)
            #expect(byteCounts == [response.count])
        }
    }
}
