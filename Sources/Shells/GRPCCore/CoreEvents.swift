internal import CGRPCShim
internal import DequeModule
internal import Edge
internal import Primitives
internal import Synchronization

/// The notifications of the core. It appends them from any thread, nearly always the loop's, and the loop takes them.
///
/// Debian's build of the core searches all pending operations of a completion queue for each completion. With 10,000
/// idle streams, each waiting for a message, this cost 4-5 us per call. Batches that call a function on completion
/// avoid the queue.
final class CoreEvents: Sendable {
    struct Completion {
        let tag: CompletionTag
        let succeeded: Bool
    }

    struct Lists {
        /// New calls.
        var requests = Deque<Completion>()
        /// Completed batches, and the end of the shutdown.
        var batches = Deque<Completion>()
        /// The numbers of the connections whose endpoints need the loop.
        var endpoints = Deque<UInt64>()

        var isEmpty: Bool { requests.isEmpty && batches.isEmpty && endpoints.isEmpty }
    }

    private let lists = Mutex(Lists())
    private let poller: Poller

    init(poller: Poller) {
        self.poller = poller
    }

    var isEmpty: Bool { lists.withLock { $0.isEmpty } }

    func put(_ completion: Completion) {
        lists.withLock {
            completion.tag.event == .request ? $0.requests.append(completion) : $0.batches.append(completion)
        }
        if !poller.isCurrent { poller.wake() }
    }

    func put(endpoint number: UInt64) {
        lists.withLock { $0.endpoints.append(number) }
        if !poller.isCurrent { poller.wake() }
    }

    var hasRequests: Bool { lists.withLock { !$0.requests.isEmpty } }
    var batchCount: Int { lists.withLock { $0.batches.count } }

    func nextRequest() -> Completion? { lists.withLock { $0.requests.popFirst() } }
    func nextBatch() -> Completion? { lists.withLock { $0.batches.popFirst() } }
    func nextEndpoint() -> UInt64? { lists.withLock { $0.endpoints.popFirst() } }
}

/// The core's memory for the completions of a call: one per kind of event, at fixed addresses.
@safe
struct CompletionStorage {
    private let storage: UnsafeMutablePointer<martlet_completion>

    private static let count = 5

    init() {
        unsafe storage = .allocate(capacity: Self.count)
        unsafe storage.initialize(repeating: martlet_completion(), count: Self.count)
    }

    func destroy() {
        unsafe storage.deallocate()
    }

    /// Returns the completion for an event. `events` must outlive the operation.
    func prepare(_ tag: CompletionTag, _ events: CoreEvents) -> UnsafeMutablePointer<martlet_completion> {
        guard let event = tag.event else { unreachable("every tag has an event") }
        // A server's own storage has only the event `shutdown`.
        let completion = unsafe storage + Int(event.rawValue) % Self.count
        unsafe completion.pointee.tag = tag.rawValue
        unsafe completion.pointee.context = Unmanaged.passUnretained(events).toOpaque()
        unsafe completion.pointee.function = { context, tag, succeeded in
            guard let context = unsafe context else { unreachable("a completion without its list") }
            let events = unsafe Unmanaged<CoreEvents>.fromOpaque(context).takeUnretainedValue()
            events.put(.init(tag: CompletionTag(rawValue: UInt(tag)), succeeded: succeeded))
        }
        return unsafe completion
    }
}
