import EtcdMessages
import Primitives
import Testing

@testable import MVCC

extension Compare {
    init(_ key: String, to end: String = "", _ result: CompareResult, _ target: CompareTarget, _ given: TargetUnion?) {
        self.init()
        self.key = Bytes(text: key)
        self.rangeEnd = Bytes(text: end)
        self.result = result
        self.target = target
        targetUnion = given
    }

    /// Returns a comparison that is true if a key does not exist.
    static func absent(_ key: String) -> Compare { Compare(key, .equal, .mod, .modRevision(0)) }
}

@Suite struct TxnTests {
    @Test func comparisonsMatchEtcd() throws {
        let bench = try Bench()
        bench.leases.keys = [9: []]
        try bench.put("a", "v", lease: 9)
        try bench.put("a", "w") { $0.ignoreLease = true }
        try bench.put("b", "x")
        let cases: [(Compare, Bool)] = [
            (Compare("a", .equal, .version, .version(2)), true),
            (Compare("a", .greater, .version, .version(1)), true),
            (Compare("a", .less, .version, .version(2)), false),
            (Compare("a", .notEqual, .create, .createRevision(2)), false),
            (Compare("a", .equal, .mod, .modRevision(3)), true),
            (Compare("a", .equal, .lease, .lease(9)), true),
            (Compare("b", .equal, .lease, .lease(0)), true),
            (Compare("a", .less, .value, .value(Bytes(text: "x"))), true),
            (Compare("a", .greater, .value, .value(Bytes(text: "w"))), false),
            // If the union is missing or belongs to another target, the operand is 0 or empty.
            (Compare("a", .greater, .value, nil), true),
            (Compare("a", .equal, .version, .modRevision(2)), false),
            (Compare("a", .greater, .version, .modRevision(2)), true),
            // In a range, the comparison must be true for every key.
            (Compare("a", to: "z", .greater, .mod, .modRevision(2)), true),
            (Compare("a", to: "z", .greater, .mod, .modRevision(3)), false),
            (Compare("\0", to: "\0", .equal, .version, .version(2)), false),
            // The fields of a missing key are 0, but comparisons of its value are false.
            (.absent("x"), true),
            (Compare("x", .equal, .lease, .lease(0)), true),
            (Compare("x", .notEqual, .value, .value([1])), false),
            (Compare("x", .less, .value, .value([1])), false),
            (Compare("c", to: "d", .less, .create, .createRevision(1)), true),
            // Unknown results and targets.
            (Compare("a", CompareResult(rawValue: 9), .version, nil), true),
            (Compare("a", .equal, CompareTarget(rawValue: 9), nil), true),
            (Compare("a", .less, CompareTarget(rawValue: -1), nil), false),
            (Compare("x", .equal, CompareTarget(rawValue: 9), .version(5)), true),
        ]
        for (compare, expected) in cases {
            #expect(try bench.txn(TxnRequest([compare], [])).succeeded == expected, "\(compare)")
        }
        #expect(try bench.txn(TxnRequest([.absent("x"), .absent("a")], [])).succeeded == false)
    }

    @Test func responsesHaveEtcdsRevisions() throws {
        let bench = try Bench()
        try bench.put("a")
        let response = try bench.txn(
            TxnRequest([], [.range("a"), .delete("x"), .put("b"), .delete("x"), .range("b"), .txn([], [.put("c")])]))
        #expect(response.header?.revision == 3)
        #expect(bench.mvcc.lastChanges.map(\.revision.sub) == [0, 1])
        var revisions: [Int64?] = []
        for operation in response.responses {
            switch operation.response {
            case .range(let response): revisions.append(response.header?.revision)
            case .put(let response): revisions.append(response.header?.revision)
            case .deleteRange(let response): revisions.append(response.header?.revision)
            case .txn(let response): revisions.append(response.header.map { $0.revision })
            case nil: revisions.append(nil)
            }
        }
        #expect(revisions == [2, 2, 3, 3, 3, 0])
        if case .range(let response) = response.responses[4].response { #expect(response.count == 1) }
        #expect(try bench.range().kvs.map(\.modRevision) == [2, 3, 3])
        let idle = try bench.txn(TxnRequest([.absent("a")], [.put("z")], else: [.range("a"), .delete("z")]))
        #expect(!idle.succeeded && idle.header?.revision == 3 && bench.mvcc.currentRevision == 3)
    }

    @Test func nestedComparisonsIgnoreOuterWrites() throws {
        let bench = try Bench()
        let response = try bench.txn(
            TxnRequest([], [.put("a"), .txn([.absent("a")], [.put("yes")], else: [.put("no")])]))
        #expect(response.succeeded)
        #expect(try bench.range().keys == ["a", "yes"])
        // Only comparisons in executed branches are evaluated.
        _ = try bench.txn(
            TxnRequest(
                [.absent("a")], [.txn([.absent("zz")], [.put("never")])], else: [.txn([.absent("zz")], [.delete("a")])])
        )
        #expect(try bench.range().keys == ["yes"])
    }

    @Test func aRejectedTransactionHasNoEffect() throws {
        let bench = try Bench()
        try bench.put("a")
        try bench.put("b")
        try bench.compact(2)
        let rejected: [([RequestOp], EtcdError)] = [
            ([.put("x"), .range("a") { $0.revision = 4 }], .futureRev),
            ([.put("x"), .range("a") { $0.revision = 1 }], .compacted),
            ([.put("x"), .range("a") { $0.revision = -1 }], .compacted),
            ([.put("x"), .put("y") { $0.lease = 5 }], .leaseNotFound),
            ([.put("x"), .put("y") { $0.ignoreValue = true }], .keyNotFound),
            // The first invalid operation determines the error.
            ([.range("a") { $0.revision = 4 }, .put("y") { $0.lease = 5 }], .futureRev),
            ([.put("y") { $0.lease = 5 }, .range("a") { $0.revision = 4 }], .leaseNotFound),
            // The missing key is reported first, unlike for a put without a transaction.
            (
                [
                    .put("y") {
                        $0.ignoreValue = true
                        $0.lease = 5
                    }
                ], .keyNotFound
            ),
            ([.put("x"), .txn([], [.put("y") { $0.ignoreLease = true }])], .keyNotFound),
            // The check uses the state before the transaction.
            ([.put("y"), .txn([], [.put("y") { $0.ignoreValue = true }])], .keyNotFound),
        ]
        for (operations, error) in rejected {
            #expect(throws: MVCCError.etcd(error)) { try bench.txn(TxnRequest([], operations)) }
            // The other branch is not checked.
            #expect(throws: Never.self) { try bench.txn(TxnRequest([.absent("a")], operations)) }
        }
        #expect(bench.mvcc.currentRevision == 3)
        #expect(try bench.range().keys == ["a", "b"])
        #expect(try bench.bucketKeys().count == 2)
    }

    /// etcd 3.6.14 crashes if it applies these transactions.
    @Test func aDeletedKeyHasNoPreviousValueToKeep() throws {
        let bench = try Bench()
        bench.leases.keys = [1: []]
        try bench.put("a", "v", lease: 1)
        try bench.put("b", "w")
        let keep: (inout PutRequest) -> Void = { $0.ignoreValue = true }
        let rejected: [[RequestOp]] = [
            [.delete("a", to: "\0"), .put("a", keep)],
            [.delete("a", to: "\0"), .put("b") { $0.ignoreLease = true }],
            [.put("x"), .txn([], [.delete("a", to: "\0")]), .put("b", keep)],
            [.delete("\0", to: "\0"), .txn([], [.txn([], [.put("b", keep)])])],
        ]
        for operations in rejected {
            #expect(throws: MVCCError.etcd(.keyNotFound)) {
                try bench.mvcc.checkBeforeProposal(TxnRequest([], operations), leases: bench.leases)
            }
            #expect(throws: MVCCError.etcd(.keyNotFound)) { try bench.txn(TxnRequest([], operations)) }
        }
        #expect(bench.mvcc.currentRevision == 3)
        #expect(try bench.range().values == ["v", "w"])
        #expect(bench.leases.keys == [1: [Bytes(text: "a")]])
        // In these transactions, the key still exists at the put.
        let fine: [[RequestOp]] = [
            [.delete("b", to: "\0"), .put("a", keep)],
            [.put("a", keep), .delete("a", to: "\0")],
        ]
        for operations in fine {
            try bench.mvcc.checkBeforeProposal(TxnRequest([], operations), leases: bench.leases)
            _ = try bench.txn(TxnRequest([], operations))
        }
        #expect(try bench.range().keys == [])
    }

    @Test func aKeyMayBeWrittenAndDeletedInOneTransaction() throws {
        let bench = try Bench()
        try bench.put("foo", "1")
        let response = try bench.txn(TxnRequest([], [.put("foo"), .delete("foo", to: "\0")]))
        #expect(response.header?.revision == 3)
        #expect(try bench.range().count == 0)
        #expect(try bench.range(at: 2).values == ["1"])
        _ = try bench.txn(TxnRequest([], [.delete("foo", to: "\0"), .put("foo") { $0.value = [50] }]))
        #expect(try bench.range().kvs.first?.version == 1)
        #expect(bench.mvcc.currentRevision == 4)
        // A key is deleted and put at the same revision. A compaction at this revision keeps the put.
        try bench.put("foo", "3")
        try bench.delete("foo", to: "\0")
        _ = try bench.txn(TxnRequest([], [.put("foo"), .put("goo")]))
        _ = try bench.txn(TxnRequest([], [.delete("foo", to: "\0"), .put("foo") { $0.value = [52] }]))
        let current = bench.mvcc.currentRevision
        try bench.compact(current)
        #expect(try bench.range("foo", to: "").values == ["4"])
        try bench.restart()
        #expect(try bench.range("foo", to: "", at: current).values == ["4"])
    }

    /// Transactions that fail the validation can only come from the log.
    @Test func invalidTransactionsFromTheLogAreApplied() throws {
        let bench = try Bench()
        let response = try bench.txn(TxnRequest([], [RequestOp(), .put("a"), .put("a"), .put("")]))
        #expect(response.responses.count == 4 && response.responses[0].response == nil)
        #expect(try bench.range("a", to: "").kvs.first?.version == 2)
        var nested = TxnRequest([], [.put("deep")])
        for _ in 0..<40 {
            var operation = RequestOp()
            operation.request = .txn(nested)
            nested = TxnRequest([], [operation])
        }
        _ = try bench.txn(nested)
        #expect(try bench.range("deep", to: "").count == 1)
    }

    @Test(arguments: [RangeBudget.unbounded, RangeBudget(byteCount: 1, keyCount: 1)])
    func aReadOnlyTransactionIsCountedOnce(budget: RangeBudget) throws {
        let bench = try Bench()
        try bench.put("a")
        let before = bench.mvcc.counts
        _ = try bench.readOnlyTxn(TxnRequest([.absent("b")], [.range("a"), .range("b")]), budget: budget)
        #expect(bench.mvcc.counts.rangeCount == before.rangeCount + 3)
        #expect(bench.mvcc.counts.txnCount == before.txnCount + 1)
    }

    @Test func comparedBytesUseTheBudgetOfASlice() throws {
        let bench = try Bench()
        try bench.put("a")
        var compare = Compare()
        (compare.key, compare.target, compare.result) = (Bytes(text: "a"), .value, .notEqual)
        compare.targetUnion = .value(Bytes(repeating: 1, count: RangeBudget.slice.byteCount))
        let response = try bench.mvcc.openTxn(TxnRequest([compare, compare], []), budget: .slice).response
        #expect(response == nil)
    }

    @Test func readOnlyTransactionsHaveTheSameResponse() throws {
        let bench = try Bench()
        try bench.put("a")
        let request = TxnRequest([.absent("a")], [], else: [.range("a"), .range("b") { $0.revision = 1 }])
        let response = try bench.readOnlyTxn(request)
        #expect(response == (try bench.txn(request)))
        #expect(!response.succeeded && response.responses.count == 2)
        #expect(throws: MVCCError.etcd(.futureRev)) {
            try bench.readOnlyTxn(TxnRequest([], [.range("a") { $0.revision = 3 }]))
        }
    }
}
