internal import EtcdMessages
internal import MVCC
internal import Primitives

/// One watch: its filter and its position in the history.
///
/// It has one of these states:
/// - **live** (etcd: synced): its unsent events are all in the log.
/// - **catchingUp** (etcd: unsynced): it reads events from history.
/// - **deferred**: its next revision was too large to be held. It reads this revision when its stream can send it.
/// - **compacted**: a compaction removed revisions that it needs. Only its ID remains until the client cancels it.
/// - **closed**: it was canceled, or its stream was closed.
/// - **proxy**: it belongs to no client, and notes the events of a `WatcherIndex.Group`.
final class Watcher {
    enum State {
        case live, catchingUp, deferred, compacted, closed, proxy
    }

    let stream: WatchStream
    let id: Int64
    private(set) var lower: Bytes
    /// The exclusive upper bound of the keys; nil if there is none.
    private(set) var upper: Bytes?
    /// True if the watch covers only the key `lower`.
    let isSingleKey: Bool
    let wantsPrevious: Bool
    let wantsFragments: Bool
    let wantsProgress: Bool
    private let skipsPuts: Bool
    private let skipsDeletions: Bool
    /// The requested start revision; 0 if there was none.
    let startRevision: Int64

    var state = State.live
    /// False until the stream has noticed that the store reached the start revision.
    var hasStarted: Bool
    /// The first revision from which on events must still be sent.
    var nextRevision: Int64
    /// True if the watcher is in its stream's queue with events.
    var isQueued = false
    /// True if no event was sent since the stream's last progress interval. Only then does the watch need a
    /// notification.
    var needsNotice = true
    /// True if the queue contains a progress notification for this watch.
    var isNoticeQueued = false

    // State of a live watcher: its unsent events in the log.

    /// Sequence numbers of the first unsent events.
    var logSequences: [Int] = []
    /// Range of sequence numbers with further unsent events, mixed with events of other watchers; nil if `logSequences`
    /// has all.
    var unlistedSequences: ClosedRange<Int>?
    /// The revision of the last unsent event in the log.
    var lastLogRevision: Int64 = 0

    // State of a watcher that is catching up, or has unsent events from history.

    /// Unsent events found in history.
    var held: [WatchEvent] = []
    /// Number of the history scan that this watcher left because its stream was full.
    var blockedScan: UInt64 = 0
    /// The sub revisions of the events in a deferred revision, so that no second search is necessary. The last run can
    /// include other events.
    private(set) var deferredRuns: [ClosedRange<Int64>] = []
    /// True if the current `HistoryJob` searches for the keys of this watcher.
    var isInJob = false

    /// Indexes in the lists that contain the watcher.
    var indexPosition = 0
    var catchUpPosition = 0
    var streamPosition = 0
    var unstartedPosition = 0

    init(_ request: WatchRequestDetails, id: Int64, stream: WatchStream, nextRevision: Int64) {
        self.stream = stream
        self.id = id
        lower = request.lower
        upper = request.upper
        isSingleKey = request.isSingleKey
        wantsPrevious = request.wantsPrevious
        wantsFragments = request.wantsFragments
        wantsProgress = request.wantsProgress
        skipsPuts = request.skipsPuts
        skipsDeletions = request.skipsDeletions
        startRevision = request.startRevision
        hasStarted = request.startRevision == 0
        self.nextRevision = nextRevision
    }

    /// Creates a proxy, which wants every event of a revision that one of these watchers of ranges may want.
    convenience init(proxyFor members: [Watcher], revision: Int64) {
        var request = WatchCreateRequest()
        request.key = members.map(\.lower).min { $0.precedes($1) } ?? []
        let uppers = members.compactMap(\.upper)
        request.rangeEnd = (uppers.count == members.count ? uppers.max { $0.precedes($1) } : nil) ?? [0]
        request.prevKv = members.contains(where: \.wantsPrevious)
        if members.allSatisfy(\.skipsPuts) { request.filters.append(.noPut) }
        if members.allSatisfy(\.skipsDeletions) { request.filters.append(.noDelete) }
        let stream = WatchStream(id: WatchStreamID(rawValue: 0), nextNotice: .max)
        self.init(WatchRequestDetails(request), id: 0, stream: stream, nextRevision: revision)
        state = .proxy
    }

    /// Uses the memory of another watcher's bounds, which must be equal.
    func shareBounds(with other: Watcher) {
        lower = other.lower
        upper = other.upper
    }

    /// True if there are unsent events that need no search.
    var hasEvents: Bool { !held.isEmpty || hasLogEvents || state == .deferred }
    var hasLogEvents: Bool { !logSequences.isEmpty || unlistedSequences != nil }

    /// The newest revision among the unsent events in memory.
    var lastEventRevision: Int64 { hasLogEvents ? lastLogRevision : (held.last?.revision ?? 0) }

    func wants(isDeletion: Bool, revision: Int64) -> Bool {
        revision >= nextRevision && !(isDeletion ? skipsDeletions : skipsPuts)
    }

    func wants(_ event: WatchEvent) -> Bool {
        covers(event.event.key) && wants(isDeletion: event.event.isDeletion, revision: event.revision)
    }

    /// Returns whether the range and the filters of another watcher are the same.
    func wantsSameEvents(as other: Watcher) -> Bool {
        skipsPuts == other.skipsPuts && skipsDeletions == other.skipsDeletions && lower == other.lower
            && upper == other.upper
    }

    func covers(_ key: Bytes) -> Bool {
        if isSingleKey { return key == lower }
        guard !key.precedes(lower) else { return false }
        guard let upper else { return true }
        return key.precedes(upper)
    }

    func recordEvent(_ sequence: Int, revision: Int64, limit: Int) {
        if !hasLogEvents { nextRevision = revision }
        lastLogRevision = revision
        if let unlistedSequences {
            self.unlistedSequences = unlistedSequences.lowerBound...sequence
        } else if logSequences.count < limit {
            logSequences.append(sequence)
        } else {
            unlistedSequences = (logSequences[logSequences.count - 1] + 1)...sequence
        }
    }

    /// Adds events of the log's last revision to the range that this watcher must search.
    func recordEvents(among sequences: ClosedRange<Int>, revision: Int64) {
        if !hasLogEvents { nextRevision = revision }
        lastLogRevision = revision
        unlistedSequences = (unlistedSequences ?? sequences).lowerBound...sequences.upperBound
    }

    /// Notes the next events of the deferred revision. Once there are `limit` runs, it extends the last one.
    func recordDeferred(_ subs: ClosedRange<Int64>, limit: Int) {
        guard let last = deferredRuns.last, last.upperBound + 1 == subs.lowerBound || deferredRuns.count >= limit else {
            return deferredRuns.append(subs)
        }
        deferredRuns[deferredRuns.count - 1] = last.lowerBound...subs.upperBound
    }

    func recordDeferred(sub: Int64, limit: Int) { recordDeferred(sub...sub, limit: limit) }

    func takeDeferredRuns() -> [ClosedRange<Int64>] { exchange(&deferredRuns, with: []) }

    func forgetLogEvents() {
        logSequences = []
        unlistedSequences = nil
    }
}

/// The parameters of a watch, interpreted by etcd's rules (etcd v3.6 `server/etcdserver/api/v3rpc/watch.go`).
struct WatchRequestDetails {
    let lower: Bytes
    let upper: Bytes?
    let isSingleKey: Bool
    let startRevision: Int64
    let wantsPrevious: Bool
    let wantsFragments: Bool
    let wantsProgress: Bool
    let skipsPuts: Bool
    let skipsDeletions: Bool

    init(_ request: WatchCreateRequest) {
        lower = request.key.isEmpty ? [0] : request.key
        isSingleKey = request.rangeEnd.isEmpty
        if isSingleKey {
            upper = lower + [0]
        } else {
            upper = request.rangeEnd == [0] ? nil : request.rangeEnd
        }
        startRevision = request.startRevision
        wantsPrevious = request.prevKv
        wantsFragments = request.fragment
        wantsProgress = request.progressNotify
        // Unknown filter values are ignored, as in etcd.
        skipsPuts = request.filters.contains(.noPut)
        skipsDeletions = request.filters.contains(.noDelete)
    }

    /// True if the range cannot contain any key.
    var isEmpty: Bool {
        guard let upper else { return false }
        return !lower.precedes(upper)
    }
}
