import Environment
import EtcdMessages
import Primitives
import SimulatedPlatform
import Store
import Testing

@testable import MVCC

/// A fake that records attached keys.
final class FakeLeases: LeaseAttachments {
    var keys: [Int64: Set<Bytes>] = [:]

    func exists(_ id: LeaseID) -> Bool { keys[id.rawValue] != nil }
    func isAttached(key: Bytes, to lease: LeaseID) -> Bool { keys[lease.rawValue]?.contains(key) ?? false }
    func attach(key: Bytes, to lease: LeaseID) { keys[lease.rawValue]?.insert(key) }
    func detach(key: Bytes, from lease: LeaseID) { keys[lease.rawValue]?.remove(key) }
}

/// A key-value store in memory.
final class Bench {
    let disk = SimulatedDisk(seed: 1)
    let store: Store
    let settings: MVCCSettings
    private(set) var mvcc: MVCCStore
    let leases = FakeLeases()

    init(settings: MVCCSettings = MVCCSettings()) throws {
        disk.placeDirectory("/data")
        store = try Store.open(disk: disk, path: "/data/db")
        self.settings = settings
        mvcc = try MVCCStore(store: store, settings: settings)
    }

    /// Creates a new key-value store with the same records, like a restart.
    func restart() throws {
        mvcc = try MVCCStore(store: store, settings: settings)
    }

    /// Commits the memory table to the backend.
    func commit() throws {
        store.freeze()
        guard var committer = store.beginCommit(syncedIndex: LogIndex(.max)) else { return }
        store.finishCommit(try committer.run())
    }

    @discardableResult
    func put(
        _ key: String, _ value: String = "v", lease: Int64 = 0, _ change: (inout PutRequest) -> Void = { _ in }
    ) throws -> PutResponse {
        var request = PutRequest()
        request.key = Bytes(text: key)
        request.value = Bytes(text: value)
        request.lease = lease
        change(&request)
        return try PutResponse(response: try mvcc.put(request, leases: leases))
    }

    @discardableResult
    func delete(_ key: String, to end: String = "", prevKv: Bool = false) throws -> DeleteRangeResponse {
        var request = DeleteRangeRequest()
        request.key = Bytes(text: key)
        request.rangeEnd = Bytes(text: end)
        request.prevKv = prevKv
        return try DeleteRangeResponse(response: try mvcc.deleteRange(request, leases: leases))
    }

    @discardableResult
    func range(
        _ key: String = "\0", to end: String = "\0", at revision: Int64 = 0,
        _ change: (inout RangeRequest) -> Void = { _ in }
    ) throws -> RangeResponse {
        var request = RangeRequest()
        request.key = Bytes(text: key)
        request.rangeEnd = Bytes(text: end)
        request.revision = revision
        change(&request)
        return try range(request)
    }

    func range(_ request: RangeRequest, budget: RangeBudget = .slice) throws -> RangeResponse {
        var cursor = try mvcc.openRange(request)
        while !(try mvcc.step(&cursor, budget: budget)) {}
        if cursor.revision < cursor.headerRevision {
            // A large store cannot always count the keys of a past revision in advance. The result must be the same.
            let uncounted = mvcc.pin(
                RangeCursor(request, revision: cursor.revision, headerRevision: cursor.headerRevision, totalCount: nil))
            defer { mvcc.release(uncounted) }
            while !(try uncounted.step(budget: budget)) {}
            let (found, expected) = (uncounted.cursor.response, cursor.response)
            #expect(found == expected)
        }
        return try RangeResponse(response: cursor.response)
    }

    func txn(_ request: TxnRequest) throws -> TxnResponse {
        try TxnResponse(response: try mvcc.txn(request, leases: leases))
    }

    /// Executes a read-only transaction in slices.
    func readOnlyTxn(_ request: TxnRequest, budget: RangeBudget = .slice) throws -> TxnResponse {
        let cursor = try mvcc.openTxn(request, budget: budget)
        if let response = cursor.response { return try TxnResponse(response: response) }
        let pinned = mvcc.pin(cursor)
        defer { mvcc.release(pinned) }
        while try !pinned.step(budget: budget) {}
        let response = pinned.cursor.response
        return try TxnResponse(response: #require(response))
    }

    /// Compacts the store, and waits until the compaction is finished.
    func compact(_ revision: Int64, budget: Int = 1000) throws {
        _ = try mvcc.compact(to: revision)
        try finishCompactions(budget: budget)
    }

    func finishCompactions(budget: Int = 1000) throws {
        while mvcc.hasPendingCompaction { try mvcc.compactionStep(budget: budget) }
    }

    func hashKV(_ revision: Int64 = 0) throws -> KeyspaceHash {
        let job = try mvcc.beginHashKV(revision: revision)
        defer { mvcc.release(job) }
        return try job.run()
    }

    /// Returns the keys of the `key` bucket.
    func bucketKeys() throws -> [(revision: Revision, isTombstone: Bool)] {
        var keys: [(revision: Revision, isTombstone: Bool)] = []
        try store.scan(.key, from: [], to: nil) { key, _ in
            if let parsed = Revision.parse(bucketKey: Bytes(copying: key)) { keys.append(parsed) }
            return true
        }
        return keys
    }
}

/// A response with a header.
protocol HeadedResponse: EtcdMessage {
    var header: ResponseHeader? { get set }
}

extension PutResponse: HeadedResponse {}
extension RangeResponse: HeadedResponse {}
extension DeleteRangeResponse: HeadedResponse {}
extension TxnResponse: HeadedResponse {}

extension HeadedResponse {
    /// Decodes an answer, and adds a header like the client API.
    init(response: EncodedResponse) throws {
        try self.init(decoding: response.body)
        var header = ResponseHeader()
        header.revision = response.revision
        self.header = header
    }
}

extension SeededEntropy {
    mutating func below(_ bound: Int) -> Int { Int(next() % UInt64(bound)) }
    mutating func chance(_ percent: Int) -> Bool { below(100) < percent }
    mutating func pick<Element>(_ elements: [Element]) -> Element { elements[below(elements.count)] }
}
