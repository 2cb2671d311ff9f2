internal import DequeModule
internal import EtcdMessages
internal import MVCC
internal import Primitives

/// The newest events that at least one watch wants, in revision order. Their sequence numbers are consecutive. All
/// watches share the log; each watch stores the numbers of its unsent events.
///
/// The log is bounded: it drops the oldest revisions completely. Watchers that have not sent these events read them
/// from history.
struct WatchLog {
    private var events: Deque<WatchEvent> = []
    /// Sequence number of the oldest event.
    private(set) var firstSequence = 0
    private(set) var byteCount = 0

    var count: Int { events.count }
    /// Sequence number of the next event.
    var nextSequence: Int { firstSequence + count }

    subscript(sequence: Int) -> WatchEvent {
        assertAlways(sequence >= firstSequence, "the event is still in the log")
        return events[sequence - firstSequence]
    }

    /// Adds an event. Its revision must not be lower than that of the last event.
    ///
    /// - Returns: The event's sequence number.
    mutating func append(_ event: WatchEvent) -> Int {
        events.append(event)
        byteCount += event.heldByteCount
        return nextSequence - 1
    }

    /// Drops the oldest revisions until the log is within its limits or contains only one revision.
    mutating func trim(byteCount limit: Int, eventCount: Int) {
        guard byteCount > limit || count > eventCount else { return }
        let newest = self[nextSequence - 1].revision
        while byteCount > limit || count > eventCount {
            let oldest = self[firstSequence].revision
            guard oldest != newest else { break }
            while self[firstSequence].revision == oldest { dropFirst() }
        }
    }

    private mutating func dropFirst() {
        byteCount -= events.removeFirst().heldByteCount
        firstSequence += 1
    }

    /// Drops all events. Called when no watcher has unsent events in the log.
    mutating func removeAll() {
        guard !events.isEmpty else { return }
        firstSequence = nextSequence
        events.removeAll(keepingCapacity: events.count <= 1024)
        byteCount = 0
    }
}

/// A change and the previous record of its key: the content of one element of `WatchResponse.events`.
///
/// The record was encoded when it was written. Only its frame is added here, and all watches of the key share the
/// record:
///
/// ```
/// 5a len | 08 01 | 12 len record [18 revision] | 1a len previous record
///          ^ deletions only   ^ deletions only   ^ if requested
/// ```
struct WatchEvent {
    let event: KeyEvent
    /// The record before the change. Nil if there was none, or if no watch requested it when the change was published.
    var previous: Bytes?

    var revision: Int64 { event.revision.main }
    /// Approximate memory usage of the event in bytes.
    var heldByteCount: Int { event.record.count + event.key.count + (previous?.count ?? 0) + 128 }

    private var keyValueByteCount: Int {
        event.record.count + (event.isDeletion ? ProtoSize.field(3, varint: UInt64(bitPattern: revision)) : 0)
    }

    private func contentByteCount(withPrevious: Bool) -> Int {
        var byteCount = ProtoSize.field(2, contentByteCount: keyValueByteCount)
        if event.isDeletion { byteCount += ProtoSize.field(1, varint: 1) }
        if withPrevious, let previous { byteCount += ProtoSize.field(3, bytes: previous) }
        return byteCount
    }

    /// Returns the encoded length in bytes.
    func byteCount(withPrevious: Bool) -> Int {
        ProtoSize.field(WatchResponse.eventsField, contentByteCount: contentByteCount(withPrevious: withPrevious))
    }

    func write(to writer: inout ProtoWriter, withPrevious: Bool) {
        writer.field(WatchResponse.eventsField, contentByteCount: contentByteCount(withPrevious: withPrevious))
        if event.isDeletion { writer.field(1, varint: 1) }
        writer.field(2, contentByteCount: keyValueByteCount)
        writer.raw(event.record)
        if event.isDeletion { writer.field(3, varint: UInt64(bitPattern: revision)) }
        if withPrevious, let previous { writer.field(3, bytes: previous) }
    }
}
