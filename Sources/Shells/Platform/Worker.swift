internal import CPlatform
internal import Glibc
internal import Primitives
public import Synchronization

/// A thread that executes jobs in the order of their submission.
///
/// Only this thread may access the values that `run` captures.
@usableFromInline
package final class Worker<Job: Sendable>: Sendable {
    @usableFromInline let queue = Mutex((jobs: [Job](), isStopping: false))
    /// Signalled for the first job of an empty queue, and for each `stop`.
    @usableFromInline let work = Semaphore()
    @usableFromInline let end = Semaphore()

    /// Starts the thread.
    ///
    /// - Parameters:
    ///   - name: the name shown by debuggers and `ps`, at most 15 bytes.
    ///   - makeRunner: called on the new thread. Returns the function that executes a job. The second argument of that
    ///     function is true if no other job is waiting, so that deferrable work can be done.
    @inlinable
    package init(name: String, makeRunner: @escaping @Sendable () -> (Job, _ isIdle: Bool) -> Void) {
        startThread(name: name) { [self] in serve(makeRunner()) }
    }

    /// Starts the thread like `init(name:makeRunner:)`, but returns nil if the system refuses it.
    package init?(ifPossible name: String, makeRunner: @escaping @Sendable () -> (Job, _ isIdle: Bool) -> Void) {
        guard createThread(name: name, { [self] in serve(makeRunner()) }) == 0 else { return nil }
    }

    /// Submits a job. After `stop`, jobs are discarded.
    @inlinable package func submit(_ job: Job) {
        let isFirst = queue.withLock { queue in
            guard !queue.isStopping else { return false }
            queue.jobs.append(job)
            return queue.jobs.count == 1
        }
        if isFirst { work.signal() }
    }

    /// Stops the thread after it has executed all submitted jobs, and waits until it has finished.
    package func stop() {
        queue.withLock { $0.isStopping = true }
        work.signal()
        end.wait()
        // A repeated call must return, too.
        end.signal()
    }

    @inlinable func serve(_ run: (Job, Bool) -> Void) {
        defer { end.signal() }
        while true {
            work.wait()
            let (jobs, isStopping) = queue.withLock { (exchange(&$0.jobs, with: []), $0.isStopping) }
            for index in jobs.indices {
                run(jobs[index], index == jobs.count - 1 && queue.withLock { $0.jobs.isEmpty })
            }
            if isStopping { return }
        }
    }
}

/// A counting semaphore. A wake-up needs one system call less than with a condition variable.
///
/// `@unchecked Sendable`: threads may share the semaphore, which is allocated separately because it must not move.
@safe @usableFromInline
final class Semaphore: @unchecked Sendable {
    private let semaphore = UnsafeMutablePointer<sem_t>.allocate(capacity: 1)

    @usableFromInline init() {
        assertAlways(unsafe sem_init(semaphore, 0, 0) == 0, "a private semaphore needs no resources")
    }

    deinit {
        unsafe sem_destroy(semaphore)
        unsafe semaphore.deallocate()
    }

    @usableFromInline func signal() { assertAlways(unsafe sem_post(semaphore) == 0, "few signals are pending") }

    @usableFromInline func wait() {
        while unsafe sem_wait(semaphore) != 0 { assertAlways(errno == EINTR, "only a signal interrupts the wait") }
    }
}

/// A mutex with a condition variable.
@safe
final class Monitor: @unchecked Sendable {
    // `Sendable` is unchecked because pointers are not `Sendable`; the mutex and the condition variable may be shared
    // by threads. They are allocated separately because they must not move in memory.
    private let mutex = UnsafeMutablePointer<pthread_mutex_t>.allocate(capacity: 1)
    private let condition = UnsafeMutablePointer<pthread_cond_t>.allocate(capacity: 1)

    init() {
        check(unsafe pthread_mutex_init(mutex, nil))
        var attributes = pthread_condattr_t()
        check(unsafe pthread_condattr_init(&attributes))
        check(unsafe pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC))
        check(unsafe pthread_cond_init(condition, &attributes))
    }

    deinit {
        check(unsafe pthread_cond_destroy(condition))
        check(unsafe pthread_mutex_destroy(mutex))
        unsafe condition.deallocate()
        unsafe mutex.deallocate()
    }

    /// Runs `body` while holding the lock.
    func withLock<Result>(_ body: () -> Result) -> Result {
        lock()
        defer { unlock() }
        return body()
    }

    func lock() { check(unsafe pthread_mutex_lock(mutex)) }
    func unlock() { check(unsafe pthread_mutex_unlock(mutex)) }

    /// Releases the lock and waits until `signal` is called. Spurious wakeups are possible. Call this only within
    /// `withLock`.
    func wait() {
        check(unsafe pthread_cond_wait(condition, mutex))
    }

    /// Waits like `wait()`, at most until a time in nanoseconds of the monotonic clock.
    func wait(until deadline: UInt64) {
        var time = timespec(tv_sec: Int(deadline / 1_000_000_000), tv_nsec: Int(deadline % 1_000_000_000))
        let result = unsafe pthread_cond_timedwait(condition, mutex, &time)
        if result != ETIMEDOUT { check(result) }
    }

    /// Wakes all waiting threads. Change the condition that they wait for within `withLock` before this call.
    func signal() {
        check(unsafe pthread_cond_broadcast(condition))
    }

    /// These functions fail only if they are used incorrectly.
    private func check(_ result: Int32) {
        assertAlways(result == 0, "a monitor was used incorrectly: \(SystemError.text(result))")
    }
}

/// Starts a detached thread that runs `body`. A failure terminates the process, so use `createThread` after the start.
///
/// - Parameter name: the name shown by debuggers and `ps`. It is truncated to 15 bytes.
@usableFromInline
package func startThread(name: String, _ body: @escaping @Sendable () -> Void) {
    let error = createThread(name: name, body)
    // The server needs only a few threads and cannot run without them.
    assertAlways(error == 0, "failed to create a thread: \(SystemError.text(error))")
}

/// Starts a thread like `startThread`, and returns 0 or the system's error number.
package func createThread(name: String, _ body: @escaping @Sendable () -> Void) -> Int32 {
    final class Start: Sendable {
        let name: String
        let body: @Sendable () -> Void

        init(name: String, body: @escaping @Sendable () -> Void) {
            self.name = name
            self.body = body
        }
    }
    let start = unsafe Unmanaged.passRetained(Start(name: name, body: body))
    var thread = pthread_t()
    let result = unsafe pthread_create(
        &thread, nil,
        { argument in
            guard let argument = unsafe argument else { unreachable("a thread without its function") }
            let start = unsafe Unmanaged<Start>.fromOpaque(argument).takeRetainedValue()
            _ = unsafe martlet_name_thread(String(decoding: start.name.utf8.prefix(15), as: UTF8.self))
            start.body()
            return nil
        }, start.toOpaque())
    if result == 0 { pthread_detach(thread) } else { unsafe start.release() }
    return result
}

/// A lock that its last owner cannot acquire again before a thread that waits for it.
package final class FairLock: Sendable {
    private let owner = Monitor()
    /// Held by the next owner while it waits.
    private let turnstile = Monitor()

    package init() {}

    package func lock() { turnstile.withLock { owner.lock() } }
    package func unlock() { owner.unlock() }
}
