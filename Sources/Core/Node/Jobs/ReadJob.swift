package import EtcdMessages
package import MVCC
package import Primitives
internal import Store
package import Watch

/// A read from an immutable view of the store that takes too long for the loop thread.
package enum ReadJob: Sendable {
    case range(RangeJob)
    /// A part of a chunk of a streamed range.
    case rangeChunk(RangeJob)
    case txn(TxnJob)
    case history(HistoryJob)
    case compaction(CompactionScan)
    case prefixes(RequestToken, KeyStatistics, PrefixesRequest)
    case leaseList(RequestToken, LeaseList, revision: Int64)
    case hash(HashJob)
    case snapshot(SnapshotRead)

    /// True if the job takes only milliseconds, and may run in any order with other jobs.
    package var isShort: Bool {
        switch self {
        case .range, .rangeChunk, .txn, .history, .compaction, .leaseList, .snapshot: true
        case .prefixes, .hash: false
        }
    }

    /// Reads, on any thread.
    ///
    /// - Parameter stopwatch: Returns nanoseconds since an arbitrary start.
    package func run(stopwatch: () -> UInt64 = { 0 }) -> JobResult {
        switch self {
        case .range(let job): return .rangeRead(job, job.run())
        case .rangeChunk(let job): return .rangeChunkRead(job, job.run())
        case .txn(let job): return .txnRead(job, job.run())
        case .history(let job): return .historyRead(job, Result(catching: job.run))
        case .compaction(let scan): return .compactionRead(scan, Result(catching: scan.run))
        case .prefixes(let token, let statistics, let request):
            return .prefixesRead(
                token, EncodedResponse(revision: statistics.revision, body: statistics.prefixes(request).encoded()))
        case .leaseList(let token, let list, let revision):
            return .leaseListSorted(token, list.response(revision: revision))
        case .hash(let job):
            let start = stopwatch()
            let result = job.run()
            return .hashed(job, result, nanoseconds: stopwatch() &- start)
        case .snapshot(let read): return .snapshotRead(read.token, read.run())
        }
    }
}

/// The next slices of a long range.
package struct RangeJob: Sendable {
    let token: RequestToken
    let range: PinnedRange
    let slice: RangeBudget
    let sliceCount: Int
    /// Start time of the range, by the stopwatch of `NodeMeasurements`.
    var start: UInt64 = 0
    /// Number of records in the response at which a stream's chunk ends; nil for a unary range.
    var maxRecordCount: Int?

    /// Approximate maximum of the bytes that the job adds to the response.
    var maxByteCount: Int { sliceCount * slice.byteCount }

    /// Reads the slices. Returns nil unless the range has failed.
    fileprivate func run() -> MVCCError? {
        do throws(MVCCError) {
            var budget = slice
            for _ in 0..<sliceCount {
                // A stream reserves nothing, because thousands can wait with a part of their chunks.
                if let maxRecordCount {
                    budget.recordCount = maxRecordCount - Int(range.cursor.recordCount)
                } else {
                    range.cursor.reserveRemainingBytes(for: slice)
                }
                guard budget.recordCount > 0, try !range.step(budget: budget) else { break }
            }
            return nil
        } catch {
            return error
        }
    }
}

/// The next slices of a long read-only transaction.
package struct TxnJob: Sendable {
    enum Stage: CaseIterable {
        /// The transaction may end with this job, which is its first.
        case new
        case large
    }

    let token: RequestToken
    let txn: PinnedTxn
    let slice: RangeBudget
    let sliceCount: Int
    let stage: Stage

    /// Large transactions wait for each other's responses, but not for the many short ones.
    var pace: ResponseBudget.Pace? { stage == .large ? .transactions : nil }

    /// Reads the slices. Returns nil unless the transaction has failed.
    fileprivate func run() -> MVCCError? {
        do throws(MVCCError) {
            for _ in 0..<sliceCount where try txn.step(budget: slice) { break }
            return nil
        } catch {
            return error
        }
    }
}

/// The computation of a hash of the whole store.
package struct HashJob: Sendable {
    /// The hash to compute.
    package enum Kind: Sendable {
        /// The hash of the keys at a revision.
        case keys(HashKVJob)
        /// The hash of the backend.
        case backend(BackendHashJob)
    }

    let token: RequestToken
    package let kind: Kind

    func run() -> Result<EncodedResponse, EtcdError> {
        do throws(MVCCError) {
            switch kind {
            case .keys(let job):
                return .success(try job.run().response)
            case .backend(let job):
                var response = HashResponse()
                response.hash = try job.run()
                return .success(EncodedResponse(revision: job.headerRevision, body: response.encoded()))
            }
        } catch {
            return .failure(error.etcdError)
        }
    }
}

/// A chunk of a client's snapshot. The last one contains the digest of the whole file.
package struct SnapshotChunk: Sendable {
    package var bytes: Bytes
    /// SHA-256 of the file; nil if there are further chunks.
    package var digest: Bytes?

    package init(bytes: Bytes = [], digest: Bytes? = nil) {
        self.bytes = bytes
        self.digest = digest
    }
}

/// Reads a client's snapshot in chunks.
///
/// `@unchecked Sendable`: it moves to the reader's thread for each chunk and back to the loop with the result, so only
/// one thread uses it at a time.
package final class SnapshotRead: @unchecked Sendable {
    let token: RequestToken
    let snapshot: StoreSnapshot
    private let chunkByteCount: Int
    private var offset = 0
    private var digest: SHA256.Running? = SHA256.Running()

    init(token: RequestToken, snapshot: StoreSnapshot, chunkByteCount: Int) {
        self.token = token
        self.snapshot = snapshot
        self.chunkByteCount = chunkByteCount
    }

    /// Reads the next chunk.
    fileprivate func run() -> Result<SnapshotChunk, EtcdError> {
        do throws(StoreError) {
            let bytes = try snapshot.read(offset: offset, count: chunkByteCount)
            offset += bytes.count
            digest?.update(bytes)
            guard offset == snapshot.byteCount || bytes.isEmpty else { return .success(SnapshotChunk(bytes: bytes)) }
            return .success(SnapshotChunk(bytes: bytes, digest: digest.take()?.finish()))
        } catch {
            return .failure(EtcdError(.unknown, "the snapshot cannot be read: \(error)"))
        }
    }
}
