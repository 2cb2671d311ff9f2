internal import CGRPC
internal import Primitives
internal import Synchronization

/// Wakes the loop of a client from any thread.
///
/// Several calls before the loop wakes up have the effect of one.
///
/// It starts an empty batch on a call of an unconnected channel. The core completes such a batch at once, which wakes
/// the thread that waits for the queue. `@unchecked Sendable`: the pointers are used only under the lock.
@safe
package final class GRPCWaker: @unchecked Sendable {
    private let isWoken = Atomic<Bool>(false)
    private let isOpen = Mutex(true)
    private let channel: OpaquePointer?
    private let call: OpaquePointer?

    init(queue: OpaquePointer) {
        unsafe channel = grpc_lame_client_channel_create("wake", GRPC_STATUS_UNAVAILABLE, "never called")
        unsafe call = grpc_channel_create_call(
            channel, nil, 0, queue, grpc_slice_from_static_string("/wake"), nil, gpr_inf_future(GPR_CLOCK_MONOTONIC),
            nil)
    }

    /// Makes the current poll, or the next one if there is none, return at once. Has no effect after `close`.
    package func wake() {
        if isWoken.exchange(true, ordering: .acquiringAndReleasing) { return }
        isOpen.withLock { isOpen in
            guard isOpen else { return }
            let error = unsafe grpc_call_start_batch(call, nil, 0, CompletionTag(.wake).pointer, nil)
            assertAlways(error == GRPC_CALL_OK, "the core rejected an empty batch: \(error.rawValue)")
        }
    }

    /// Notes that the loop is awake. Later events need another wake.
    func didWake() {
        // An exchange, and not a store, to see the memory that the other threads wrote before they found the flag set.
        _ = isWoken.exchange(false, ordering: .acquiringAndReleasing)
    }

    /// Releases the queue. Must be called once.
    func close() {
        isOpen.withLock { isOpen in
            isOpen = false
            unsafe grpc_call_unref(call)
            unsafe grpc_channel_destroy(channel)
        }
    }
}
