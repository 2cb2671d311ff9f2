package import MVCC
internal import Primitives

/// Catching up: watchers that need events which the log does not contain read them from history.
///
/// Watchers share the scans of the history. A scan starts at the next revision of one watcher. All other watchers whose
/// next revision is within the scanned range take part, so 10,000 watchers that return after a restart need one scan,
/// not 10,000. The watchers take turns in starting a scan, so that a watcher far behind does not delay the others.
///
/// Events found in history are held for the watcher until its stream sends them. A stream holds a limited amount. A
/// watcher that finds more pauses at that revision, and continues once its stream has sent some events. Clients that do
/// not read their messages therefore cause no scans. A revision is never split. If it does not fit into the memory that
/// all streams share, it is deferred: the watcher reads it once its stream can send it.
///
/// If a slice finds few events, a job continues the search on another thread. Otherwise most of the work is the
/// delivery of the events.
extension WatchHub {
    /// True if `step` has work to do.
    package var hasWork: Bool {
        !lateList.isEmpty && (canScan || checkedCompaction != mvcc.compactedRevision)
    }

    /// Executes one slice of a history scan.
    ///
    /// - Throws: `.store` if a record cannot be read.
    package func step() throws(MVCCError) {
        cancelCompacted()
        guard canScan, let first = nextToScan() else { return }
        try scan(from: first.nextRevision)
    }

    // MARK: Jobs

    /// Returns a job that continues the slice of the `step` directly before; nil if it is not worthwhile or another job
    /// runs.
    package func beginJob() -> HistoryJob? {
        guard let start = sparseRevision.take(), jobWatchers.isEmpty, settings.jobSliceCount > 0 else { return nil }
        jobWatchers = lateList.watchers.filter { $0.nextRevision == start && !isFull($0.stream) }
        if jobWatchers.isEmpty { return nil }
        for watcher in jobWatchers { watcher.isInJob = true }
        return HistoryJob(
            history: mvcc.pinHistory(), start: start, ranges: jobWatchers.map { ($0.lower, $0.upper) },
            settings: settings)
    }

    /// Passes the changes that a job has found to its watchers, as if a slice had read them.
    package func finish(_ job: HistoryJob, _ outcome: HistoryJob.Outcome) {
        mvcc.release(job.history)
        cancelCompacted()
        scanCount += 1
        // The job has skipped the keys of all other watchers.
        for watcher in lateList.watchers where !watcher.isInJob { watcher.blockedScan = scanCount }
        var revision = job.start
        for (head, record) in outcome.changes {
            if exchange(&revision, with: head.revision.main) != head.revision.main { endRevision(start: job.start) }
            unsafe hold(head, record.span.bytes, start: job.start)
        }
        endRevision(start: job.start)
        finishScan(from: job.start, through: outcome.end)
        for watcher in jobWatchers { watcher.isInJob = false }
        jobWatchers = []
        canScan = true
    }

    // MARK: States

    /// Starts catching up from the watcher's next revision.
    ///
    /// - Precondition: The watcher is neither in `live` nor in `late`.
    func beginCatchUp(_ watcher: Watcher) {
        watcher.stream.lateCount += 1
        if watcher.nextRevision < mvcc.compactedRevision {
            reached(.watchCompactedAtCreation)
            markCompacted(watcher)
            return
        }
        watcher.state = .catchingUp
        late.insert(watcher)
        lateList.append(watcher)
        canScan = true
    }

    /// Switches a live watcher to catching up, because the log dropped events that the watcher had not sent yet.
    func fallBehind(_ watcher: Watcher) {
        reached(.watchFellBehind)
        leave(watcher)
        watcher.stream.generation += 1
        beginCatchUp(watcher)
    }

    /// Replaces the held events of a revision with their positions. The scan adds the other positions of this revision.
    private func beginDeferral(at revision: Int64, of watcher: Watcher) {
        let keptCount = watcher.held.lastIndex { $0.revision < revision }.map { $0 + 1 } ?? 0
        for held in watcher.held[keptCount...] {
            watcher.recordDeferred(sub: held.event.revision.sub, limit: settings.deferredRunCount)
        }
        release(watcher.held[keptCount...], of: watcher)
        watcher.held = Array(watcher.held[..<keptCount])
        watcher.nextRevision = revision
    }

    private func becomeDeferred(_ watcher: Watcher) {
        reached(.watchRevisionDeferred)
        leave(watcher)
        watcher.state = .deferred
        watcher.stream.lateCount += 1
        deferredCount += 1
        enqueueEvents(of: watcher)
    }

    /// Holds the events of a deferred revision, which the caller must take at once. Cancels the watcher if the revision
    /// is compacted.
    ///
    /// - Throws: `.store` if a record cannot be read. `responseTooLarge` if the records exceed `maxByteCount`.
    func readDeferredRevision(of watcher: Watcher, maxByteCount: Int) throws(MVCCError) {
        assertAlways(watcher.state == .deferred && watcher.held.isEmpty, "earlier revisions are sent first")
        let (revision, runs) = (watcher.nextRevision, watcher.takeDeferredRuns())
        if revision >= mvcc.compactedRevision {
            var byteCount = 0
            for run in runs where !Canary.deferredRevisionSkipped.isChosen {
                try mvcc.scanHistory(from: revision, sub: run.lowerBound) { head, record in
                    guard head.revision <= Revision(main: revision, sub: run.upperBound) else { return false }
                    messageCost += Self.eventCost + record.byteCount
                    guard watcher.covers(head.key), watcher.wants(isDeletion: head.isDeletion, revision: revision)
                    else {
                        return true
                    }
                    hold(WatchEvent(event: KeyEvent(head, record: Bytes(copying: record))), for: watcher)
                    byteCount += record.byteCount
                    return byteCount <= maxByteCount
                }
                guard byteCount <= maxByteCount else { throw .etcd(.responseTooLarge) }
            }
            watcher.nextRevision += 1
        }
        leave(watcher)
        enter(watcher)
    }

    private func markCompacted(_ watcher: Watcher) {
        watcher.state = .compacted
        // Events found before the compaction are still sent.
        if !watcher.held.isEmpty { enqueueEvents(of: watcher) }
        enqueue(.compacted(id: watcher.id, compactRevision: mvcc.compactedRevision), on: watcher.stream)
    }

    /// Cancels watchers that need revisions removed by a compaction.
    private func cancelCompacted() {
        guard checkedCompaction != mvcc.compactedRevision else { return }
        checkedCompaction = mvcc.compactedRevision
        for watcher in lateList.watchers where watcher.nextRevision < checkedCompaction {
            if Canary.watcherOutlivesCompaction.isChosen { continue }
            reached(.watchCompactedDuringCatchUp)
            leave(watcher)
            watcher.stream.lateCount += 1
            markCompacted(watcher)
        }
    }

    // MARK: History scans

    private func isFull(_ stream: WatchStream) -> Bool {
        if stream.heldByteCount < settings.heldByteCount, stream.heldEventCount < settings.heldEventCount {
            return false
        }
        let mayHoldFragments = stream.fragmentingCount > 0 && heldByteCount < settings.sharedHeldByteCount
        return !mayHoldFragments || stream.heldByteCount >= settings.fragmentByteCount
            || stream.heldEventCount >= settings.messageRevisionCount
    }

    /// Returns the watcher at which the next scan starts; nil if all late watchers wait for their streams or for a job.
    private func nextToScan() -> Watcher? {
        for _ in 0..<lateList.count {
            if nextLateIndex >= lateList.count { nextLateIndex = 0 }
            let watcher = lateList.watchers[nextLateIndex]
            nextLateIndex += 1
            if watcher.isInJob { continue }
            if !isFull(watcher.stream) { return watcher }
            if !watcher.held.isEmpty { enqueueEvents(of: watcher) }
        }
        canScan = false
        return nil
    }

    /// Scans complete revisions from `start` on, until the slice's budget is spent or the current revision is reached.
    private func scan(from start: Int64) throws(MVCCError) {
        scanCount += 1
        var slice = WatchSlice(settings)
        var revision = start - 1
        var stop: Int64?
        do {
            defer { endRevision(start: start) }
            try mvcc.scanHistory(from: start) { head, record in
                if head.revision.main != revision {
                    guard !slice.isSpent else {
                        stop = head.revision.main
                        return false
                    }
                    endRevision(start: start)
                    revision = head.revision.main
                }
                slice.countRecord(byteCount: record.byteCount)
                hold(head, record, start: start)
                // Watchers that cannot hold the event also count, because checking them takes as much time.
                slice.matchCount += matches.count
                return true
            }
        }
        sparseRevision = slice.isSparse ? stop : nil
        finishScan(from: start, through: stop.map { $0 - 1 } ?? mvcc.currentRevision)
    }

    private func takesPart(_ watcher: Watcher, start: Int64) -> Bool {
        watcher.nextRevision >= start && watcher.blockedScan != scanCount
    }

    /// Defers the scanned revision for the watchers whose proxies have found events in it.
    private func endRevision(start: Int64) {
        matches.removeAll(keepingCapacity: true)
        for group in late.endRevision() where !group.proxy.deferredRuns.isEmpty {
            let revision = group.proxy.nextRevision
            for watcher in group.members where takesPart(watcher, start: start) {
                if watcher.deferredRuns.isEmpty, watcher.nextRevision <= revision {
                    beginDeferral(at: revision, of: watcher)
                }
                guard watcher.nextRevision == revision else { continue }
                for run in group.proxy.deferredRuns { watcher.recordDeferred(run, limit: settings.deferredRunCount) }
            }
        }
    }

    /// Sets `matches`, and holds a change for each of them that takes part in this scan and wants the change. If the
    /// watcher's stream is full, the watcher leaves the scan at this revision.
    private func hold(_ head: KeyEvent.Head, _ record: RawSpan, start: Int64) {
        let revision = head.revision.main
        late.match(head.key, revision: revision, limits: settings.grouping, into: &matches)
        if Canary.watcherSkippedAtCompaction.isChosen, revision == checkedCompaction { return }
        var event: WatchEvent?
        for watcher in matches
        where takesPart(watcher, start: start) && watcher.wants(isDeletion: head.isDeletion, revision: revision) {
            guard watcher.deferredRuns.isEmpty else {
                if revision == watcher.nextRevision {
                    watcher.recordDeferred(sub: head.revision.sub, limit: settings.deferredRunCount)
                }
                continue
            }
            let hasEventOfRevision = watcher.held.last?.revision == revision
            guard hasEventOfRevision || !isFull(watcher.stream) else {
                reached(.watchBlockedInScan)
                watcher.blockedScan = scanCount
                watcher.nextRevision = revision
                continue
            }
            let shared = event ?? WatchEvent(event: KeyEvent(head, record: Bytes(copying: record)))
            event = shared
            if watcher.state != .proxy, hasRoom(for: shared, on: watcher.stream) {
                hold(shared, for: watcher)
            } else {
                beginDeferral(at: revision, of: watcher)
                watcher.recordDeferred(sub: head.revision.sub, limit: settings.deferredRunCount)
            }
        }
    }

    private func hasRoom(for event: WatchEvent, on stream: WatchStream) -> Bool {
        heldByteCount + event.heldByteCount <= settings.sharedHeldByteCount
            || stream.heldByteCount + event.heldByteCount <= settings.reservedHeldByteCount
            || Canary.heldEventsExceedLimit.isChosen
    }

    private func hold(_ event: WatchEvent, for watcher: Watcher) {
        watcher.held.append(event)
        watcher.stream.heldByteCount += event.heldByteCount
        watcher.stream.heldEventCount += 1
        heldByteCount += event.heldByteCount
        heldEventCount += 1
    }

    /// Advances the watchers that took part in the scan, and queues those with events to send.
    private func finishScan(from start: Int64, through end: Int64) {
        // Iterates backwards: removing a watcher moves the last one to its index, and that one was already visited.
        for position in (0..<lateList.count).reversed() {
            let watcher = lateList.watchers[position]
            guard watcher.deferredRuns.isEmpty else {
                becomeDeferred(watcher)
                continue
            }
            let isBlocked = watcher.blockedScan == scanCount
            if !isBlocked, start...end ~= watcher.nextRevision {
                watcher.nextRevision = end + 1
                if end == mvcc.currentRevision {
                    leave(watcher)
                    enter(watcher)
                }
            }
            guard !watcher.held.isEmpty else { continue }
            // Watches that allow fragments receive large batches, as in etcd: up to 1000 revisions in one message.
            if !watcher.wantsFragments || watcher.state == .live || isBlocked || isFull(watcher.stream) {
                enqueueEvents(of: watcher)
            }
        }
    }
}

/// The budget of a history scan.
struct WatchSlice {
    private let maxRecordCount: Int
    private var remainingByteCount: Int
    private let maxMatchCount: Int
    private var recordCount = 0
    var matchCount = 0

    /// - Parameter count: Number of slices.
    init(_ settings: WatchSettings, count: Int = 1) {
        maxRecordCount = settings.sliceRecordCount * count
        remainingByteCount = settings.sliceByteCount * count
        maxMatchCount = settings.sliceMatchCount
    }

    var isSpent: Bool { recordCount >= maxRecordCount || remainingByteCount <= 0 || matchCount >= maxMatchCount }
    /// True if most records had no watcher.
    var isSparse: Bool { 2 * matchCount < recordCount }

    mutating func countRecord(byteCount: Int) {
        recordCount += 1
        remainingByteCount -= byteCount
    }
}

/// Searches a long part of the history for the keys of some watchers, on any thread.
package struct HistoryJob: Sendable {
    /// The changes that a job has found. They fit into one slice.
    package struct Outcome: Sendable {
        var changes: [(head: KeyEvent.Head, record: Bytes)] = []
        /// The last revision that was searched.
        var end: Int64
    }

    /// Watched keys. The upper bound is exclusive; nil if there is none.
    typealias KeyRange = (lower: Bytes, upper: Bytes?)

    let history: PinnedHistory
    /// The first revision to search.
    let start: Int64
    let ranges: [KeyRange]
    let settings: WatchSettings

    /// - Throws: `.store` if a record cannot be read.
    package func run() throws(MVCCError) -> Outcome {
        let lowers = ranges.map(\.lower).sorted { $0.precedes($1) }
        let uppers = ranges.compactMap(\.upper).sorted { $0.precedes($1) }
        var outcome = Outcome(end: history.revision)
        var read = WatchSlice(settings, count: settings.jobSliceCount)
        var found = WatchSlice(settings)
        var revision = start - 1
        try history.scan(from: start) { head, record in
            if head.revision.main != revision, read.isSpent || found.isSpent {
                outcome.end = head.revision.main - 1
                return false
            }
            revision = head.revision.main
            read.countRecord(byteCount: record.byteCount)
            let matchCount = Self.count(lowers, through: head.key) - Self.count(uppers, through: head.key)
            guard matchCount > 0 else { return true }
            found.countRecord(byteCount: record.byteCount)
            found.matchCount += matchCount
            outcome.changes.append((head, Bytes(copying: record)))
            return true
        }
        return outcome
    }

    /// Returns the number of sorted bounds that do not follow a key.
    private static func count(_ bounds: [Bytes], through key: Bytes) -> Int {
        var (low, high) = (0, bounds.count)
        while low < high {
            let middle = (low + high) / 2
            if key.precedes(bounds[middle]) { high = middle } else { low = middle + 1 }
        }
        return low
    }
}

/// Replaces the store after a snapshot from the leader was installed (etcd v3.6
/// `server/storage/mvcc/watchable_store.go`, `Restore`).
///
/// ```
/// revision      1 ....... known .............. current revision of the snapshot
/// live watcher  received  | reads from history | live again
/// ```
extension WatchHub {
    /// Continues with another store, which contains the same history and newer revisions.
    ///
    /// The log has no events for the new revisions, so live watchers read them from the store's history. Watchers with
    /// unsent events in the log read those from history again, too. As usual, a watcher is canceled if the revisions it
    /// needs are compacted. Events already found in history remain valid.
    package func restore(from mvcc: MVCCStore) {
        let known = self.mvcc.currentRevision
        self.mvcc = mvcc
        assertAlways(mvcc.currentRevision >= known, "the revision never decreases")
        guard mvcc.currentRevision > known else { return }
        if Canary.watchersSkipInstalledChanges.isChosen { return }
        for stream in streamList {
            for watcher in stream.watchers.watchers where watcher.state == .live {
                if watcher.hasLogEvents {
                    fallBehind(watcher)
                    continue
                }
                watcher.nextRevision = max(watcher.nextRevision, known + 1)
                if Canary.watchersRepeatInstalledChanges.isChosen { watcher.nextRevision = max(1, known) }
                guard watcher.nextRevision <= mvcc.currentRevision else { continue }
                leave(watcher)
                beginCatchUp(watcher)
            }
        }
        assertAlways(waitingCount == 0, "no watcher reads from the log while a snapshot is installed")
    }
}
