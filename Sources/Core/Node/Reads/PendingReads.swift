internal import Auth
internal import DequeModule
internal import EtcdMessages
internal import Primitives

/// Linearizable reads that wait for their read index, or until the entries up to that index are applied. All reads that
/// wait at the same time share one read index.
struct PendingReads {
    /// The operation that follows the wait.
    enum Read {
        /// The most frequent read. It needs no closure.
        case range(RangeRequest, Sender, RequestToken)
        case txn(TxnRequest, Sender, RequestToken)
        case other((Result<Void, Failure>) -> Void)

        var readsStore: Bool { if case .other = self { false } else { true } }
    }

    /// The reason why a read cannot take place.
    enum Failure: Error {
        case timeout
        /// The read index was requested from a leader that has been replaced.
        case leaderChanged

        var etcdError: EtcdError {
            switch self {
            case .timeout: .timeout
            case .leaderChanged: .leaderChanged
            }
        }
    }

    private enum Key: Hashable {
        /// A request, which waits for one read at a time.
        case request(RequestToken)
        /// A read that cannot be cancelled, by its number.
        case other(UInt64)
    }

    private struct Waiting {
        var key: Key
        var deadline: UInt64
    }

    /// All reads. The queues below keep the key of a cancelled read until its index or deadline is reached.
    private var readsByKey: [Key: Read] = [:]
    private var otherCount: UInt64 = 0
    /// Reads that arrived after the last request for a read index.
    private var arrived: [Waiting] = []
    /// Reads that wait for the requested read index.
    private var requested: [Waiting] = []
    /// Contexts of the requests for this read index, including retries. Any of them may receive the response. Empty if
    /// there is no request.
    private var contexts: [UInt64] = []
    /// Time of the next retry, in nanoseconds of the monotonic clock.
    private(set) var nextRetry: UInt64 = 0
    /// Reads whose read index is known but not applied yet. Each group waits only for its own index. If they all waited
    /// for the newest one, a member that is always slightly behind would never serve them.
    private var indexed: [(index: LogIndex, reads: [Waiting])] = []
    /// Reads of the store whose index is applied, in order. They no longer time out.
    private var backlog: Deque<Key> = []

    /// Time after which a request without a response is repeated, in nanoseconds (etcd v3.6
    /// `server/etcdserver/read/read.go`, `readIndexRetryTime`).
    static let retryNanoseconds: UInt64 = 500_000_000
    /// Maximum number of reads of the store that start together. Each can take a millisecond, and thousands can share a
    /// read index.
    static let maxReadyCount = 128

    var isEmpty: Bool { readsByKey.isEmpty }
    var isReadIndexRequested: Bool { !contexts.isEmpty }

    /// Whether reads have arrived and no request is pending.
    var needsReadIndex: Bool { contexts.isEmpty && !arrived.isEmpty }

    /// Time of the next retry or timeout; 0 if there is a backlog.
    var nextDeadline: UInt64 {
        if hasBacklog { return 0 }
        if arrived.isEmpty, requested.isEmpty, indexed.isEmpty { return .max }
        var deadline = min(arrived.first?.deadline ?? .max, requested.first?.deadline ?? .max)
        for group in indexed { deadline = min(deadline, group.reads.first?.deadline ?? .max) }
        return isReadIndexRequested ? min(deadline, nextRetry) : deadline
    }

    /// - Parameters:
    ///   - token: The request whose cancellation removes the read; nil if there is none.
    ///   - deadline: Time at which the read fails, in nanoseconds of the monotonic clock.
    mutating func add(_ read: Read, for token: RequestToken?, deadline: UInt64) {
        if token == nil { otherCount += 1 }
        let key = token.map(Key.request) ?? .other(otherCount)
        readsByKey[key] = read
        var index = arrived.count
        // Only a read that has already waited elsewhere can have an earlier deadline than the previous ones.
        while index > 0, arrived[index - 1].deadline > deadline { index -= 1 }
        arrived.insert(Waiting(key: key, deadline: deadline), at: index)
    }

    /// Removes the read of a request, if it has one.
    mutating func cancel(_ token: RequestToken) { readsByKey[.request(token)] = nil }

    /// Removes and returns the reads that have not been cancelled.
    private mutating func take(_ waiting: [Waiting]) -> [Read] {
        waiting.compactMap { readsByKey.removeValue(forKey: $0.key) }
    }

    /// Records a request for a read index: a new one for all arrived reads, or a retry.
    mutating func requested(_ context: UInt64, now: UInt64) {
        if contexts.isEmpty { swap(&requested, &arrived) }
        contexts.append(context)
        nextRetry = now + Self.retryNanoseconds
    }

    /// Schedules another retry after Raft has rejected one.
    mutating func postponeRetry(now: UInt64) {
        nextRetry = now + Self.retryNanoseconds
    }

    /// Records the read index for the reads that requested it. They must see all entries up to `index`.
    mutating func received(_ context: UInt64, index: LogIndex) {
        guard contexts.contains(context) else { return }
        indexed.append((index, requested))
        requested = []
        contexts.removeAll(keepingCapacity: true)
    }

    /// Cancels the pending request for a read index after a change of the leader. Removes and returns its reads.
    mutating func takeRequested() -> [Read] {
        contexts.removeAll(keepingCapacity: true)
        return take(exchange(&requested, with: []))
    }

    /// Whether reads of the store are ready, but wait for a later round.
    var hasBacklog: Bool { !backlog.isEmpty }

    /// Removes and returns the reads whose read index is applied. At most `maxReadyCount` of them read the store, so
    /// that others, such as the renewal of a lease, never wait behind them.
    mutating func takeReady(appliedIndex: LogIndex) -> [Read] {
        var ready: [Read] = []
        while ready.count < Self.maxReadyCount, let key = backlog.popFirst() {
            if let read = readsByKey.removeValue(forKey: key) { ready.append(read) }
        }
        while let group = indexed.firstIndex(where: { $0.index <= appliedIndex }) {
            for waiting in indexed.remove(at: group).reads {
                if ready.count >= Self.maxReadyCount, readsByKey[waiting.key]?.readsStore == true {
                    backlog.append(waiting.key)
                } else if let read = readsByKey.removeValue(forKey: waiting.key) {
                    ready.append(read)
                }
            }
        }
        return ready
    }

    /// Removes and returns the reads that have timed out.
    mutating func takeExpired(now: UInt64) -> [Read] {
        if arrived.isEmpty, requested.isEmpty, indexed.isEmpty, contexts.isEmpty { return [] }
        var expired = Self.takeExpired(&arrived, now) + Self.takeExpired(&requested, now)
        for group in indexed.indices { expired += Self.takeExpired(&indexed[group].reads, now) }
        indexed.removeAll { $0.reads.isEmpty }
        if requested.isEmpty { contexts.removeAll(keepingCapacity: true) }
        return take(expired)
    }

    /// - Parameter reads: Sorted by deadline.
    private static func takeExpired(_ reads: inout [Waiting], _ now: UInt64) -> [Waiting] {
        guard let first = reads.first, first.deadline <= now else { return [] }
        let count = reads.firstIndex { $0.deadline > now } ?? reads.count
        defer { reads.removeFirst(count) }
        return Array(reads[..<count])
    }
}
