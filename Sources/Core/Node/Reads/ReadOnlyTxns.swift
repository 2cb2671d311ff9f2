internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Primitives

/// Executes read-only transactions. A transaction continues in jobs after its first slice, so that it does not block
/// the loop.
///
/// ```
/// first slice ──> waiting ──> first job ──> waiting ──> further jobs
/// ```
/// Most transactions end with their first job, and do not wait for large transactions. Only one transaction is beyond
/// its first job, and only while earlier responses leave room in `ResponseBudget`. A transaction waits without a view
/// or a partial response, and then starts again. Clients take turns.
final class ReadOnlyTxns: Component {
    /// Transactions whose jobs run one after another.
    private struct Lane {
        var hasJob = false
        var waiting = FairQueue<RequestToken>()

        var isFree: Bool { !hasJob && waiting.isEmpty }
        var canStart: Bool { !hasJob && !waiting.isEmpty }
    }

    private let state: NodeState
    /// The transactions in both lanes whose requesters wait for the response.
    private var pending: [RequestToken: (request: TxnRequest, sender: Sender)] = [:]
    private var new = Lane()
    private var large = Lane()

    init(_ state: NodeState) {
        self.state = state
    }

    private subscript(stage: TxnJob.Stage) -> Lane {
        get { stage == .new ? new : large }
        _modify { if stage == .new { yield &new } else { yield &large } }
    }

    /// Executes a transaction in the current state or a later one, and responds to it.
    func execute(_ request: TxnRequest, from sender: Sender, _ token: RequestToken) {
        guard let cursor = open(request, from: sender, token) else { return }
        pending[token] = (request, sender)
        if new.isFree { run(job(cursor, token, .new)) } else { wait(token, in: .new) }
    }

    private func wait(_ token: RequestToken, in stage: TxnJob.Stage) {
        let client = state.clientName(token)
        self[stage].waiting.add(token, token, client: client)
    }

    /// Drops the transaction of a client that has gone, before its next job. Other tokens are ignored.
    func cancel(_ token: RequestToken) {
        guard pending.removeValue(forKey: token) != nil else { return }
        for stage in TxnJob.Stage.allCases { self[stage].waiting.remove(token) }
    }

    /// Responds to a transaction that has ended, or continues it.
    func read(_ job: TxnJob, _ error: MVCCError?) {
        assertAlways(self[job.stage].hasJob, "a job belongs to its lane")
        self[job.stage].hasJob = false
        state.responses.free(job.token)
        guard pending[job.token] != nil else { return state.mvcc.release(job.txn) }
        if let error {
            respond(job.token, .failure(error.etcdError))
        } else if job.txn.cursor.isDone {
            return respond(job)
        } else if job.stage == .large || large.isFree && hasBudget {
            return run(
                TxnJob(token: job.token, txn: job.txn, slice: job.slice, sliceCount: job.sliceCount, stage: .large))
        } else {
            reached(.nodeLongTxnWaited)
            wait(job.token, in: .large)
        }
        state.mvcc.release(job.txn)
    }

    private var hasBudget: Bool { state.responses.hasRoom(.transactions) }
    private var canStartLarge: Bool { large.canStart && hasBudget }

    var nextDeadline: UInt64 { new.canStart || canStartLarge ? 0 : .max }

    /// Starts at most one transaction of each lane. The first slices of all waiting transactions would block the loop.
    func step() {
        if new.canStart { startNext(.new) }
        if canStartLarge { startNext(.large) }
    }

    private func startNext(_ stage: TxnJob.Stage) {
        guard let token = self[stage].waiting.next(), let (request, sender) = pending[token] else {
            unreachable("a waiting transaction is pending")
        }
        if let cursor = open(request, from: sender, token) { run(job(cursor, token, stage)) }
    }

    /// Executes the first slice. Returns nil if the transaction has ended with it.
    private func open(_ request: TxnRequest, from sender: Sender, _ token: RequestToken) -> TxnCursor? {
        do throws(MVCCError) {
            try state.checkRead(.txn(request), sender)
            let cursor = try state.mvcc.openTxn(request, budget: state.settings.rangeSlice)
            guard let response = cursor.response else { return cursor }
            respond(token, .success(response))
        } catch {
            respond(token, .failure(error.etcdError))
        }
        return nil
    }

    private func job(_ cursor: consuming TxnCursor, _ token: RequestToken, _ stage: TxnJob.Stage) -> TxnJob {
        let txn = state.mvcc.pin(cursor)
        txn.lender.minByteCount = state.responses.lendingByteCount(for: token)
        return TxnJob(
            token: token, txn: txn, slice: state.settings.rangeSlice, sliceCount: state.settings.jobSliceCount,
            stage: stage)
    }

    private func run(_ job: TxnJob) {
        assertAlways(!self[job.stage].hasJob, "a lane has one job at a time")
        let size = ResponseBudget.Size(
            byteCount: job.txn.cursor.bodyByteCount, memoryByteCount: job.txn.cursor.memoryByteCount)
        do throws(EtcdError) {
            try state.responses.reserve(size, for: job.token, pace: job.pace)
        } catch {
            respond(job.token, .failure(error))
            return state.mvcc.release(job.txn)
        }
        self[job.stage].hasJob = true
        state.emit(.read(.txn(job)))
    }

    private func respond(_ job: TxnJob) {
        pending[job.token] = nil
        state.mvcc.count(job.txn.cursor)
        state.responses.respond(
            job.token, job.txn.cursor.body, outline: job.txn.cursor.outline, view: job.txn.records, pace: job.pace)
    }

    private func respond(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        pending[token] = nil
        state.respond(token, result)
    }
}
