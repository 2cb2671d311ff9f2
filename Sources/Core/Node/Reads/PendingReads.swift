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

    /// A read that is ready or has failed.
    struct Completed {
        var read: Read
        var result: Result<Void, Failure>
    }

    private struct Waiting {
        var key: Key
        var deadline: UInt64
        var readsStore: Bool
        var needsEntries: Bool
    }

    /// Reads in the order of their arrival. Their deadlines are not sorted, because a read keeps its deadline when it
    /// is added again.
    private struct Group {
        private(set) var reads: [Waiting] = []
        /// The earliest deadline.
        private(set) var deadline = UInt64.max

        var isEmpty: Bool { reads.isEmpty }

        mutating func append(_ read: Waiting) {
            reads.append(read)
            deadline = min(deadline, read.deadline)
        }

        mutating func takeExpired(now: UInt64) -> [Waiting] { deadline <= now ? take { $0.deadline <= now } : [] }

        mutating func take(where isTaken: (Waiting) -> Bool) -> [Waiting] {
            let taken = reads.filter(isTaken)
            if taken.isEmpty { return [] }
            reads.removeAll(where: isTaken)
            deadline = reads.reduce(.max) { min($0, $1.deadline) }
            return taken
        }
    }

    /// Reads that are ready or have failed, in order. They have no deadline.
    private typealias Backlog = Deque<(key: Key, result: Result<Void, Failure>)>

    /// All reads. The queues below keep the key of a cancelled read until its index or deadline is reached.
    private var readsByKey: [Key: Read] = [:]
    private var otherCount: UInt64 = 0
    /// Reads that arrived after the last request for a read index.
    private var arrived = Group()
    /// Reads that wait for the requested read index.
    private var requested = Group()
    /// Contexts of the requests for this read index, including retries. Any of them may receive the response. Empty if
    /// there is no request.
    private var contexts: [UInt64] = []
    /// Time of the next retry, in nanoseconds of the monotonic clock.
    private(set) var nextRetry: UInt64 = 0
    /// Reads whose read index is known but not applied yet. Each group waits only for its own index. If they all waited
    /// for the newest one, a member that is always slightly behind would never serve them.
    private var indexed: [(index: LogIndex, group: Group)] = []
    /// Reads of the store whose index is applied.
    private var storeBacklog = Backlog()
    /// Other reads, such as the renewal of a lease, and all failures. They never wait behind reads of the store.
    private var otherBacklog = Backlog()

    /// Time after which a request without a response is repeated, in nanoseconds (etcd v3.6
    /// `server/etcdserver/read/read.go`, `readIndexRetryTime`).
    static let retryNanoseconds: UInt64 = 500_000_000
    /// Maximum number of reads of the store that start together. Each can take a millisecond, and thousands can share a
    /// read index.
    static let maxStoreCount = 128
    /// Maximum number of other reads and of failures per round. Each takes about 10 microseconds, and 100,000 can wait
    /// for a quorum.
    static let maxOtherCount = 1024

    var isEmpty: Bool { readsByKey.isEmpty }
    var isReadIndexRequested: Bool { !contexts.isEmpty }

    /// Whether reads have arrived and no request is pending.
    var needsReadIndex: Bool { contexts.isEmpty && !arrived.isEmpty }

    /// Time of the next retry or timeout; 0 if there is a backlog.
    var nextDeadline: UInt64 {
        if hasBacklog { return 0 }
        let deadline = indexed.reduce(min(arrived.deadline, requested.deadline)) { min($0, $1.group.deadline) }
        return isReadIndexRequested ? min(deadline, nextRetry) : deadline
    }

    /// - Parameters:
    ///   - token: The request whose cancellation removes the read; nil if there is none.
    ///   - deadline: Time at which the read fails, in nanoseconds of the monotonic clock.
    ///   - needsEntries: False if the read is ready as soon as its read index is known.
    mutating func add(_ read: Read, for token: RequestToken?, deadline: UInt64, needsEntries: Bool = true) {
        if token == nil { otherCount += 1 }
        let key = token.map(Key.request) ?? .other(otherCount)
        readsByKey[key] = read
        arrived.append(Waiting(key: key, deadline: deadline, readsStore: read.readsStore, needsEntries: needsEntries))
    }

    /// Removes the read of a request, if it has one.
    mutating func cancel(_ token: RequestToken) { readsByKey[.request(token)] = nil }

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
        for read in requested.take(where: { !$0.needsEntries }) { otherBacklog.append((read.key, .success(()))) }
        indexed.append((index, exchange(&requested, with: Group())))
        contexts.removeAll(keepingCapacity: true)
    }

    /// Cancels the pending request for a read index after a change of the leader. Its reads fail.
    mutating func failRequested() {
        contexts.removeAll(keepingCapacity: true)
        fail(exchange(&requested, with: Group()).reads, .leaderChanged)
    }

    /// Marks the expired reads as failed. Returns true if at least one of them was not cancelled.
    mutating func failExpired(now: UInt64) -> Bool {
        if arrived.isEmpty, requested.isEmpty, indexed.isEmpty, contexts.isEmpty { return false }
        var expired = arrived.takeExpired(now: now) + requested.takeExpired(now: now)
        for position in indexed.indices { expired += indexed[position].group.takeExpired(now: now) }
        indexed.removeAll { $0.group.isEmpty }
        if requested.isEmpty { contexts.removeAll(keepingCapacity: true) }
        fail(expired, .timeout)
        return expired.contains { readsByKey[$0.key] != nil }
    }

    private mutating func fail(_ reads: [Waiting], _ failure: Failure) {
        for read in reads { otherBacklog.append((read.key, .failure(failure))) }
    }

    /// Whether completed reads wait for a later round.
    var hasBacklog: Bool { !storeBacklog.isEmpty || !otherBacklog.isEmpty }

    /// Removes and returns one round of the reads that have failed, or whose read index is applied.
    mutating func takeCompleted(appliedIndex: LogIndex) -> [Completed] {
        while let position = indexed.firstIndex(where: { $0.index <= appliedIndex }) {
            for read in indexed.remove(at: position).group.reads {
                let entry: Backlog.Element = (read.key, .success(()))
                if read.readsStore { storeBacklog.append(entry) } else { otherBacklog.append(entry) }
            }
        }
        guard hasBacklog else { return [] }
        return Self.take(Self.maxStoreCount, from: &storeBacklog, &readsByKey)
            + Self.take(Self.maxOtherCount, from: &otherBacklog, &readsByKey)
    }

    /// Removes and returns up to `maxCount` reads that have not been cancelled.
    private static func take(_ maxCount: Int, from backlog: inout Backlog, _ reads: inout [Key: Read]) -> [Completed] {
        var completed: [Completed] = []
        while completed.count < maxCount, let (key, result) = backlog.popFirst() {
            if let read = reads.removeValue(forKey: key) { completed.append(Completed(read: read, result: result)) }
        }
        return completed
    }
}
