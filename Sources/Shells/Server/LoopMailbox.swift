internal import Replica
internal import Synchronization

/// A queue of events from other threads for the loop. Adding an event wakes the loop.
final class LoopMailbox: Sendable {
    private let events = Mutex<[LoopEvent]>([])
    private let wake: @Sendable () -> Void

    init(wake: @escaping @Sendable () -> Void) {
        self.wake = wake
    }

    func put(_ input: ReplicaInput) { put(.input(input)) }

    func put(_ event: LoopEvent) {
        let isFirst = events.withLock { events in
            events.append(event)
            return events.count == 1
        }
        // The loop takes all events at once, so only the first event has to wake it.
        if isFirst { wake() }
    }

    /// Removes and returns all events in the order in which they were added.
    func takeAll() -> [LoopEvent] {
        events.withLock { events in
            guard !events.isEmpty else { return [] }
            defer { events = [] }
            return events
        }
    }
}
