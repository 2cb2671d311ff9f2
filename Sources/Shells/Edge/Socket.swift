internal import CPlatform
internal import Glibc
internal import Primitives

/// A connected, non-blocking socket. It remembers its readiness, so that it makes no system call in vain.
final class Socket {
    let descriptor: Int32
    /// False if a read would block.
    private(set) var mayHaveInput = true
    /// Whether the other side has ended its output, which may not have been read completely.
    private(set) var hasHungUp = false
    /// Whether both directions have ended.
    private(set) var isBroken = false
    private(set) var acceptsOutput = true
    /// The poller that must watch the output from the first incomplete write on; nil if it does so already.
    var inputPoller: Poller?
    /// Output that the system has not accepted, from `unsentStart` on.
    private(set) var unsent: Bytes = []
    private var unsentStart = 0
    /// The error of a write. Later output is dropped.
    private(set) var writeFailure: NetworkError?

    /// Maximum number of parts in one write (`IOV_MAX`).
    private static let maxPartCount = 1024
    /// Capacity in bytes that an idle socket keeps for its output.
    private static let keptByteCount = 1024

    init(_ descriptor: Int32) {
        self.descriptor = descriptor
    }

    func update(_ readiness: martlet_readiness) {
        if readiness.has_input || readiness.has_hung_up { mayHaveInput = true }
        if readiness.has_hung_up { hasHungUp = true }
        if readiness.is_broken { isBroken = true }
        if readiness.accepts_output { acceptsOutput = true }
    }

    // MARK: Input

    /// - Parameter keepsInput: True to leave the bytes for the next read.
    func read(into buffer: UnsafeMutableRawBufferPointer, keepsInput: Bool = false) -> Connection.Input {
        guard mayHaveInput else { return .wouldBlock }
        let count = unsafe recv(descriptor, buffer.baseAddress, buffer.count, keepsInput ? Int32(MSG_PEEK) : 0)
        if count > 0 {
            // Further input causes a new event, but an end that has already arrived does not.
            if count < buffer.count, !hasHungUp, !keepsInput { mayHaveInput = false }
            return .bytes(count)
        }
        if count == 0 { return .end }
        guard errno == EAGAIN else { return .failed(NetworkError(call: "read")) }
        mayHaveInput = false
        return .wouldBlock
    }

    // MARK: Output

    var unsentByteCount: Int { unsent.count - unsentStart }

    /// Frees the output that the system has not accepted.
    func dropOutput() {
        unsent = []
        unsentStart = 0
    }

    /// Adds bytes to the output of the next `flush`.
    func append(_ bytes: UnsafeRawBufferPointer) {
        guard writeFailure == nil else { return }
        // A buffer that may stay for long grows by a quarter instead of doubling, because no budget counts capacity.
        let count = unsent.count + bytes.count
        if !acceptsOutput, count > unsent.capacity { unsent.reserveCapacity(count + unsent.count / 4) }
        unsafe unsent.append(contentsOf: bytes)
    }

    /// Sends bytes directly from their memory, and copies the rest that the system does not accept.
    func write(_ bytes: UnsafeRawBufferPointer) {
        flush()
        let sentCount = unsentByteCount == 0 ? unsafe send(CollectionOfOne(bytes)) : 0
        if sentCount < bytes.count { unsafe append(UnsafeRawBufferPointer(rebasing: bytes[sentCount...])) }
    }

    /// Sends parts directly from their memory, and copies the rest that the system does not accept.
    func write(_ parts: [UnsafeRawBufferPointer]) {
        flush()
        var index = 0
        while unsafe index < parts.count {
            let group = unsafe parts[index..<min(parts.count, index + Self.maxPartCount)]
            var sentCount = unsentByteCount == 0 ? unsafe send(group) : 0
            for position in unsafe group.indices {
                let part = unsafe group[position]
                if sentCount < part.count { unsafe append(UnsafeRawBufferPointer(rebasing: part[sentCount...])) }
                sentCount = max(0, sentCount - part.count)
            }
            index += unsafe group.count
        }
    }

    /// Sends as much of the unsent output as the system accepts.
    func flush() {
        guard unsentByteCount > 0 else { return }
        unsentStart += unsafe unsent.withUnsafeBytes {
            unsafe send(CollectionOfOne(UnsafeRawBufferPointer(rebasing: $0[unsentStart...])))
        }
        if unsentByteCount == 0 || writeFailure != nil {
            unsent.removeAll(keepingCapacity: unsent.capacity <= Self.keptByteCount)
            unsentStart = 0
        } else if unsentStart > unsentByteCount {
            // A new buffer, because no budget counts the capacity of the old one.
            unsent = Bytes(unsent[exchange(&unsentStart, with: 0)...])
        }
    }

    /// Returns the number of bytes that the system has accepted.
    private func send(_ parts: some RandomAccessCollection<UnsafeRawBufferPointer>) -> Int {
        guard acceptsOutput, writeFailure == nil else { return 0 }
        var byteCount = 0
        let count = unsafe withUnsafeTemporaryAllocation(of: iovec.self, capacity: parts.count) { vectors in
            for (position, index) in parts.indices.enumerated() {
                let part = unsafe parts[index]
                unsafe vectors[position] = iovec(
                    iov_base: UnsafeMutableRawPointer(mutating: part.baseAddress), iov_len: part.count)
                byteCount += part.count
            }
            var message = unsafe msghdr()
            unsafe (message.msg_iov, message.msg_iovlen) = (vectors.baseAddress, parts.count)
            return unsafe sendmsg(descriptor, &message, Int32(MSG_NOSIGNAL))
        }
        if count < 0, errno != EAGAIN { writeFailure = NetworkError(call: "write") }
        if count < byteCount {
            acceptsOutput = false
            inputPoller.take()?.watchOutput(of: descriptor)
        }
        return max(0, count)
    }
}
