internal import Auth
internal import EtcdMessages
internal import Node
internal import Primitives

/// The requests with which locks and elections are implemented (etcd v3.6 `client/v3/concurrency`).
enum LockRequests {
    /// Time to live of a lease that is granted because the client provided none, in seconds (etcd v3.6 `session.go`).
    static let leaseTTLSeconds: Int64 = 60

    /// Returns the common prefix of all keys of a lock or election.
    static func prefix(_ name: Bytes) -> Bytes { name + [UInt8(ascii: "/")] }

    private static func compare(_ key: Bytes, createRevision: Int64) -> Compare {
        var compare = Compare()
        compare.target = .create
        compare.key = key
        compare.targetUnion = .createRevision(createRevision)
        return compare
    }

    private static func operation(_ request: RequestOp.Request) -> RequestOp {
        var operation = RequestOp()
        operation.request = request
        return operation
    }

    private static func get(_ key: Bytes) -> RangeRequest {
        var request = RangeRequest()
        request.key = key
        return request
    }

    private static func put(_ key: Bytes, _ value: Bytes, _ lease: LeaseID) -> RequestOp {
        var request = PutRequest()
        request.key = key
        request.value = value
        request.lease = lease.rawValue
        return operation(.put(request))
    }

    private static func delete(_ key: Bytes) -> RequestOp {
        var request = DeleteRangeRequest()
        request.key = key
        return operation(.deleteRange(request))
    }

    /// Reads a key without its value, which can be long.
    private static func getKey(_ key: Bytes) -> RequestOp {
        var request = get(key)
        request.keysOnly = true
        return operation(.range(request))
    }

    /// Puts a key if it does not exist; otherwise reads its revisions.
    static func putIfMissing(_ key: Bytes, _ value: Bytes, _ lease: LeaseID) -> TxnRequest {
        var txn = TxnRequest()
        txn.compare = [compare(key, createRevision: 0)]
        txn.success = [put(key, value, lease)]
        txn.failure = [getKey(key)]
        return txn
    }

    /// Counts the keys with a prefix.
    static func count(_ prefix: Bytes) -> RequestOp {
        var request = get(prefix)
        request.rangeEnd = prefix.prefixRangeEnd
        request.countOnly = true
        return operation(.range(request))
    }

    /// Compares the value of a key.
    static func compareValue(_ key: Bytes, _ value: Bytes) -> TxnRequest {
        var compare = Compare()
        compare.target = .value
        compare.key = key
        compare.targetUnion = .value(value)
        var txn = TxnRequest()
        txn.compare = [compare]
        return txn
    }

    /// Puts a new value if the key still has the given create revision.
    static func update(_ key: Bytes, createRevision: Int64, _ value: Bytes, _ lease: LeaseID) -> TxnRequest {
        var txn = TxnRequest()
        txn.compare = [compare(key, createRevision: createRevision)]
        txn.success = [put(key, value, lease)]
        return txn
    }

    /// Deletes a key if it still has the given create revision.
    static func delete(_ key: Bytes, createRevision: Int64) -> TxnRequest {
        var txn = TxnRequest()
        txn.compare = [compare(key, createRevision: createRevision)]
        txn.success = [delete(key)]
        return txn
    }

    /// Deletes a key if another key with the prefix was created before `createRevision`.
    static func deleteUnlessOldest(_ key: Bytes, createRevision: Int64, in prefix: Bytes) -> TxnRequest {
        var noneIsOlder = compare(prefix, createRevision: createRevision - 1)
        noneIsOlder.rangeEnd = prefix.prefixRangeEnd
        noneIsOlder.result = .greater
        var txn = TxnRequest()
        txn.compare = [noneIsOlder]
        txn.failure = [delete(key)]
        return txn
    }

    /// Reads the newest key created before `createRevision`, and the client's own key, at the same revision.
    static func readQueue(_ prefix: Bytes, before createRevision: Int64, own key: Bytes) -> TxnRequest {
        var before = candidates(prefix, .descend)
        before.maxCreateRevision = createRevision - 1
        before.keysOnly = true
        var txn = TxnRequest()
        txn.success = [operation(.range(before)), getKey(key)]
        return txn
    }

    /// Reads the leader's key: the one with the lowest create revision.
    static func leader(_ prefix: Bytes) -> RangeRequest { candidates(prefix, .ascend) }

    private static func candidates(_ prefix: Bytes, _ order: SortOrder) -> RangeRequest {
        var request = get(prefix)
        request.rangeEnd = prefix.prefixRangeEnd
        request.limit = 1
        request.sortTarget = .create
        request.sortOrder = order
        return request
    }

    /// Watches a key for changes after `revision`.
    static func watch(_ key: Bytes, after revision: Int64, without filters: [WatchFilterType] = [])
        -> WatchCreateRequest
    {
        var request = WatchCreateRequest()
        request.key = key
        request.startRevision = revision + 1
        request.filters = filters
        return request
    }

    /// Watches all keys with a prefix for puts after `revision`.
    static func watchPuts(_ prefix: Bytes, after revision: Int64) -> WatchCreateRequest {
        var request = watch(prefix, after: revision, without: [.noDelete])
        request.rangeEnd = prefix.prefixRangeEnd
        return request
    }
}

/// A client's call of the Lock or Election service in progress.
struct LockCall {
    let caller: RequestToken
    /// The last valid identity of the client, whose permissions the call's requests need.
    var sender: Sender
    var progress: Progress

    enum Progress {
        /// Unlock: deleting the key.
        case unlocking
        /// Leader: reading the oldest candidate.
        case findingLeader
        /// Resign: deleting the key.
        case resigning
        /// Proclaim: putting the leader's new value.
        case proclaiming(Proclamation)
        /// Lock or Campaign: acquiring the lock or leadership.
        case acquiring(Acquisition)
        /// Observe: following an election.
        case observing(Observation)
    }
}

/// A Proclaim call in progress.
struct Proclamation {
    var request: ProclaimRequest
    /// True while a lease is granted for the key. Afterwards, the value is put.
    var isGranting: Bool
}

/// The acquisition of a lock or of leadership.
///
/// ```
/// grantingLease -> puttingKey -> (comparingValue -> updatingValue) -> readingQueue <-> watchingPredecessor
///                                                                          |
///                                                                       response
/// ```
struct Acquisition {
    enum Purpose: Equatable {
        case lock
        /// A candidate for leadership. `value` is visible to the election's observers.
        case campaign(name: Bytes, value: Bytes)
    }

    enum Step {
        case grantingLease
        /// Putting the client's key, or reading it if it already exists.
        case puttingKey
        /// Comparing a candidate's value with that of its existing key.
        case comparingValue
        /// Putting the new value, because the key already existed with another one.
        case updatingValue
        /// Reading the client's key and the key before it in the queue.
        case readingQueue
        /// Watching the key before the client's key until it is deleted.
        case watchingPredecessor
    }

    let purpose: Purpose
    /// The name followed by a slash: the common prefix of the keys of all waiting clients.
    let prefix: Bytes
    var lease: LeaseID
    var step = Step.grantingLease
    /// The create revision of the client's key. The client with the lowest one has the lock or leadership.
    var createRevision: Int64 = 0
    /// The revision at which the key was put or read. It is used in the response header if the client did not have to
    /// wait.
    var entryRevision: Int64 = 0
    /// True if another client was first.
    var hasWaited = false

    /// The value of the client's key.
    var value: Bytes { if case .campaign(_, let value) = purpose { value } else { [] } }

    /// The client's key. The lease ID in hexadecimal, with its sign, makes it unique.
    var key: Bytes { prefix + Bytes(text: String(lease.rawValue, radix: 16)) }
}

/// A client that observes the leader of an election and its values.
struct Observation {
    enum Step {
        /// Reading the oldest candidate. After a wait, its memory is reserved, or else all waiting observers would
        /// read it whenever there is room for one.
        case readingLeader(reservedByteCount: Int)
        /// Waiting for memory, because the leader's value did not fit in the budget for responses.
        case waitingForMemory(byteCount: Int)
        /// Waiting for the first candidate, because there is none.
        case waitingForCandidate
        /// Watching the leader's key.
        case watchingLeader
    }

    let prefix: Bytes
    var step = Step.readingLeader(reservedByteCount: 0)
    /// True if the watch may have messages.
    var isWatchReady = false
    /// Encoded responses that the stream has not sent yet.
    var pending: [EncodedResponse] = []

    var reservedByteCount: Int { if case .readingLeader(let byteCount) = step { byteCount } else { 0 } }
    /// The charge to the budget for responses in bytes.
    var heldByteCount: Int { pending.reduce(reservedByteCount) { $0 + $1.body.count } }
}
