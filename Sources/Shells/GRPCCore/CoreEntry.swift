internal import CGRPC
internal import CGRPCShim
internal import Primitives

/// Runs functions within the core's "execution context", which its private functions require. The core postpones its
/// own work until such a function returns, and then writes to each endpoint once.
@safe
struct CoreEntry {
    private let queue: OpaquePointer?
    private let channel: OpaquePointer?
    /// A call of an unconnected channel, for empty batches.
    private let idleCall: OpaquePointer?

    init() {
        unsafe queue = OpaquePointer(martlet_create_callback_queue())
        unsafe channel = grpc_lame_client_channel_create("idle", GRPC_STATUS_UNAVAILABLE, "never called")
        unsafe idleCall = grpc_channel_create_call(
            channel, nil, 0, queue, grpc_slice_from_static_string("/idle"), nil, gpr_inf_future(GPR_CLOCK_MONOTONIC),
            nil)
    }

    /// - Parameter announcesCalls: True if new calls can result. The core would otherwise announce them on another
    ///   thread.
    func run(announcesCalls: Bool, _ body: () -> Void) {
        withoutActuallyEscaping(body) { body in
            var work = Work(body: body)
            unsafe withUnsafeMutablePointer(to: &work) { context in
                unsafe martlet_within_core(
                    announcesCalls ? UnsafeMutableRawPointer(idleCall) : nil,
                    { unsafe $0?.assumingMemoryBound(to: Work.self).pointee.body() }, context)
            }
        }
    }

    /// A pointer to the function itself would allocate memory.
    private struct Work {
        let body: () -> Void
    }

    func destroy() {
        unsafe grpc_call_unref(idleCall)
        unsafe grpc_channel_destroy(channel)
        unsafe grpc_completion_queue_destroy(queue)
    }
}
