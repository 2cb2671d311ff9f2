internal import CGRPCShim
internal import DequeModule
internal import Glibc
internal import Synchronization

/// Connections with a long write, which take turns in sending a chunk.
///
/// The core would encrypt and send as much as a client's window permits at once, which can be gigabytes. It adds connections
/// on any thread, and the loop resumes one per poll.
final class OutputQueue: Sendable {
    /// Addresses of the `martlet_endpoint`s; nil after `close`.
    private let endpoints = Mutex<Deque<UInt>?>([])
    /// The sockets of all connections.
    private let descriptors = Mutex<Set<Int32>>([])
    private let waker: GRPCWaker

    init(waker: GRPCWaker) {
        self.waker = waker
    }

    var isEmpty: Bool { endpoints.withLock { $0?.isEmpty ?? true } }

    /// Postpones the rest of a write. Returns false if the queue is closed.
    func append(_ endpoint: UInt) -> Bool {
        let count = endpoints.withLock { endpoints in
            endpoints?.append(endpoint)
            return endpoints?.count
        }
        if count == 1 { waker.wake() }
        return count != nil
    }

    func resumeNext() {
        if let endpoint = endpoints.withLock({ $0?.popFirst() }) { resume(endpoint) }
    }

    func opened(_ descriptor: Int32) { descriptors.withLock { _ = $0.insert(descriptor) } }
    func closed(_ descriptor: Int32) { descriptors.withLock { _ = $0.remove(descriptor) } }

    /// Makes all writes fail. The core closes a connection only after its write, which never ends if the client does not read.
    func abortWrites() {
        descriptors.withLock { for descriptor in $0 { shutdown(descriptor, Int32(SHUT_WR)) } }
    }

    /// Resumes all connections. Writes with further chunks fail.
    func close() {
        for endpoint in endpoints.withLock({ $0.take() }) ?? [] { resume(endpoint) }
    }

    private func resume(_ endpoint: UInt) { unsafe martlet_endpoint_resume_output(OpaquePointer(bitPattern: endpoint)) }
}
