internal import CGRPC
internal import CGRPCShim
internal import Primitives
internal import Synchronization

/// The core's end of a client connection, in memory. The core reads the filter's output from it, and writes its own.
///
/// The core starts at most one read at a time, on any thread, and the loop completes it. A write completes at once,
/// because the filter's windows limit the output.
///
/// `@unchecked Sendable`: see `output`.
@safe
final class CoreEndpoint: @unchecked Sendable {
    /// A read in progress: the addresses of the core's slices and of its callback.
    private struct Read {
        let slices: UInt
        let done: UInt
    }

    private struct State {
        var read: Read?
        /// Input that waits for the next read.
        var input: Bytes = []
        /// Whether all reads and writes fail from now on.
        var hasEnded = false
        var isDestroyed = false
    }

    /// The start of the memory of an input slice.
    @unsafe
    private struct InputHeader {
        let endpoint: Unmanaged<CoreEndpoint>
        let byteCount: Int
    }

    /// The settings of all transports. They are immutable, so threads can share them.
    nonisolated(unsafe) private static let arguments = unsafe ChannelArguments.server.withArguments {
        unsafe martlet_prepare_arguments($0)
    }

    private let number: UInt64
    private let events: CoreEvents
    private let state = Mutex(State())
    private let heldByteCount = Atomic(0)
    /// The core's output, which the lock of `state` protects, and the output that the loop is sending. They exchange
    /// their memory.
    private let output = UnsafeMutablePointer<grpc_slice_buffer>.allocate(capacity: 2)
    private var taken: UnsafeMutablePointer<grpc_slice_buffer> { unsafe output + 1 }

    /// - Parameter number: The number of the connection, which `grpc_call_get_peer` returns for its calls.
    init(number: UInt64, events: CoreEvents) {
        self.number = number
        self.events = events
        unsafe grpc_slice_buffer_init(output)
        unsafe grpc_slice_buffer_init(taken)
    }

    deinit {
        unsafe grpc_slice_buffer_destroy(output)
        unsafe grpc_slice_buffer_destroy(taken)
        unsafe output.deallocate()
    }

    /// Creates the core's HTTP/2 transport. Only within the core.
    func attach(to server: OpaquePointer) {
        let functions = unsafe martlet_endpoint(
            context: Unmanaged.passRetained(self).toOpaque(),
            read: { context, slices, done in
                let read = Read(slices: UInt(bitPattern: slices), done: UInt(bitPattern: done))
                unsafe CoreEndpoint.from(context).change { state in
                    state.read = read
                    return state.hasEnded || !state.input.isEmpty
                }
            },
            write: { context, slices, done in
                let succeeded = unsafe CoreEndpoint.from(context).write(
                    slices?.assumingMemoryBound(to: grpc_slice_buffer.self))
                unsafe martlet_complete_transfer(done, succeeded)
            },
            shutdown: { unsafe CoreEndpoint.from($0).end() },
            destroy: { context in
                unsafe CoreEndpoint.from(context).change { state in
                    (state.hasEnded, state.isDestroyed) = (true, true)
                    return true
                }
                if let context = unsafe context { unsafe Unmanaged<CoreEndpoint>.fromOpaque(context).release() }
            })
        let isAttached = unsafe martlet_attach_endpoint(
            UnsafeMutableRawPointer(server), Self.arguments, functions, String(number))
        assertAlways(isAttached, "the core accepts transports until its shutdown")
    }

    private static func from(_ context: UnsafeMutableRawPointer?) -> CoreEndpoint {
        guard let context = unsafe context else { unreachable("an endpoint has an owner") }
        return unsafe Unmanaged<CoreEndpoint>.fromOpaque(context).takeUnretainedValue()
    }

    /// Changes the state, and notifies the loop if `body` returns true.
    private func change(_ body: (inout State) -> Bool) {
        if state.withLock({ body(&$0) }) { events.put(endpoint: number) }
    }

    /// Takes the core's slices. Returns false if the endpoint has ended.
    private func write(_ slices: UnsafeMutablePointer<grpc_slice_buffer>?) -> Bool {
        var isOpen = false
        change { state in
            isOpen = !state.hasEnded
            if isOpen { unsafe grpc_slice_buffer_move_into(slices, output) }
            return isOpen
        }
        return isOpen
    }

    /// Size in bytes of the input that the core has not released: incomplete and unread messages, and metadata.
    var inputByteCount: Int { heldByteCount.load(ordering: .relaxed) }

    var hasEnded: Bool { state.withLock { $0.hasEnded } }
    var isDestroyed: Bool { state.withLock { $0.isDestroyed } }

    /// Makes all further reads and writes fail, so that the core ends its calls and destroys the endpoint.
    func end() { change { !exchange(&$0.hasEnded, with: true) } }

    /// Calls `body` with the slices that the core has written, if there are any. They are valid until it returns.
    func takeOutput(_ body: (UnsafeMutableBufferPointer<grpc_slice>) -> Void) {
        state.withLock { _ in if unsafe output.pointee.count > 0 { unsafe grpc_slice_buffer_swap(output, taken) } }
        guard unsafe taken.pointee.count > 0 else { return }
        unsafe body(UnsafeMutableBufferPointer(start: taken.pointee.slices, count: taken.pointee.count))
        unsafe grpc_slice_buffer_reset_and_unref(taken)
    }

    /// Passes input to the core, or keeps it until the core's next read.
    func put(_ fresh: Bytes, _ entry: CoreEntry) {
        var input = fresh
        let (read, hasEnded) = state.withLock { state -> (Read?, Bool) in
            if !state.input.isEmpty { input = exchange(&state.input, with: []) + input }
            if state.read == nil, !state.hasEnded { state.input = input }
            return (state.hasEnded || !input.isEmpty ? state.read.take() : nil, state.hasEnded)
        }
        guard let read else { return }
        if !hasEnded {
            let slice = unsafe countedSlice(input)
            unsafe grpc_slice_buffer_add(UnsafeMutablePointer(bitPattern: read.slices), slice)
        }
        entry.run(announcesCalls: true) {
            unsafe martlet_complete_transfer(UnsafeMutableRawPointer(bitPattern: read.done), !hasEnded)
        }
    }

    /// Returns a copy of the bytes that counts in `inputByteCount` until the core releases its last part.
    private func countedSlice(_ bytes: Bytes) -> grpc_slice {
        let offset = unsafe MemoryLayout<InputHeader>.stride
        let memory = UnsafeMutableRawPointer.allocate(byteCount: offset + bytes.count, alignment: 8)
        unsafe memory.storeBytes(
            of: InputHeader(endpoint: .passRetained(self), byteCount: bytes.count),
            as: InputHeader.self)
        unsafe (memory + offset).copyMemory(from: bytes, byteCount: bytes.count)
        heldByteCount.add(bytes.count, ordering: .relaxed)
        return unsafe grpc_slice_new_with_user_data(
            memory + offset, bytes.count,
            { memory in
                guard let header = unsafe memory?.load(as: InputHeader.self) else { return }
                unsafe header.endpoint.takeRetainedValue().heldByteCount.subtract(header.byteCount, ordering: .relaxed)
                unsafe memory?.deallocate()
            }, memory)
    }
}
