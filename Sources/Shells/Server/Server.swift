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
