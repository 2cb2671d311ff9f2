package import Auth
package import EtcdMessages
internal import MVCC
internal import Primitives

/// Range reads whose responses are streamed in chunks (etcd v3.7 `server/etcdserver/v3_server.go`, `RangeStream`). All
/// chunks are read at the revision of the first. The shell takes chunks as it takes watch messages. A stream waits
/// for its next slice or job without a view, and clients take turns.
///
/// ```
///              chunk complete         long chunk taken
///    reading ─────────────────> ready ────────────────> reading
///       ^                         │ short chunk taken
///       └───────── sending <──────┘
///    next chunk requested
/// ```
/// The budget does not count short chunks, so a stream has at most one of them. Behind a long chunk, it reads ahead.
package final class RangeStreams: Component {
    private enum Phase {
        /// The stream waits for a slice or a job, or has a job.
        case reading
        /// The next chunk is complete.
        case ready
        /// The transport may still hold a short chunk.
        case sending
    }

    /// A stream whose read revision is known.
    private final class Stream {
        var cursor: RangeCursor
        /// The client name, for fair queueing.
        let client: String
        /// Maximum number of records in the next chunk.
        private var chunkRecordCount = RangeStreams.firstChunkRecordCount
        /// Number of records in the chunks already sent.
        private var sentRecordCount: Int64 = 0
        var phase = Phase.reading
        /// The request with its sort target, if it has one other than the key. Used only if the first chunk holds all
        /// records: etcd 3.7.1 sorts every chunk on its own, and loses keys if there are several.
        private var sortedRequest: RangeRequest?

        init(_ cursor: consuming RangeCursor, client: String, sorted: RangeRequest?) {
            self.cursor = cursor
            self.client = client
            sortedRequest = sorted
        }

        /// Returns the request that reads the same records in sorted order, if the client asked for one; nil on later
        /// calls.
        func takeSortedRequest() -> RangeRequest? {
            var request = sortedRequest.take()
            request?.revision = cursor.revision
            return request
        }

        /// Memory in bytes of the next chunk so far, and of the key behind it, which can be longer.
        var memoryByteCount: Int { cursor.memoryByteCount + cursor.positionByteCount }

        /// Number of records up to the end of the next chunk.
        var maxRecordCount: Int { Int(sentRecordCount) + chunkRecordCount }
        /// Number of records that the next chunk can still take.
        var remainingRecordCount: Int { maxRecordCount - Int(cursor.recordCount) }

        /// Returns whether the next chunk has enough records or bytes. The first one may be sorted as a whole.
        func isChunkFull(maxByteCount: Int) -> Bool {
            remainingRecordCount <= 0 || (sentRecordCount > 0 && cursor.bodyByteCount > maxByteCount)
        }

        /// Removes and returns the complete chunk, and starts the next one. Its maximum number of records doubles after
        /// a short chunk and halves after a long one.
        func takeChunk(maxRequestByteCount: Int) -> Bytes {
            let body = cursor.takeBody()
            if body.count < maxRequestByteCount / 2 {
                chunkRecordCount = min(chunkRecordCount * 2, RangeStreams.maxChunkRecordCount)
            } else if body.count / 2 > maxRequestByteCount {
                chunkRecordCount = max(1, chunkRecordCount / 2)
            }
            sentRecordCount = cursor.recordCount
            sortedRequest = nil
            return body
        }
    }

    private let state: NodeState
    private let reads: Reads
    /// Streams whose read revision is not known yet.
    private var waiting: Set<RequestToken> = []
    private var streams: [RequestToken: Stream] = [:]
    /// Streams with an incomplete chunk that wait for their next slice, and those for which a slice was not enough.
    private var active = FairQueue<RequestToken>()
    private var waitingForJob = FairQueue<RequestToken>()
    private var jobCount = 0

    /// Maximum number of slices per step, so that many streams do not block the loop.
    private static let maxSliceCount = 16
    /// Maximum number of jobs. Each pins a view, and delays the other jobs of its thread.
    private static let maxJobCount = 4

    /// Number of records in the first chunk (etcd v3.7 `server/etcdserver/v3_server.go`, `RangeStream`).
    private static let firstChunkRecordCount = 10

    /// Maximum number of records in a chunk, however short the records are.
    private static let maxChunkRecordCount = 1 << 20

    init(_ state: NodeState, reads: Reads) {
        self.state = state
        self.reads = reads
    }

    /// Number of open streams.
    package var openCount: Int { waiting.count + streams.count }

    /// Returns the memory in bytes of a stream's next chunk that the budget does not count.
    package func unchargedByteCount(of token: RequestToken) -> Int {
        max(0, (streams[token]?.cursor.memoryByteCount ?? 0) - state.responses.heldByteCount(of: token))
    }

    /// Starts a range that `RequestChecks.checkStream` accepts. `streamReady` or an error follows.
    package func open(_ request: RangeRequest, from sender: Sender = .anonymous, _ token: RequestToken) {
        waiting.insert(token)
        if request.serializable {
            start(request, from: sender, token)
        } else {
            reads.afterCommittedEntries(for: token, deadline: state.requestDeadline) { [unowned self] result in
                switch result {
                case .success: start(request, from: sender, token)
                case .failure(let failure): state.reject(token, failure.etcdError)
                }
            }
        }
    }

    /// Closes a stream whose client has gone. Unknown streams are ignored.
    package func close(_ token: RequestToken) {
        waiting.remove(token)
        active.remove(token)
        waitingForJob.remove(token)
        state.responses.free(token)
        if streams.removeValue(forKey: token) != nil { state.responses.hold(byteCount: 0, on: token) }
    }

    /// Returns the next chunk for a stream whose transport has sent the previous one: encoded fields of a
    /// `RangeResponse`. Returns nil if no chunk is complete; `streamReady` or an error then follows. The stream ends
    /// with its last chunk, which is the only one with a header.
    package func nextChunk(_ token: RequestToken) -> (chunk: EncodedResponse, isLast: Bool)? {
        guard let stream = streams[token] else { return nil }
        if stream.phase == .sending { activate(stream, token) }
        guard stream.phase == .ready else { return nil }
        let isLast = stream.cursor.isDone
        let body = stream.takeChunk(maxRequestByteCount: state.settings.maxRequestByteCount)
        // The caller charges a long chunk when it sends it.
        let isLong = state.responses.isLarge(byteCount: body.count, token)
        state.responses.hold(byteCount: stream.memoryByteCount + (isLong ? 0 : body.count), on: token)
        if isLast {
            close(token)
        } else if isLong || Canary.shortChunksReadAhead.isChosen {
            activate(stream, token)
        } else {
            stream.phase = .sending
        }
        var chunk = EncodedResponse(revision: stream.cursor.headerRevision, body: body)
        chunk.hasHeader = isLast
        return (chunk, isLast)
    }

    private func start(_ request: RangeRequest, from sender: Sender, _ token: RequestToken) {
        // The client may have gone while the request waited.
        guard waiting.remove(token) != nil else { return }
        do throws(EtcdError) {
            try state.check(.rangeStream(request), sender)
        } catch {
            return state.reject(token, error)
        }
        do throws(MVCCError) {
            var unsorted = request
            unsorted.sortTarget = .key
            let cursor = try state.mvcc.openRange(unsorted)
            let stream = Stream(
                cursor, client: state.clientName(token), sorted: request.sortTarget == .key ? nil : request)
            streams[token] = stream
            activate(stream, token)
        } catch {
            fail(token, error)
        }
    }

    private func activate(_ stream: Stream, _ token: RequestToken) {
        stream.phase = .reading
        active.add(token, token, client: stream.client)
    }

    /// Length in bytes above which a chunk ends early, because long records have followed many short ones.
    private var maxChunkByteCount: Int { state.settings.responses.maxByteCount / 16 }

    private var canStartJob: Bool { !waitingForJob.isEmpty && jobCount < Self.maxJobCount }

    var nextDeadline: UInt64 { canStartJob || !active.isEmpty ? 0 : .max }

    /// Advances incomplete chunks by one slice each, and continues them in jobs if that is not enough.
    func step() {
        for _ in 0..<min(active.count, Self.maxSliceCount) {
            if let token = active.next() { proceed(token, with: advance) }
        }
        while canStartJob, let token = waitingForJob.next() { proceed(token, with: startJob) }
    }

    private func proceed(_ token: RequestToken, with action: (Stream, RequestToken) throws(MVCCError) -> Void) {
        guard let stream = streams[token] else { unreachable("only open streams are queued") }
        do {
            try action(stream, token)
        } catch {
            fail(token, error)
        }
    }

    private func advance(_ stream: Stream, _ token: RequestToken) throws(MVCCError) {
        var budget = state.settings.rangeSlice
        budget.recordCount = stream.remainingRecordCount
        var isDone = stream.cursor.isDone
        if !isDone, budget.recordCount > 0 { isDone = try state.mvcc.step(&stream.cursor, budget: budget) }
        if isDone, let sorted = stream.takeSortedRequest() {
            stream.cursor = try state.mvcc.openRange(sorted)
            activate(stream, token)
            return
        }
        let isComplete = isDone || stream.isChunkFull(maxByteCount: maxChunkByteCount)
        if isComplete, !state.responses.isLarge(byteCount: stream.memoryByteCount, token) {
            return announceChunk(stream, token)
        }
        try reserve(stream, token)
        if isComplete { return announceChunk(stream, token) }
        waitingForJob.add(token, token, client: stream.client)
    }

    /// Reserves the memory of a stream, in place of what it holds.
    private func reserve(_ stream: Stream, _ token: RequestToken) throws(MVCCError) {
        state.responses.hold(byteCount: 0, on: token)
        let size = ResponseBudget.Size(byteCount: stream.cursor.bodyByteCount, memoryByteCount: stream.memoryByteCount)
        do throws(EtcdError) {
            try state.responses.reserve(size, for: token, pace: nil)
        } catch {
            throw .etcd(error)
        }
    }

    private func startJob(_ stream: Stream, _ token: RequestToken) throws(MVCCError) {
        guard stream.cursor.revision >= state.mvcc.compactedRevision else { throw .etcd(.compacted) }
        let job = RangeJob(
            token: token, range: state.mvcc.pin(stream.cursor.take()), slice: state.settings.rangeSlice,
            sliceCount: state.settings.jobSliceCount, maxRecordCount: stream.maxRecordCount)
        jobCount += 1
        state.emit(.read(.rangeChunk(job)))
    }

    private func announceChunk(_ stream: Stream, _ token: RequestToken) {
        stream.phase = .ready
        state.responses.free(token)
        state.responses.hold(byteCount: stream.memoryByteCount, on: token)
        state.emit(.streamReady(token))
    }

    /// Continues a stream after a job. The view is released, because the client may take any time to read the chunk.
    func read(_ job: RangeJob, _ error: MVCCError?) {
        jobCount -= 1
        state.mvcc.release(job.range)
        guard let stream = streams[job.token] else { return }
        if let error { return fail(job.token, error) }
        stream.cursor = job.range.cursor.take()
        activate(stream, job.token)
        // The next slice can wait behind thousands of other streams.
        let isLarge = state.responses.isLarge(byteCount: stream.memoryByteCount, job.token)
        if isLarge, !Canary.chunksOfJobsUncharged.isChosen { proceed(job.token, with: reserve) }
    }

    private func fail(_ token: RequestToken, _ error: MVCCError) {
        close(token)
        state.reject(token, error.etcdError)
    }
}
