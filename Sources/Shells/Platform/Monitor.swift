internal import CPlatform
internal import Glibc
internal import Primitives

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

/// Starts a detached thread that runs `body`.
///
/// - Parameter name: the name shown by debuggers and `ps`. It is truncated to 15 bytes.
package func startThread(name: String, _ body: @escaping @Sendable () -> Void) {
    let error = createThread(name: name, body)
    // The server needs only a few threads and cannot run without them.
    assertAlways(error == 0, "failed to create a thread: \(SystemError.text(error))")
}

/// Starts a thread like `startThread`, and returns 0 or the system's error number.
func createThread(name: String, _ body: @escaping @Sendable () -> Void) -> Int32 {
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
