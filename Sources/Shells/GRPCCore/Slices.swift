internal import CGRPC
internal import HTTP2Filter
internal import Primitives

extension UnsafeRawBufferPointer {
    /// Creates a buffer with the bytes of a slice, valid as long as the slice stays at its address.
    init(slice: UnsafeMutablePointer<grpc_slice>) {
        unsafe self.init(start: martlet_slice_start(slice), count: martlet_slice_length(slice))
    }
}

extension Array where Element == UInt8 {
    /// Creates a copy of the bytes of a slice.
    init(copying slice: UnsafePointer<grpc_slice>) {
        // The slice is only read, although the core's macros require a mutable one.
        self = unsafe Bytes(UnsafeRawBufferPointer(slice: UnsafeMutablePointer(mutating: slice)))
    }
}

/// Creates slices for the core to send.
enum Slices {
    /// Minimum length in bytes of a message that is lent to the core. Copying is cheaper for shorter messages.
    static let lendingByteCount = 16 * 1024

    /// Creates a slice with a copy of the bytes.
    static func copy(_ bytes: RawSpan) -> grpc_slice {
        unsafe bytes.withUnsafeBytes { buffer in
            guard let start = buffer.baseAddress else { return unsafe grpc_empty_slice() }
            return unsafe grpc_slice_from_copied_buffer(start, buffer.count)
        }
    }

    /// Creates a slice with a copy of two parts.
    static func join(_ first: RawSpan, _ second: RawSpan) -> grpc_slice {
        var slice = unsafe grpc_slice_malloc(first.byteCount + second.byteCount)
        unsafe withUnsafeMutablePointer(to: &slice) { slice in
            let target = unsafe UnsafeMutableRawBufferPointer(mutating: UnsafeRawBufferPointer(slice: slice))
            unsafe first.withUnsafeBytes { unsafe target.copyMemory(from: $0) }
            let rest = unsafe UnsafeMutableRawBufferPointer(rebasing: target[first.byteCount...])
            unsafe second.withUnsafeBytes { unsafe rest.copyMemory(from: $0) }
        }
        return unsafe slice
    }

    /// Creates a slice with a copy of a short message, or with a reference to a long one.
    static func copyOrLend(_ bytes: Bytes) -> grpc_slice {
        unsafe bytes.count < lendingByteCount ? copy(bytes.span.bytes) : lend(bytes)
    }

    /// Creates a slice for each part of a body. The body is retained until the core has released all of them.
    static func lend(_ body: LargeBody, _ take: (grpc_slice) -> Void) {
        let owner = unsafe grpc_slice_new_with_user_data(
            nil, 0, { unsafe Unmanaged<LargeBody>.fromOpaque($0!).release() }, Unmanaged.passRetained(body).toOpaque())
        unsafe body.bytes.forEachPart { part in
            if part.count > 0 { unsafe take(martlet_slice_sharing(owner, part.baseAddress, part.count)) }
        }
        unsafe grpc_slice_unref(owner)
    }

    /// Calls `body` with the bytes of slices in order. Short slices, of which the core writes about ten per response,
    /// are joined in temporary memory. Only runs of at least `HTTP2Filter.minLentByteCount` bytes are the slices' own
    /// memory.
    static func forEachRun(of slices: UnsafeMutableBufferPointer<grpc_slice>, _ body: (UnsafeRawBufferPointer) -> Void)
    {
        guard let first = slices.baseAddress else { return }
        unsafe withUnsafeTemporaryAllocation(byteCount: HTTP2Filter.minLentByteCount - 1, alignment: 1) { joined in
            var count = 0
            for index in 0..<slices.count {
                let bytes = unsafe UnsafeRawBufferPointer(slice: first + index)
                if count > 0, count + bytes.count > joined.count {
                    unsafe body(UnsafeRawBufferPointer(rebasing: joined[..<exchange(&count, with: 0)]))
                }
                guard bytes.count <= joined.count else {
                    unsafe body(bytes)
                    continue
                }
                unsafe UnsafeMutableRawBufferPointer(rebasing: joined[count...]).copyMemory(from: bytes)
                count += bytes.count
            }
            if count > 0 { unsafe body(UnsafeRawBufferPointer(rebasing: joined[..<count])) }
        }
    }

    /// Keeps an array alive until the core has sent it.
    private final class LentBytes {
        let bytes: Bytes

        init(_ bytes: Bytes) { self.bytes = bytes }
    }

    /// Creates a slice with a reference to the bytes.
    static func lend(_ bytes: Bytes) -> grpc_slice {
        let lent = LentBytes(bytes)
        // The pointer stays valid outside the closure: the object owns the array, and nothing changes it until the core
        // calls back from any thread.
        return unsafe lent.bytes.withUnsafeBytes { buffer in
            unsafe grpc_slice_new_with_user_data(
                UnsafeMutableRawPointer(mutating: buffer.baseAddress), buffer.count,
                { unsafe Unmanaged<LentBytes>.fromOpaque($0!).release() },
                Unmanaged.passRetained(lent).toOpaque())
        }
    }
}
