package import EtcdMessages
package import MVCC
package import Primitives

/// All watches of a member.
///
/// `publish` adds each applied change to one log, and records its sequence number for the watchers that want it.
/// Streams **pull** messages: when a stream can send, `nextMessage` creates its next message from the events of its
/// watchers. A slow stream therefore needs no memory besides the log, which is bounded. If the log drops events that a
/// watcher has not sent yet, the watcher reads them from history (`WatchHub+CatchUp`). No event is skipped.
///
/// ```
///  publish ──> log ──event numbers──> watcher ──queued in──> stream ──nextMessage──> transport
///                                        ^ held events
///  history ──scans, in slices────────────┘
/// ```
///
/// The semantics are those of etcd (v3.6 `server/storage/mvcc/watchable_store.go`,
/// `server/etcdserver/api/v3rpc/watch.go`). Only the event loop uses this object.
package final class WatchHub {
    var mvcc: MVCCStore
    let settings: WatchSettings

    var streams: [WatchStreamID: WatchStream] = [:]
    /// The streams in a deterministic order.
    var streamList: [WatchStream] = []
    /// Streams that have a message, but were not announced to the shell yet.
    private var announced: [WatchStreamID] = []

    var log = WatchLog()
    /// The last message with a single event.
    var sharedBody: SharedBody?
    /// Watchers that read from the log.
    var live = WatcherIndex()
    /// Number of live watchers with unsent events in the log.
    var waitingCount = 0

    /// Watchers that are catching up with history, by key.
    var late = WatcherIndex()
    /// The same watchers as a list.
    var lateList = WatcherList(.catchUp)
    /// Index in `lateList` of the watcher at which the next history scan starts.
    var nextLateIndex = 0
    /// True if a history scan may find events. False while the streams of all late watchers are full.
    var canScan = false
    var scanCount: UInt64 = 0
    /// The revision after the last slice, if few records of that slice had a watcher.
    var sparseRevision: Int64?
    /// The watchers of the current `HistoryJob`; empty if there is none.
    var jobWatchers: [Watcher] = []
    /// The compacted revision for which late watchers were last checked.
    var checkedCompaction: Int64 = -1
    var deferredCount = 0
    var heldByteCount = 0
    var heldEventCount = 0

    /// The earliest time of the next progress notification, in nanoseconds of the monotonic clock.
    var nextNotice = UInt64.max
    var watcherCount = 0
    var sentEventCount: UInt64 = 0
    /// The work of all calls of `nextMessage`: the encoded bytes, and `eventCost` for each step of an event.
    package internal(set) var messageCost = 0
    /// Reusable buffer for the watchers that match an event. It avoids an allocation for each event.
    var matches: [Watcher] = []

    package init(mvcc: MVCCStore, settings: WatchSettings = WatchSettings()) {
        self.mvcc = mvcc
        self.settings = settings
    }

    /// Current metrics.
    package var counters: WatchCounters {
        WatchCounters(
            streamCount: streamList.count, watcherCount: watcherCount, slowWatcherCount: lateList.count + deferredCount,
            pendingEventCount: log.count + heldEventCount, sentEventCount: sentEventCount)
    }

    /// Whether the unsent events from history respect `WatchSettings.sharedHeldByteCount`.
    package var isWithinLimits: Bool {
        heldByteCount <= settings.sharedHeldByteCount + streamList.count * settings.reservedHeldByteCount
    }

    // MARK: Streams

    /// Opens a stream.
    ///
    /// - Parameter now: Nanoseconds of the monotonic clock.
    package func open(_ id: WatchStreamID, now: UInt64) {
        assertAlways(streams[id] == nil, "a stream is opened only once")
        let stream = WatchStream(id: id, nextNotice: .max)
        stream.position = streamList.count
        streams[id] = stream
        streamList.append(stream)
        scheduleNotice(stream, now: now)
    }

    /// Closes a stream and all its watches. Ignores an unknown stream.
    package func close(_ id: WatchStreamID) {
        guard let stream = streams.removeValue(forKey: id) else { return }
        for watcher in stream.watchers.watchers { retire(watcher) }
        stream.removeAll()
        if let last = streamList.popLast(), last !== stream {
            streamList[stream.position] = last
            last.position = stream.position
        }
    }

    /// Returns whether the next request of a stream should be read; see `WatchSettings.maxQueuedResponseCount`.
    package func acceptsRequests(_ id: WatchStreamID) -> Bool {
        (streams[id]?.responseCount ?? 0) < settings.maxQueuedResponseCount
    }

    package var hasAnnounced: Bool { !announced.isEmpty }

    /// Removes and returns the streams that have a message and were not announced yet.
    package func takeAnnounced() -> [WatchStreamID] {
        guard !announced.isEmpty else { return [] }
        defer { announced.removeAll(keepingCapacity: true) }
        return announced.filter { streams[$0] != nil }
    }

    func enqueue(_ item: WatchStream.Item, on stream: WatchStream) {
        stream.append(item)
        announce(stream)
    }

    func announce(_ stream: WatchStream) {
        guard !stream.isAnnounced else { return }
        stream.isAnnounced = true
        announced.append(stream.id)
    }

    // MARK: Watches

    /// Creates a watch. The response is queued in the stream, also if the request is rejected.
    ///
    /// - Parameter denial: The permission error for the requested range; nil if the client may read it.
    package func create(_ request: WatchCreateRequest, on id: WatchStreamID, denial: EtcdError?) {
        guard let stream = streams[id] else { return }
        let details = WatchRequestDetails(request)
        if let reason = rejectionReason(of: details, denial) {
            enqueue(.rejected(reason: Bytes(text: reason), revision: mvcc.currentRevision), on: stream)
            return
        }
        if request.watchID != 0, stream.watcher(request.watchID) != nil {
            let reason = Bytes(text: "mvcc: duplicate watch ID provided on the WatchStream")
            enqueue(.rejected(reason: reason, revision: mvcc.currentRevision), on: stream)
            return
        }
        let current = mvcc.currentRevision
        let watcher = Watcher(
            details, id: request.watchID == 0 ? stream.takeNextID() : request.watchID, stream: stream,
            nextRevision: details.startRevision == 0 ? current + 1 : details.startRevision)
        if Canary.futureWatchSendsEarly.isChosen { watcher.nextRevision = min(watcher.nextRevision, current + 1) }
        stream.insert(watcher)
        watcherCount += 1
        enqueue(.created(id: watcher.id, revision: current), on: stream)
        enter(watcher)
    }

    /// Returns the reason to reject a request; nil if it is valid. The order of the checks is that of etcd.
    private func rejectionReason(of details: WatchRequestDetails, _ denial: EtcdError?) -> String? {
        guard details.startRevision >= 0 else { return EtcdError.compacted.message }
        if let denial {
            // etcd sends the text of a gRPC status as formatted by Go.
            let code = "\(denial.code)"
            return "rpc error: code = \(code.prefix(1).uppercased())\(code.dropFirst()) desc = \(denial.message)"
        }
        return details.isEmpty ? "mvcc: watcher range is empty" : nil
    }

    /// Cancels a watch and queues the response. An unknown watch is ignored without a response.
    package func cancel(_ watchID: Int64, on id: WatchStreamID) {
        guard let stream = streams[id], let watcher = stream.watcher(watchID) else { return }
        // Queued progress notifications would claim that the client has received the events that are dropped here.
        let dropsProgress = watcher.hasEvents && stream.progressRevision != nil
        if dropsProgress { stream.generation += 1 }
        retire(watcher)
        stream.remove(watcher)
        enqueue(.canceled(id: watchID, revision: mvcc.currentRevision), on: stream)
        if dropsProgress { requestProgress(on: id) }
    }

    /// Removes a watcher from everything except its stream's list.
    private func retire(_ watcher: Watcher) {
        watcherCount -= 1
        leave(watcher)
        if watcher.state == .compacted { watcher.stream.lateCount -= 1 }
        dropHeld(watcher)
        watcher.state = .closed
    }

    /// Adds a watcher to the live or late watchers, depending on its next revision.
    func enter(_ watcher: Watcher) {
        guard watcher.nextRevision > mvcc.currentRevision else { return beginCatchUp(watcher) }
        watcher.state = .live
        live.insert(watcher)
    }

    /// Removes a watcher from the live, late or deferred watchers.
    func leave(_ watcher: Watcher) {
        switch watcher.state {
        case .live:
            live.remove(watcher)
            forgetLogEvents(watcher)
        case .catchingUp:
            late.remove(watcher)
            lateList.remove(watcher)
            watcher.stream.lateCount -= 1
            canScan = true
        case .deferred:
            deferredCount -= 1
            watcher.stream.lateCount -= 1
        case .compacted, .closed, .proxy: break
        }
    }

    /// Discards a watcher's events in the log. After the last watcher with such events, the log is cleared.
    func forgetLogEvents(_ watcher: Watcher) {
        guard watcher.hasLogEvents else { return }
        watcher.forgetLogEvents()
        endTaking()
    }

    func dropHeld(_ watcher: Watcher) {
        release(watcher.held[...], of: watcher)
        watcher.held = []
    }

    func release(_ events: ArraySlice<WatchEvent>, of watcher: Watcher) {
        guard !events.isEmpty else { return }
        let byteCount = events.reduce(0) { $0 + $1.heldByteCount }
        watcher.stream.heldByteCount -= byteCount
        watcher.stream.heldEventCount -= events.count
        heldByteCount -= byteCount
        heldEventCount -= events.count
        canScan = true
    }

    // MARK: Changes

    /// Publishes the changes of a log entry, in order. Must be called after each entry, before the next one is applied.
    package func publish(_ changes: [RecordChange]) throws(MVCCError) {
        guard live.count > 0 else { return }
        var exceedsLog = false
        defer { for group in live.endRevision() { passLogEvents(to: group) } }
        for change in changes {
            let event = try KeyEvent(change)
            live.match(event.key, revision: event.revision.main, limits: settings.grouping, into: &matches)
            if !matches.isEmpty { try publish(event, readsPrevious: !exceedsLog) }
            exceedsLog = exceedsLog || log.byteCount > settings.maxLogByteCount
            // The watchers then read the revision from history.
            if exceedsLog { log.removeAll() }
        }
        matches.removeAll(keepingCapacity: true)
        if exceedsLog { return reached(.watchRevisionExceededLog) }
        log.trim(byteCount: settings.logByteCount, eventCount: settings.logEventCount)
    }

    /// Adds an event to the log, and records its number for each watcher in `matches` that wants it.
    private func publish(_ event: KeyEvent, readsPrevious: Bool) throws(MVCCError) {
        var isWanted = false
        var wantsPrevious = false
        for watcher in matches where watcher.wants(isDeletion: event.isDeletion, revision: event.revision.main) {
            isWanted = true
            wantsPrevious = wantsPrevious || watcher.wantsPrevious
        }
        guard isWanted else { return }
        let previous = wantsPrevious && readsPrevious ? try mvcc.previousRecord(of: event) : nil
        let sequence = log.append(WatchEvent(event: event, previous: previous))
        for watcher in matches where watcher.wants(isDeletion: event.isDeletion, revision: event.revision.main) {
            if !watcher.hasLogEvents { waitingCount += 1 }
            watcher.recordEvent(sequence, revision: event.revision.main, limit: settings.notedEventCount)
            enqueueEvents(of: watcher)
        }
    }

    /// Passes the events that a proxy has noted to its watchers.
    private func passLogEvents(to group: WatcherIndex.Group) {
        let revision = group.proxy.lastLogRevision
        for watcher in group.members where watcher.nextRevision <= revision {
            let hadEvents = watcher.hasLogEvents
            for sequence in group.proxy.logSequences where sequence < log.firstSequence || watcher.wants(log[sequence])
            {
                watcher.recordEvent(sequence, revision: revision, limit: settings.notedEventCount)
            }
            if let unlisted = group.proxy.unlistedSequences {
                watcher.recordEvents(among: unlisted, revision: revision)
            }
            guard watcher.hasLogEvents else { continue }
            if !hadEvents { waitingCount += 1 }
            enqueueEvents(of: watcher)
        }
        forgetLogEvents(group.proxy)
    }

    func enqueueEvents(of watcher: Watcher) {
        guard !watcher.isQueued, watcher.state != .proxy else { return }
        watcher.isQueued = true
        enqueue(.events(watcher, through: nil), on: watcher.stream)
    }
}
