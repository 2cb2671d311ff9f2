internal import Platform
internal import Replica
internal import Synchronization

/// A member of an etcd cluster that runs in this process.
///
/// ```swift
/// let server = Server(configuration)
/// try await server.start()
/// print(server.clientURLs)
/// server.shutdown()
/// try await server.waitUntilStopped()
/// ```
///
/// The members of a process are independent of each other, and need different data directories and ports. A server
/// does not handle signals, and never exits the process: a member that can no longer
/// guarantee the safety of its data stops, and `waitUntilStopped` throws the reason.
public final class Server: Sendable {
    struct State {
        var hasStarted = false
        var isShutdownRequested = false
        /// Receives shutdown requests; nil until the loop exists.
        var mailbox: LoopMailbox?
        var clientURLs: [ServerURL] = []
        var peerURLs: [ServerURL] = []
    }

    let configuration: ServerConfiguration
    let clock = RealClock()
    let state = Mutex(State())
    private let ready = Milestone()
    private let stopped = Milestone()

    /// Creates a server without starting it.
    public init(_ configuration: ServerConfiguration) {
        self.configuration = configuration
    }

    /// Starts the member on its own threads, and waits until it serves clients.
    ///
    /// A new cluster serves clients once a majority of its members has started. If several of them are in this process,
    /// start them concurrently. Cancelling the task shuts the member down.
    ///
    /// - Throws: `ServerError`. The member has stopped then.
    public func start() async throws {
        try begin()
        startThread(name: "loop") { [self] in _ = runMember({}, { _ in }) }
        try await withTaskCancellationHandler {
            try await ready.wait()
        } onCancel: {
            shutdown()
        }
    }

    /// Runs the member on the current thread until it has stopped. An alternative to `start` for programs that do
    /// nothing else.
    ///
    /// - Parameters:
    ///   - whenReady: Called on the current thread once the member serves clients.
    ///   - whenStopping: Called on the current thread before it waits for the member's other threads, which a blocked
    ///     disk can delay for ever. The process may end from then on. The argument is true after a failure.
    /// - Throws: The reason, unless the member stopped because of a shutdown request or its removal from the cluster.
    public func run(whenReady: @escaping () -> Void = {}, whenStopping: (Bool) -> Void = { _ in }) throws(ServerError) {
        try begin()
        try runMember(whenReady, whenStopping).get()
    }

    private func begin() throws(ServerError) {
        let isFirst = state.withLock { state in
            defer { state.hasStarted = true }
            return !state.hasStarted
        }
        guard isFirst else { throw .startFailed("a server can be started only once") }
    }

    private func runMember(_ whenReady: @escaping () -> Void, _ whenStopping: (Bool) -> Void) -> Result<
        Void, ServerError
    > {
        let ready = ready
        let result = serve(whenStopping: whenStopping) {
            ready.complete(.success(()))
            whenReady()
        }
        if case .failure(let error) = result { ready.complete(.failure(error)) }
        ready.complete(.failure(.shutDown))
        stopped.complete(result)
        return result
    }

    /// URLs on which the member listens for clients, with their actual ports. Empty before the start.
    public var clientURLs: [ServerURL] { state.withLock { $0.clientURLs } }

    /// URLs on which the member listens for other members, with their actual ports. Empty before the start.
    public var peerURLs: [ServerURL] { state.withLock { $0.peerURLs } }

    /// Requests a shutdown and returns immediately. The member transfers its leadership, completes the calls in
    /// progress, and stops.
    public func shutdown() {
        state.withLock { state in
            state.isShutdownRequested = true
            state.mailbox?.put(.shutdownRequested)
        }
    }

    /// Waits until the member has stopped and released its ports and its data directory.
    ///
    /// - Throws: `ServerError`, unless the member stopped because of a shutdown request or its removal from the
    ///   cluster.
    public func waitUntilStopped() async throws { try await stopped.wait() }
}

/// An event that occurs once, and that tasks can wait for.
final class Milestone: Sendable {
    private struct State {
        var result: Result<Void, ServerError>?
        var waiters: [CheckedContinuation<Void, any Error>] = []
    }

    private let state = Mutex(State())

    /// Resumes all waiting tasks. Only the first call has an effect.
    func complete(_ result: Result<Void, ServerError>) {
        let waiters = state.withLock { state in
            guard state.result == nil else { return [] as [CheckedContinuation<Void, any Error>] }
            state.result = result
            defer { state.waiters = [] }
            return state.waiters
        }
        for waiter in waiters { waiter.resume(with: result) }
    }

    /// Waits until the event has occurred.
    ///
    /// - Throws: The error with which it was completed.
    func wait() async throws {
        try await withCheckedThrowingContinuation { continuation in
            let result = state.withLock { state in
                if state.result == nil { state.waiters.append(continuation) }
                return state.result
            }
            if let result { continuation.resume(with: result) }
        }
    }
}

/// The reason why a member is not running.
public enum ServerError: Error, Equatable, CustomStringConvertible {
    /// The member could not start, for example because a port is in use or the cluster rejected it.
    case startFailed(String)
    /// A failure stopped the member, for example a disk error.
    case failed(String)
    /// A shutdown was requested before the member was ready.
    case shutDown

    /// The reason in words.
    public var description: String {
        switch self {
        case .startFailed(let reason): "failed to start: \(reason)"
        case .failed(let reason): "the member had to stop: \(reason)"
        case .shutDown: "the member was shut down before it was ready"
        }
    }
}
