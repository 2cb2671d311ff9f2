internal import CPlatform
internal import DequeModule
internal import Glibc
internal import HeapModule
internal import Platform
internal import Primitives
internal import Synchronization

/// The sockets, timers and tasks of one thread.
///
/// The thread that calls `poll` owns the poller, and can do other work between two polls. Only `wake`, `enqueue`,
/// `schedule` and `cancel` may be called by other threads. Times are in nanoseconds on CLOCK_MONOTONIC.
///
/// `@unchecked Sendable`: tasks and timers are under a lock, and only the owner uses the other variables.
@safe
package final class Poller: @unchecked Sendable {
    /// Identifies a scheduled action.
    package struct Timer: Comparable, Sendable {
        fileprivate let time: UInt64
        fileprivate let number: UInt64

        package static func < (left: Timer, right: Timer) -> Bool {
            (left.time, left.number) < (right.time, right.number)
        }
    }

    private enum Phase: UInt8, AtomicRepresentable {
        case running, sleeping, woken
    }

    /// `@unchecked Sendable`: the functions run only on the owner's thread.
    private struct Work: @unchecked Sendable {
        var tasks = Deque<() -> Void>()
        /// The timers, including cancelled ones, and the actions of the others by number.
        var timers = Heap<Timer>()
        var actions: [UInt64: (_ isDue: Bool) -> Void] = [:]
        var nextNumber: UInt64 = 0
        var isClosed = false
    }

    /// Time after which a poll starts no further task or timer, so that the owner's work continues.
    private static let turnNanoseconds: UInt64 = 2_000_000

    private let epoll: Int32
    private let event: Int32
    private let owner = Atomic(pthread_self())
    private let phase = Atomic(Phase.running)
    private let work = Mutex(Work())
    /// The observers by descriptor.
    private var observers: [((martlet_readiness) -> Void)?] = []
    private var ready = [martlet_readiness](repeating: martlet_readiness(), count: MARTLET_MAX_READY)
    /// The indices of the events in `ready` that the current poll has not delivered.
    private var undelivered = 0..<0
    /// Memory for the input of one read. It is valid until the reader returns to the poller.
    package let readBuffer = UnsafeMutableBufferPointer<UInt8>.allocate(capacity: 64 << 10)
    /// End of the latest wait.
    package private(set) var wakeTime: UInt64 = 0
    /// Total duration of all waits.
    package private(set) var idleNanoseconds: UInt64 = 0

    package init() throws(NetworkError) {
        epoll = martlet_epoll_create()
        event = martlet_event_create()
        guard epoll >= 0, event >= 0, martlet_epoll_add(epoll, event, false) == 0 else {
            throw NetworkError(call: "epoll_create1")
        }
    }

    deinit {
        _ = Glibc.close(epoll)
        _ = Glibc.close(event)
        unsafe readBuffer.deallocate()
    }

    package static func time() -> UInt64 { RealClock().monotonicNanoseconds() }

    /// Whether the current thread owns the poller.
    package var isCurrent: Bool { owner.load(ordering: .relaxed) == pthread_self() }

    /// Makes the current thread the owner.
    package func adopt() { owner.store(pthread_self(), ordering: .relaxed) }

    // MARK: Descriptors

    /// Calls `observer` whenever the state of a descriptor changes, and once at the start. Returns false if the system
    /// has no memory for this.
    func observe(_ descriptor: Int32, watchesOutput: Bool, _ observer: @escaping (martlet_readiness) -> Void) -> Bool {
        guard martlet_epoll_add(epoll, descriptor, watchesOutput) == 0 else { return false }
        observers += repeatElement(nil, count: max(0, Int(descriptor) + 1 - observers.count))
        observers[Int(descriptor)] = observer
        return true
    }

    /// Extends the observation of a descriptor to its output.
    func watchOutput(of descriptor: Int32) {
        assertAlways(martlet_epoll_watch_output(epoll, descriptor) == 0, "changing an observation needs no memory")
    }

    /// Ends the observation of a descriptor, which must precede its close.
    func forget(_ descriptor: Int32) {
        _ = martlet_epoll_remove(epoll, descriptor)
        // The next user of the descriptor must not receive this one's events. The poller's own descriptor has no
        // observer.
        for index in undelivered where ready[index].descriptor == descriptor { ready[index].descriptor = event }
        // A closed poller has no observers.
        if descriptor < observers.count { observers[Int(descriptor)] = nil }
    }

    // MARK: Tasks and timers

    /// Makes the current poll return soon, or the next one if there is none.
    package func wake() {
        if phase.exchange(.woken, ordering: .acquiringAndReleasing) == .sleeping { _ = martlet_event_signal(event) }
    }

    /// Runs a task in a poll, after the earlier tasks. After `close`, the task is dropped.
    package func enqueue(task: @escaping () -> Void) {
        nonisolated(unsafe) let task = task
        work.withLock { if !$0.isClosed { unsafe $0.tasks.append(task) } }
        if !isCurrent { wake() }
    }

    /// Whether `close` has ended. Any thread may ask.
    var isClosed: Bool { work.withLock(\.isClosed) }

    /// Whether a task waits.
    package var hasTasks: Bool { work.withLock { !$0.tasks.isEmpty } }

    /// Runs an action in the first poll after a time.
    ///
    /// - Parameter action: Receives false if the poller closes before that time.
    @discardableResult
    package func schedule(at time: UInt64, _ action: @escaping (_ isDue: Bool) -> Void) -> Timer {
        nonisolated(unsafe) let action = action
        let (timer, isClosed) = work.withLock { work in
            let timer = Timer(time: time, number: work.nextNumber)
            if work.isClosed { return (timer, true) }
            work.nextNumber += 1
            if work.timers.count > 2 * work.actions.count + 1024 {
                work.timers = Heap(
                    work.timers.unordered.filter { [actions = work.actions] in actions[$0.number] != nil })
            }
            work.timers.insert(timer)
            unsafe work.actions[timer.number] = action
            return (timer, false)
        }
        if isClosed { unsafe action(false) } else if !isCurrent { wake() }
        return timer
    }

    package func cancel(_ timer: Timer) {
        // The action is released outside the lock, because its values may use the poller when they are destroyed.
        withExtendedLifetime(take(timer)) {}
    }

    private func take(_ timer: Timer) -> ((Bool) -> Void)? {
        nonisolated(unsafe) var action: ((Bool) -> Void)?
        work.withLock { unsafe action = $0.actions.removeValue(forKey: timer.number) }
        return unsafe action
    }

    // MARK: Polling

    /// Sleeps until an interval has passed since the latest wait, so that the next poll finds more events. Neither
    /// events nor `wake` end this sleep.
    package func coalesceEvents(intervalNanoseconds: UInt64) {
        let (start, end) = (Self.time(), wakeTime + intervalNanoseconds)
        guard start < end, !hasTasks else { return }
        Pause.sleep(nanoseconds: end - start)
        idleNanoseconds += Self.time() - start
    }

    /// Waits for an event, a task, a timer or `wake`, at most until the timeout. Then notifies the observers, and runs
    /// tasks and timers for about 2 ms each.
    package func poll(timeoutNanoseconds: UInt64) {
        adopt()
        let start = Self.time()
        let timeout = min(timeoutNanoseconds, nanosecondsToNextWork(now: start))
        let sleeps =
            timeout > 0
            && phase.compareExchange(expected: .running, desired: .sleeping, ordering: .acquiringAndReleasing).exchanged
        let milliseconds = sleeps ? Int32(clamping: (timeout - 1) / 1_000_000 + 1) : 0
        let count = unsafe martlet_epoll_wait(epoll, &ready, milliseconds)
        if sleeps { _ = phase.exchange(.woken, ordering: .acquiringAndReleasing) }
        wakeTime = sleeps ? Self.time() : start
        idleNanoseconds += wakeTime - start
        undelivered = 0..<Int(max(0, count))
        while let index = undelivered.popFirst() {
            let descriptor = Int(ready[index].descriptor)
            if descriptor < observers.count { observers[descriptor]?(ready[index]) }
        }
        // Input precedes timers, so that no timeout expires because this thread was busy.
        runTasks()
        runTimers()
        // An exchange, and not a store, to see the memory that other threads wrote before they found the poller awake.
        _ = phase.exchange(.running, ordering: .acquiringAndReleasing)
    }

    private func nanosecondsToNextWork(now: UInt64) -> UInt64 {
        work.withLock { work in
            guard work.tasks.isEmpty else { return 0 }
            while let first = work.timers.min, work.actions[first.number] == nil { work.timers.removeMin() }
            return work.timers.min.map { $0.time - min($0.time, now) } ?? .max
        }
    }

    private func nextTask() -> (() -> Void)? {
        nonisolated(unsafe) var task: (() -> Void)?
        work.withLock { unsafe task = $0.tasks.popFirst() }
        return unsafe task
    }

    private func runTasks() {
        guard let first = nextTask() else { return }
        let deadline = Self.time() + Self.turnNanoseconds
        first()
        while Self.time() < deadline, let task = nextTask() { task() }
    }

    /// Removes a timer that expired before the current poll, and returns its action.
    private func nextAction() -> ((Bool) -> Void)? {
        let now = wakeTime
        while let timer = work.withLock({ $0.timers.min.map { $0.time <= now } == true ? $0.timers.popMin() : nil }) {
            if let action = take(timer) { return action }
        }
        return nil
    }

    /// Timers receive at least as much time as the earlier work of the poll. Slow tasks could otherwise delay timeouts
    /// without a limit.
    private func runTimers() {
        guard let first = nextAction() else { return }
        let start = Self.time()
        let deadline = start + max(Self.turnNanoseconds, start - wakeTime)
        first(true)
        while Self.time() < deadline, let action = nextAction() { action(true) }
    }

    /// Runs the remaining tasks, and ends the timers. Only the owner may call this.
    package func close() {
        adopt()
        while true {
            while let task = nextTask() { task() }
            let timer = work.withLock { work in
                work.isClosed = work.tasks.isEmpty && work.timers.isEmpty
                return work.timers.popMin()
            }
            if let timer { take(timer)?(false) }
            if isClosed { break }
        }
        // The observers are released after the change, because a connection calls `forget` when it is destroyed.
        withExtendedLifetime(exchange(&observers, with: [])) {}
    }
}

/// A thread that does nothing but poll.
package final class PollerThread: Sendable {
    package let poller: Poller
    private let isStopping = Atomic(false)
    private let progress = Wakeup()

    /// - Parameter name: The name shown by debuggers and `ps`, at most 15 bytes.
    package init(name: String) throws(NetworkError) {
        poller = try Poller()
        startThread(name: name) { [self] in
            poller.adopt()
            progress.signal()
            while !isStopping.load(ordering: .acquiring) { poller.poll(timeoutNanoseconds: .max) }
            poller.close()
            progress.signal()
        }
        progress.wait()
    }

    /// Runs the remaining tasks, and waits until the thread has ended. Repeated calls have no effect.
    package func stop() {
        guard !isStopping.exchange(true, ordering: .releasing) else { return }
        poller.wake()
        progress.wait()
    }
}
