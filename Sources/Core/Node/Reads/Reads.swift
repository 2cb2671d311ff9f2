internal import Apply
package import Auth
package import EtcdMessages
internal import MVCC
internal import Primitives
internal import Raft
internal import Store

/// Serves reads. Linearizable reads wait for Raft's read index, which needs no messages if this is the only member
/// (etcd v3.6 `server/etcdserver/read/read.go`).
package final class Reads: Component {
    /// Maximum number of reads of locks and elections per step. Each can sort a whole slice of candidates.
    private static let maxLockReadCount = 32

    private let state: NodeState
    private let leadership: Leadership
    private var pending = PendingReads()
    /// Reads of locks and elections that wait for their turn. One deletion can wake thousands of observers, and their
    /// responses are charged only when the lock manager has received them.
    private var deferred = FairQueue<PendingReads.Read>()
    private let longRanges: LongRanges
    private let txns: ReadOnlyTxns

    init(_ state: NodeState, leadership: Leadership, longRanges: LongRanges, txns: ReadOnlyTxns) {
        self.longRanges = longRanges
        self.state = state
        self.leadership = leadership
        self.txns = txns
    }

    // MARK: Requests

    /// Reads a range for a client. Serializable ranges start at once.
    package func range(_ request: RangeRequest, from sender: Sender = .anonymous, _ token: RequestToken) {
        if request.serializable {
            start(request, from: sender, token)
        } else {
            add(.range(request, sender, token), for: token, deadline: state.requestDeadline)
        }
    }

    /// Executes a read-only transaction. It is serializable if all its ranges are (etcd v3.6 `txn.IsTxnSerializable`).
    package func readOnlyTxn(
        _ request: TxnRequest, isSerializable: Bool, from sender: Sender = .anonymous, _ token: RequestToken
    ) {
        if isSerializable {
            start(.txn(request, sender, token))
        } else {
            add(.txn(request, sender, token), for: token, deadline: state.requestDeadline)
        }
    }

    /// Returns the members of the cluster. A linearizable request first waits until all entries committed at its
    /// arrival are applied.
    package func memberList(isLinearizable: Bool, _ token: RequestToken) {
        if isLinearizable {
            afterCommittedEntries(respondingTo: token) { [unowned self] in respondMembers(token) }
        } else {
            respondMembers(token)
        }
    }

    /// Drops a request that has not started.
    func cancel(_ token: RequestToken) {
        pending.cancel(token)
        deferred.remove(token)
    }

    // MARK: Read index

    /// Calls a closure once this member has applied all entries that are committed now, or has failed to. It has then
    /// also confirmed that it was the leader, if it is.
    ///
    /// - Parameters:
    ///   - token: The request whose cancellation drops the closure; nil if the closure must always be called.
    ///   - deadline: In nanoseconds of the monotonic clock.
    func afterCommittedEntries(
        for token: RequestToken? = nil, deadline: UInt64,
        completion: @escaping (Result<Void, PendingReads.Failure>) -> Void
    ) {
        add(.other(completion), for: token, deadline: deadline)
    }

    /// Calls a closure once this member has applied all entries that are committed now. If this fails, the client
    /// receives an error instead.
    func afterCommittedEntries(respondingTo token: RequestToken, _ read: @escaping () -> Void) {
        afterCommittedEntries(for: token, deadline: state.requestDeadline) { [unowned self] result in
            switch result {
            case .success: read()
            case .failure(let failure): state.reject(token, failure.etcdError)
            }
        }
    }

    /// Like `afterCommittedEntries`, but does not wait until the entries are applied.
    func afterReadIndex(
        for token: RequestToken?, deadline: UInt64, completion: @escaping (Result<Void, PendingReads.Failure>) -> Void
    ) {
        add(.other(completion), for: token, deadline: deadline, needsEntries: false)
    }

    private func add(_ read: PendingReads.Read, for token: RequestToken?, deadline: UInt64, needsEntries: Bool = true) {
        if pending.isEmpty, let index = state.raft.immediateReadIndex, index <= state.raft.log.appliedIndex {
            return start(read)
        }
        pending.add(read, for: token, deadline: deadline, needsEntries: needsEntries)
        // A backlog continues once per step.
        if !pending.hasBacklog { startReads() }
    }

    /// Requests a read index for newly arrived reads, and handles one round of ready or failed reads.
    private func startReads() {
        // Without a leader, the reads keep waiting.
        if pending.needsReadIndex { try? requestReadIndex() }
        for completed in pending.takeCompleted(appliedIndex: state.raft.log.appliedIndex) {
            switch completed.result {
            case .success: start(completed.read)
            case .failure(let failure): fail(completed.read, failure)
            }
        }
    }

    private func start(_ read: PendingReads.Read) {
        switch read {
        case .range(_, _, let token), .txn(_, _, let token):
            guard token.requester == .lock else { return execute(read) }
            deferred.add(read, token, client: state.clientName(token))
        case .other: execute(read)
        }
    }

    private func execute(_ read: PendingReads.Read) {
        switch read {
        case .range(let request, let sender, let token): start(request, from: sender, token)
        case .txn(let request, let sender, let token): txns.execute(request, from: sender, token)
        case .other(let completion): completion(.success(()))
        }
    }

    /// Requests one read index for all waiting reads. The context is a new request ID: it is unique among all members
    /// and across restarts.
    private func requestReadIndex() throws(Raft.ProposalError) {
        let context = Canary.readIndexNumberReused.isChosen ? state.memberID.rawValue : state.requestIDs.next()
        // A sole voter does not wait for the next round of effects, which may have to wait for a sync.
        let index = state.raft.immediateReadIndex
        if index == nil { try state.raft.readIndex(context: context) }
        pending.requested(context, now: state.now)
        if let index { pending.received(context, index: index) }
    }

    /// Handles read indexes from Raft.
    func receive(_ readStates: [ReadState]) {
        for readState in readStates { pending.received(readState.context, index: readState.index) }
    }

    var nextDeadline: UInt64 { deferred.isEmpty ? pending.nextDeadline : 0 }

    /// Marks the expired reads as failed, and requests the read index again if there was no response in time. The
    /// request or the response may have been lost.
    func tick() {
        let isRequested = pending.isReadIndexRequested
        if pending.failExpired(now: state.now) {
            // All of them waited for the same read index, or for a leader.
            if isRequested {
                state.measurements.slowReadIndexCount &+= 1
            } else {
                state.measurements.failedReadIndexCount &+= 1
            }
        }
        guard pending.isReadIndexRequested, state.now >= pending.nextRetry else { return }
        reached(.nodeReadIndexRetried)
        do throws(Raft.ProposalError) {
            try requestReadIndex()
        } catch {
            pending.postponeRetry(now: state.now)
        }
    }

    /// Ends the wait for a read index from the previous leader, which may never respond.
    func leaderChanged() {
        guard pending.isReadIndexRequested else { return }
        reached(.nodeReadsFailedAtLeaderChange)
        state.measurements.failedReadIndexCount &+= 1
        pending.failRequested()
    }

    private func fail(_ read: PendingReads.Read, _ failure: PendingReads.Failure) {
        switch read {
        case .range(_, _, let token), .txn(_, _, let token): state.reject(token, failure.etcdError)
        case .other(let completion): completion(.failure(failure))
        }
    }

    // MARK: Reading

    func step() {
        startReads()
        for _ in 0..<min(deferred.count, Self.maxLockReadCount) {
            if let read = deferred.next() { execute(read) }
            guard state.lockResponseByteCount < state.settings.rangeSlice.byteCount else { return }
        }
    }

    /// Reads the first slice of a range, which completes most ranges. Jobs read the rest.
    private func start(_ request: RangeRequest, from sender: Sender, _ token: RequestToken) {
        let start = state.measurements.stopwatch()
        do throws(MVCCError) {
            try state.checkRead(.range(request), sender)
            if let response = try state.mvcc.lookUp(request) {
                let outline = SlowRequest.Response(
                    revision: response.revision, byteCount: response.body.count, keyCount: response.body.isEmpty ? 0 : 1
                )
                state.measureRange(outline, token, start: start)
                return state.respond(token, .success(response))
            }
            var cursor = try state.mvcc.openRange(request)
            let slice = state.settings.rangeSlice
            var isDone = try state.mvcc.step(&cursor, budget: slice)
            // A job would cost more than it saves if one more slice is sufficient.
            if !isDone, cursor.isHalfDone { isDone = try state.mvcc.step(&cursor, budget: slice) }
            if isDone {
                state.measureRange(cursor, token, start: start)
                state.respond(token, .success(cursor.response))
            } else {
                longRanges.add(cursor, .init(request: request, sender: sender, token: token, start: start))
            }
        } catch {
            state.rejectRange(token, error, start: start)
        }
    }

    /// The header of cluster responses has no revision (etcd v3.6 `server/etcdserver/api/v3rpc/member.go`).
    private func respondMembers(_ token: RequestToken) {
        let body = state.applier.cluster.memberListBody()
        state.respond(token, .success(EncodedResponse(revision: 0, body: body)))
    }
}

/// The beginning and the end of a range. `start` is its start time, by the stopwatch of `NodeMeasurements`.
extension NodeState {
    /// Checks the permissions of a read when it is executed.
    func checkRead(_ operation: @autoclosure () -> RaftOperation, _ sender: Sender) throws(MVCCError) {
        do throws(EtcdError) {
            try check(.operation(operation()), sender)
            // A signed token can be newer than this member's users and roles (etcd v3.6
            // `server/etcdserver/v3_server.go`, `doSerialize`).
            let auth = applier.auth
            if auth.isEnabled, case .user(_, let revision?) = sender, revision != auth.revision {
                throw EtcdError.authOldRevision
            }
        } catch {
            throw .etcd(error)
        }
    }

    /// Counts a completed range, and reports it if it was slow.
    func measureRange(_ cursor: borrowing RangeCursor, _ token: RequestToken, start: UInt64) {
        let response = SlowRequest.Response(
            revision: cursor.headerRevision, byteCount: cursor.bodyByteCount, keyCount: cursor.recordCount)
        measureRange(response, token, start: start)
    }

    func measureRange(_ response: SlowRequest.Response, _ token: RequestToken, start: UInt64) {
        if let time = measurements.rangeEnded(succeeded: true, since: start) {
            reportSlow(token, nanoseconds: time, .success(response))
        }
    }

    func rejectRange(_ token: RequestToken, _ error: MVCCError, start: UInt64) {
        if let time = measurements.rangeEnded(succeeded: false, since: start) {
            reportSlow(token, nanoseconds: time, .failure(error.etcdError))
        }
        reject(token, error.etcdError)
    }

    private func reportSlow(
        _ token: RequestToken, nanoseconds: UInt64, _ response: Result<SlowRequest.Response, EtcdError>
    ) {
        let slow = SlowRequest(request: .range(token), nanoseconds: nanoseconds, response: response)
        emit(.event(.slowRequest(slow)))
    }
}
