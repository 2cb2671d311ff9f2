internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Primitives

/// Executes read-only transactions. One that needs more than a slice continues in jobs, so that it does not block the loop.
///
/// Only one continues at a time, because the memory of its ranges has no limit. The others wait without a view or a partial
/// response, and start again in the state of their turn.
final class ReadOnlyTxns {
    private struct Waiting {
        /// Position in the order of arrival.
        let number: UInt64
        let request: TxnRequest
        let sender: Sender
    }

    /// The use of the reader threads.
    private enum Reader: Equatable {
        case idle
        case reading(RequestToken)
        /// The job belongs to a transaction whose client has gone.
        case abandoned
    }

    private let state: NodeState
    private var reader = Reader.idle
    /// Invariant: empty while the reader is idle.
    private var waiting: [RequestToken: Waiting] = [:]
    private var nextNumber: UInt64 = 0

    init(_ state: NodeState) {
        self.state = state
    }

    /// Executes a transaction in the current state or a later one, and responds to it.
    func execute(_ request: TxnRequest, from sender: Sender, _ token: RequestToken) {
        guard let cursor = open(request, from: sender, token, budget: state.settings.rangeSlice) else { return }
        if reader == .idle { return run(cursor, token) }
        reached(.nodeLongTxnWaited)
        waiting[token] = Waiting(number: nextNumber, request: request, sender: sender)
        nextNumber += 1
    }

    /// Drops the transaction of a client that has gone, before its next job. Other tokens are ignored.
    func cancel(_ token: RequestToken) {
        if reader == .reading(token) { reader = .abandoned } else { waiting[token] = nil }
    }

    /// Responds to a transaction that has ended, or continues it.
    func read(_ job: TxnJob, _ error: MVCCError?) {
        if reader != .abandoned {
            assertAlways(reader == .reading(job.token), "one transaction is read at a time")
            if let error {
                state.reject(job.token, error.etcdError)
            } else if let response = job.txn.cursor.response {
                state.respond(job.token, .success(response))
            } else {
                return state.emit(.read(.txn(job)))
            }
        }
        state.mvcc.release(job.txn)
        reader = .idle
        startWaiting()
    }

    private func startWaiting() {
        while reader == .idle, let (token, next) = waiting.min(by: { $0.value.number < $1.value.number }) {
            waiting[token] = nil
            // With full slices, many transactions that have become short would block the loop together.
            let budget = RangeBudget(byteCount: 1, keyCount: 1)
            if let cursor = open(next.request, from: next.sender, token, budget: budget) { run(cursor, token) }
        }
    }

    /// Executes the first slice. Returns nil if the transaction has ended with it.
    private func open(
        _ request: TxnRequest, from sender: Sender, _ token: RequestToken, budget: RangeBudget
    ) -> TxnCursor? {
        do throws(MVCCError) {
            try state.checkRead(.txn(request), sender)
            let cursor = try state.mvcc.openTxn(request, budget: budget)
            guard let response = cursor.response else { return cursor }
            state.respond(token, .success(response))
        } catch {
            state.reject(token, error.etcdError)
        }
        return nil
    }

    private func run(_ cursor: consuming TxnCursor, _ token: RequestToken) {
        reader = .reading(token)
        state.emit(.read(.txn(TxnJob(token: token, txn: state.mvcc.pin(cursor), slice: state.settings.rangeSlice))))
    }
}
