internal import DequeModule
internal import EtcdMessages
internal import MVCC
internal import Primitives

/// A client's watch stream and its queue of messages to send.
///
/// Responses, progress notifications and watchers with events share one queue (ordering rule 9 in
/// `docs/architecture.md`). A watcher is in the queue at most once, regardless of the number of its events. Its events
/// are put into a message when it reaches the front, except those that are newer than a progress notification in the
/// queue.
final class WatchStream {
    /// An element of the queue.
    enum Item {
        case created(id: Int64, revision: Int64)
        case rejected(reason: Bytes, revision: Int64)
        case canceled(id: Int64, revision: Int64)
        /// The watch is canceled, because it needs revisions that were removed by a compaction.
        case compacted(id: Int64, compactRevision: Int64)
        /// All watches of the stream have received all events up to a revision. Dropped if `generation` is outdated.
        case progress(revision: Int64, generation: Int)
        /// One watch has received all events up to a revision. Dropped if `generation` is outdated.
        case notice(Watcher, revision: Int64, generation: Int)
        /// A watcher has events. With a revision in `through`, it stays at the front until it has sent its events up to
        /// that revision.
        case events(Watcher, through: Int64?)
    }

    let id: WatchStreamID
    var watchers = WatcherList(.stream)
    private var watchersByID: [Int64: Watcher] = [:]
    private var nextID: Int64 = 0
    /// Index in the hub's list of streams.
    var position = 0

    private var queue: Deque<Item> = []
    /// True if the first item is a watcher that stays at the front for further messages.
    private var keepsFirstItem = false
    /// The revisions of the `progress` items in the queue, in order.
    private var progressRevisions: Deque<Int64> = []
    /// Watchers that return to the front of the queue after the first `progress` item.
    private var postponed: [Watcher] = []
    /// Number of queued responses to requests.
    private(set) var responseCount = 0
    /// The remaining fragments of a message that was split.
    var fragments: Deque<EncodedResponse> = []
    /// True if the shell was notified that the stream has a message, and `nextMessage` has not returned nil since.
    var isAnnounced = false

    /// Number of watchers that are catching up or were canceled by a compaction.
    var lateCount = 0
    /// The watchers that may not have reached their start revision.
    private var unstarted = WatcherList(.unstarted)
    /// Generation of the progress notifications. It is incremented when a watcher falls behind; notifications of an
    /// earlier generation are then dropped.
    var generation = 0
    /// Unsent events from history.
    var heldEventCount = 0
    var heldByteCount = 0
    /// Number of watchers that allow fragments.
    var fragmentingCount = 0

    /// Time of the next progress notification, in nanoseconds of the monotonic clock.
    var nextNotice: UInt64
    /// Number of progress notifications scheduled so far.
    var noticeCount: UInt64 = 0

    init(id: WatchStreamID, nextNotice: UInt64) {
        self.id = id
        self.nextNotice = nextNotice
    }

    // MARK: Watchers

    func watcher(_ id: Int64) -> Watcher? { watchersByID[id] }

    /// Returns an ID for a watcher whose client did not choose one.
    func takeNextID() -> Int64 {
        while watchersByID[nextID] != nil { nextID &+= 1 }
        defer { nextID &+= 1 }
        return nextID
    }

    func insert(_ watcher: Watcher) {
        watchers.append(watcher)
        watchersByID[watcher.id] = watcher
        if !watcher.hasStarted { unstarted.append(watcher) }
        if watcher.wantsFragments { fragmentingCount += 1 }
    }

    func remove(_ watcher: Watcher) {
        watchers.remove(watcher)
        watchersByID[watcher.id] = nil
        if !watcher.hasStarted { unstarted.remove(watcher) }
        if watcher.wantsFragments { fragmentingCount -= 1 }
    }

    /// Removes all watchers. This breaks the reference cycle between the stream and its watchers.
    func removeAll() {
        watchers = WatcherList(.stream)
        unstarted = WatcherList(.unstarted)
        watchersByID = [:]
        queue = []
        progressRevisions = []
        postponed = []
        keepsFirstItem = false
    }

    /// Returns whether all watchers have reached their start revision. Takes constant time, amortized over the
    /// watchers.
    func advanceStarts(to revision: Int64) -> Bool {
        while let watcher = unstarted.watchers.last {
            guard watcher.startRevision <= revision else { return false }
            unstarted.remove(watcher)
            watcher.hasStarted = true
        }
        return true
    }

    // MARK: Queue

    var firstItem: Item? { queue.first }

    /// The revision of the next progress notification for all watchers; nil if there is none. No later event may
    /// precede it, because a client that resumes after the notification would receive the event again.
    var progressRevision: Int64? { progressRevisions.first }

    func append(_ item: Item) {
        if item.isResponse { responseCount += 1 }
        if case .progress(let revision, _) = item { progressRevisions.append(revision) }
        extendFirstItem()
        queue.append(item)
    }

    /// If the first item is a watcher that stays at the front, includes its newest events. They then precede an item
    /// that is added to the queue.
    private func extendFirstItem() {
        guard keepsFirstItem, case .events(let watcher, let lastRevision?) = queue.first else { return }
        queue[0] = .events(watcher, through: max(lastRevision, watcher.lastEventRevision))
    }

    /// Returns a watcher to the front of the queue after `takeFirst`, until it has sent its events up to a revision.
    func putBack(_ watcher: Watcher, through revision: Int64) {
        queue.prepend(.events(watcher, through: revision))
        keepsFirstItem = true
    }

    /// Queues a watcher after `takeFirst`, directly behind the next progress notification.
    func postpone(_ watcher: Watcher) {
        assertAlways(progressRevision != nil, "a progress notification is queued")
        postponed.append(watcher)
    }

    func takeFirst() -> Item? {
        guard let item = queue.popFirst() else { return nil }
        keepsFirstItem = false
        if item.isResponse { responseCount -= 1 }
        if case .progress = item {
            progressRevisions.removeFirst()
            queue.prepend(contentsOf: exchange(&postponed, with: []).map { .events($0, through: nil) })
        }
        return item
    }
}

extension WatchStream.Item {
    /// True if the item is the response to a client's request.
    var isResponse: Bool {
        switch self {
        case .created, .rejected, .canceled, .progress: true
        case .compacted, .notice, .events: false
        }
    }
}

/// The shell's identifier of a stream.
package struct WatchStreamID: RawRepresentable, Hashable, Sendable {
    package var rawValue: UInt64

    package init(rawValue: UInt64) { self.rawValue = rawValue }
}
