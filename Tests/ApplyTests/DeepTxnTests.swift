import Apply
import Auth
import EtcdMessages
import MVCC
import Primitives
import Testing

/// Entries of etcd members whose transactions are too deep for a `TxnRequest`.
@Suite struct DeepTxnTests {
    /// Returns an entry whose transaction is nested in further ones without compares.
    private func entry(_ innermost: Bytes, depth: Int, header: RequestHeader = RequestHeader()) -> Bytes {
        var prefixes: [Bytes] = []
        var byteCount = innermost.count
        for level in 0..<2 * depth {
            var writer = ProtoWriter(byteCount: 8)
            // `RequestOp.request_txn` and `TxnRequest.success`.
            writer.field(level.isMultiple(of: 2) ? 4 : 2, contentByteCount: byteCount)
            prefixes.append(writer.bytes)
            byteCount += writer.bytes.count
        }
        return ProposalEncoder.entry(field: 6, payload: prefixes.reversed().joined() + innermost, header: header)
    }

    /// The random entries include users, alarms, leases and compactions, so transactions fail for all reasons.
    @Test(arguments: 0..<12) func nestingChangesNeitherTheStateNorTheError(seed: UInt64) throws {
        let (shallow, deep) = (try ApplyFixture(), try ApplyFixture())
        var entries = RandomEntries(seed: seed)
        var (writeCount, rejectionCount) = (0, 0)
        for _ in 0..<200 {
            let (type, data) = entries.next(authRevision: shallow.applier.auth.revision)
            for fixture in [shallow, deep] { try fixture.apply(data, type: type) }
            let header = (try? InternalRaftRequest(decoding: data ?? []))?.header ?? RequestHeader()
            let (txn, revision) = (entries.txn(depth: 3).encoded(), shallow.revision)
            let expected = try shallow.apply(entry(txn, depth: 0, header: header)).rejection
            #expect(try deep.apply(entry(txn, depth: 130, header: header)).rejection == expected)
            if expected != nil { rejectionCount += 1 }
            if shallow.revision > revision { writeCount += 1 }
        }
        #expect(writeCount > 0 && rejectionCount > 0)
        #expect(try deep.state() == shallow.state())
    }

    /// etcd 3.7 keeps such fields of a client's request. Here the transaction, its operation and its put each end with
    /// one.
    @Test(arguments: [0, 130]) func fieldsWithAnotherWireTypeAreSkipped(depth: Int) throws {
        let fixture = try ApplyFixture()
        let txn: Bytes = [0x12, 12, 0x12, 8, 0x0A, 1, 0x6B, 0x12, 1, 0x76, 0x08, 1, 0x20, 1, 0x10, 1]
        #expect(try fixture.apply(entry(txn, depth: depth)).rejection == nil && fixture.value("k") == "v")
    }

    /// About as deep as a request of 1.5 MiB can be.
    @Test func theDepthHasNoLimit() throws {
        let fixture = try ApplyFixture()
        var (put, operation, txn) = (PutRequest(), RequestOp(), TxnRequest())
        (put.key, put.value) = (Bytes(text: "k"), Bytes(text: "v"))
        operation.request = .put(put)
        txn.success = [operation]
        #expect(try fixture.apply(entry(txn.encoded(), depth: 190_000)).rejection == nil)
        #expect(try fixture.value("k") == "v")
    }
}
