internal import DequeModule
package import EtcdMessages
package import MVCC
internal import Primitives

/// Messages are created when a stream can send one. They contain all events that the watcher has at that time.
extension WatchHub {
    /// The time to examine, read or encode an event, in bytes that could be encoded instead.
    static let eventCost = 256

    /// Returns the next message of a stream, an encoded `WatchResponse` without its header. Returns nil if there is
    /// none; the stream is then announced again when it has a message.
    ///
    /// - Parameters:
    ///   - maxByteCount: Maximum length of a message, or of all its fragments together.
    ///   - shortByteCount: Returns nil unless the message is certainly shorter than this. The stream then stays
    ///     announced, and the caller must try again. It is evaluated for each item, because many
    ///     searches can find nothing.
    /// - Throws: `.store` if a record cannot be read. `responseTooLarge`, after which the stream must be closed.
    package func nextMessage(
        _ id: WatchStreamID, maxByteCount: Int = .max, shortByteCount: @autoclosure () -> Int? = nil
    )
        throws(MVCCError) -> EncodedResponse?
    {
        guard let stream = streams[id] else { return nil }
        if let fragment = stream.fragments.popFirst() { return fragment }
        while true {
            if let limit = shortByteCount(), let item = stream.firstItem, !isShort(item, byteCount: limit) {
                return nil
            }
            guard let item = stream.takeFirst() else { break }
            if let message = try message(item, on: stream, maxByteCount) { return message }
        }
        stream.isAnnounced = false
        return nil
    }

    /// Returns whether `nextMessage` may have a further message for a stream.
    package func hasQueuedItems(_ id: WatchStreamID) -> Bool { streams[id]?.firstItem != nil }

    /// Returns whether the message for an item is certainly shorter than a number of bytes.
    private func isShort(_ item: WatchStream.Item, byteCount: Int) -> Bool {
        switch item {
        case .events(let watcher, _): hasShortEvents(watcher, byteCount: byteCount)
        case .rejected(let reason, _): Self.headerByteCount + reason.count < byteCount
        // The others consist of a few numbers.
        default: true
        }
    }

    /// Returns whether the next events of a watcher together are shorter than a number of bytes. Returns false if this
    /// needs a search or the store.
    private func hasShortEvents(_ watcher: Watcher, byteCount: Int) -> Bool {
        guard watcher.held.isEmpty else {
            let budget = byteCount - Self.headerByteCount
            return !watcher.wantsPrevious && watcher.held.count <= settings.notedEventCount
                && watcher.held.reduce(0) { $0 + $1.byteCount(withPrevious: false) } < budget
        }
        guard watcher.unlistedSequences == nil, watcher.state != .deferred else { return false }
        let events = watcher.logSequences.lazy.filter { $0 >= self.log.firstSequence }.map { self.log[$0] }
        return events.reduce(Self.headerByteCount) { $0 + $1.byteCount(withPrevious: watcher.wantsPrevious) }
            < byteCount
    }

    /// Returns the total length in bytes of the fragments that a stream has not sent yet.
    package func fragmentByteCount(of id: WatchStreamID) -> Int {
        streams[id]?.fragments.reduce(0) { $0 + $1.body.count } ?? 0
    }

    /// Returns the message for an item; nil if the item is obsolete.
    private func message(_ item: WatchStream.Item, on stream: WatchStream, _ maxByteCount: Int) throws(MVCCError)
        -> EncodedResponse?
    {
        var response = WatchResponse()
        var headerRevision: Int64 = 0
        switch item {
        case .created(let id, let revision):
            response.watchID = id
            response.created = true
            headerRevision = revision
        case .rejected(let reason, let revision):
            response.watchID = -1
            response.created = true
            response.canceled = true
            response.cancelReason = reason
            headerRevision = revision
        case .canceled(let id, let revision):
            response.watchID = id
            response.canceled = true
            headerRevision = revision
        case .compacted(let id, let compactRevision):
            response.watchID = id
            response.canceled = true
            response.compactRevision = compactRevision
        case .progress(let revision, let generation):
            guard generation == stream.generation else {
                reached(.watchProgressDropped)
                return nil
            }
            response.watchID = -1
            headerRevision = revision
        case .notice(let watcher, let revision, let generation):
            watcher.isNoticeQueued = false
            guard watcher.state != .closed, generation == stream.generation else { return nil }
            response.watchID = watcher.id
            headerRevision = revision
        case .events(let watcher, let lastRevision):
            return try eventsMessage(of: watcher, through: lastRevision, maxByteCount)
        }
        return EncodedResponse(revision: headerRevision, body: response.encoded())
    }

    /// Returns the next events of a watcher, as many complete revisions as fit into a message.
    ///
    /// - Parameter goal: The revision up to which the watcher stays at the front of the queue; nil for its first
    ///   message. Later events are sent after the other items of the queue. A progress notification in the queue is
    ///   therefore sent after all events that precede it.
    private func eventsMessage(of watcher: Watcher, through lastRevision: Int64?, _ maxByteCount: Int) throws(MVCCError)
        -> EncodedResponse?
    {
        guard watcher.state != .closed else { return nil }
        watcher.isQueued = false
        let limit = Canary.eventsOvertakeProgress.isChosen ? .max : watcher.stream.progressRevision ?? .max
        if watcher.state == .deferred, watcher.held.isEmpty, watcher.nextRevision <= limit {
            try readDeferredRevision(of: watcher, maxByteCount: maxByteCount)
        }
        if watcher.lastEventRevision <= limit, let message = onlyEventMessage(of: watcher) { return message }
        let lastRevision = lastRevision ?? watcher.lastEventRevision
        let isHistory = !watcher.held.isEmpty
        let events =
            isHistory ? try takeHeld(watcher, through: limit, maxByteCount) : takeFromLog(watcher, through: limit)
        if watcher.hasEvents {
            watcher.isQueued = true
            if let last = events.last, last.revision < lastRevision {
                reached(.watchNeededSeveralMessages)
                watcher.stream.putBack(watcher, through: lastRevision)
            } else if limit != .max {
                reached(.watchEventsWaitedForProgress)
                watcher.stream.postpone(watcher)
            } else {
                watcher.stream.append(.events(watcher, through: nil))
            }
        }
        guard let last = events.last else { return nil }
        guard events.reduce(0, { $0 + $1.byteCount(withPrevious: watcher.wantsPrevious) }) <= maxByteCount else {
            throw .etcd(.responseTooLarge)
        }
        watcher.needsNotice = false
        sentEventCount += UInt64(events.count)
        // Like etcd, the header has the current revision for events from history.
        return encode(events, for: watcher, revision: isHistory ? mvcc.currentRevision : last.revision)
    }

    /// Returns the message for a watcher with exactly one event in the log. This is the common case for clients that
    /// keep up. Watches with the same ID and the same event share one encoded message.
    private func onlyEventMessage(of watcher: Watcher) -> EncodedResponse? {
        guard watcher.held.isEmpty, watcher.logSequences.count == 1, watcher.unlistedSequences == nil,
            watcher.logSequences[0] >= log.firstSequence
        else { return nil }
        let body = SharedBody.Key(
            sequence: watcher.logSequences[0], watchID: watcher.id, withPrevious: watcher.wantsPrevious)
        let revision = watcher.lastLogRevision
        if sharedBody?.key != body {
            let event = log[body.sequence]
            sharedBody = SharedBody(key: body, bytes: self.body([event], for: watcher, isFragment: false))
        }
        guard let bytes = sharedBody?.bytes else { return nil }
        watcher.logSequences.removeAll(keepingCapacity: true)
        watcher.nextRevision = revision + 1
        watcher.needsNotice = false
        sentEventCount += 1
        endTaking()
        return EncodedResponse(revision: revision, body: bytes)
    }

    /// Records that a watcher has sent all its events from the log. After the last such watcher, the log is cleared.
    func endTaking() {
        waitingCount -= 1
        if waitingCount > 0 { return }
        log.removeAll()
        sharedBody = nil
    }

    // MARK: Collecting events

    private func takeHeld(_ watcher: Watcher, through limit: Int64, _ maxByteCount: Int) throws(MVCCError)
        -> [WatchEvent]
    {
        let greatest = watcher.wantsFragments ? settings.fragmentByteCount : settings.messageByteCount
        var batch = Batch(byteLimit: greatest, revisionLimit: settings.messageRevisionCount, lastRevision: limit)
        for position in watcher.held.indices {
            guard batch.admits(watcher.held[position].revision) else { break }
            guard batch.byteCount <= maxByteCount else { throw .etcd(.responseTooLarge) }
            var event = watcher.held[position]
            if watcher.wantsPrevious {
                event.previous = try mvcc.previousRecord(of: event.event)
                messageCost += Self.eventCost + (event.previous?.count ?? 0)
            }
            batch.append(event, byteCount: event.byteCount(withPrevious: watcher.wantsPrevious))
        }
        release(watcher.held[..<batch.events.count], of: watcher)
        // A copy does not keep the capacity that a large revision has needed.
        watcher.held = Array(watcher.held[batch.events.count...])
        return batch.events
    }

    /// Removes and returns the next events of a watcher in the log. If the log has dropped some of them, returns none
    /// and switches the watcher to catching up.
    private func takeFromLog(_ watcher: Watcher, through limit: Int64) -> [WatchEvent] {
        guard let first = watcher.logSequences.first ?? watcher.unlistedSequences?.lowerBound else { return [] }
        guard first >= log.firstSequence else {
            fallBehind(watcher)
            return []
        }
        var batch = Batch(
            byteLimit: settings.messageByteCount, revisionLimit: settings.messageRevisionCount, lastRevision: limit)
        var notedCount = 0
        for sequence in watcher.logSequences {
            let event = log[sequence]
            guard batch.admits(event.revision) else { break }
            batch.append(event, byteCount: event.byteCount(withPrevious: watcher.wantsPrevious))
            notedCount += 1
        }
        watcher.logSequences.removeFirst(notedCount)
        if watcher.logSequences.isEmpty, let unlistedSequences = watcher.unlistedSequences {
            takeUnlisted(unlistedSequences, of: watcher, into: &batch)
        }
        // A progress notification can precede the next event, so a compaction of the revisions before it must not
        // cancel the watch.
        if let next = watcher.logSequences.first ?? watcher.unlistedSequences?.lowerBound {
            watcher.nextRevision = log[next].revision
        } else if let last = batch.events.last {
            watcher.nextRevision = last.revision + 1
        }
        if !watcher.hasLogEvents { endTaking() }
        return batch.events
    }

    /// Searches the log for events of a watcher after those in `logSequences`.
    private func takeUnlisted(_ range: ClosedRange<Int>, of watcher: Watcher, into batch: inout Batch) {
        reached(.watchLogSearched)
        watcher.unlistedSequences = nil
        for sequence in range {
            let event = log[sequence]
            messageCost += Self.eventCost + event.event.key.count
            guard watcher.wants(event) else { continue }
            guard batch.admits(event.revision) else {
                watcher.unlistedSequences = sequence...range.upperBound
                return
            }
            batch.append(event, byteCount: event.byteCount(withPrevious: watcher.wantsPrevious))
        }
    }

    // MARK: Encoding

    /// Approximate length of a response header, in bytes.
    private static let headerByteCount = 28

    private func encode(_ events: [WatchEvent], for watcher: Watcher, revision: Int64) -> EncodedResponse {
        let head = ProtoSize.field(2, varint: UInt64(bitPattern: watcher.id)) + Self.headerByteCount
        var parts: [ArraySlice<WatchEvent>] = []
        if watcher.wantsFragments, events.count > 1 {
            var first = 0
            var byteCount = head
            for (position, event) in events.enumerated() {
                let eventByteCount = event.byteCount(withPrevious: watcher.wantsPrevious)
                if position > first, byteCount + eventByteCount >= settings.fragmentByteCount {
                    parts.append(events[first..<position])
                    first = position
                    byteCount = head
                }
                byteCount += eventByteCount
            }
            parts.append(events[first...])
        }
        guard parts.count > 1 else {
            return EncodedResponse(revision: revision, body: body(events[...], for: watcher, isFragment: false))
        }
        let messages = parts.enumerated().map { position, part in
            EncodedResponse(revision: revision, body: body(part, for: watcher, isFragment: position + 1 < parts.count))
        }
        watcher.stream.fragments = Deque(messages[1...])
        return messages[0]
    }

    private func body(_ events: ArraySlice<WatchEvent>, for watcher: Watcher, isFragment: Bool) -> Bytes {
        let byteCount = events.reduce(16) { $0 + $1.byteCount(withPrevious: watcher.wantsPrevious) }
        messageCost += byteCount + events.count * Self.eventCost
        var writer = ProtoWriter(byteCount: byteCount)
        if watcher.id != 0 { writer.field(2, varint: UInt64(bitPattern: watcher.id)) }
        if isFragment { writer.field(7, varint: 1) }
        for event in events { event.write(to: &writer, withPrevious: watcher.wantsPrevious) }
        return writer.bytes
    }
}

/// The body of the last message with a single event. Other watchers may need the same one.
struct SharedBody {
    struct Key: Equatable {
        let sequence: Int
        let watchID: Int64
        let withPrevious: Bool
    }

    let key: Key
    let bytes: Bytes
}

/// The events of one message under construction.
private struct Batch {
    private let byteLimit: Int
    private let revisionLimit: Int
    /// The newest revision that the message may contain.
    private let lastRevision: Int64
    private(set) var events: [WatchEvent] = []
    private(set) var byteCount = 0
    private var revisionCount = 0

    init(byteLimit: Int, revisionLimit: Int, lastRevision: Int64) {
        self.byteLimit = byteLimit
        self.revisionLimit = revisionLimit
        self.lastRevision = lastRevision
    }

    /// Returns whether an event of a revision fits. The events of one revision are never split.
    func admits(_ revision: Int64) -> Bool {
        guard revision <= lastRevision else { return false }
        guard let last = events.last, last.revision != revision else { return true }
        return byteCount < byteLimit && revisionCount < revisionLimit
    }

    mutating func append(_ event: WatchEvent, byteCount eventByteCount: Int) {
        if events.last?.revision != event.revision { revisionCount += 1 }
        events.append(event)
        byteCount += eventByteCount
    }
}
