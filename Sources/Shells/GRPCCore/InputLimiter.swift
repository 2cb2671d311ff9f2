internal import CGRPCShim
internal import Certificates
internal import DequeModule
internal import Primitives
internal import Synchronization

/// Pauses client connections that would occupy the gRPC core for too long, and resumes them turn by turn.
///
/// The core calls it for each connection, on any thread. The loop's thread resumes the connections.
/// `CGRPCShim/limited_endpoint.cc` is the part inside the core.
///
/// `@unchecked Sendable`: the table of functions does not change after the initialization.
@safe
final class InputLimiter: @unchecked Sendable {
    private struct PausedConnection {
        /// Address of the `martlet_endpoint`.
        let endpoint: UInt
        /// Time to resume the connection, in nanoseconds on CLOCK_MONOTONIC.
        let resumeTime: UInt64
    }

    /// Paused connections, each queue in the order of its resume times.
    private struct State {
        var nextTurn = Deque<PausedConnection>()
        var delayed = Deque<PausedConnection>()
        var isClosed = false
    }

    /// Name of the channel argument that carries the table of functions.
    static let argument = MARTLET_INPUT_LIMITER_ARGUMENT
    /// Pause in nanoseconds of a connection that has sent too many frames without a request.
    private static let idleFrameDelayNanoseconds: UInt64 = 20_000_000
    /// Time in nanoseconds after which the requests of a turn have taken too long.
    private static let longTurnNanoseconds: UInt64 = 10_000_000
    /// Ratio between the longest and the shortest turn of a connection. The shortest one admits about 75 small requests, so that a
    /// connection that is shared by many clients is usually not paused.
    private static let turnRange = 4

    let limits: FrameLimits
    let output: OutputQueue
    private let waker: GRPCWaker
    /// Nil if the server does not support TLS.
    private let certificates: CertificateStore?
    private let functions: UnsafeMutablePointer<martlet_input_limiter>
    private let turnStart = Atomic<UInt64>(0)
    private let turnLimit: Atomic<Int>
    private let pausedCount = Atomic<Int>(0)
    private let admittedRequestCount = Atomic<Int>(0)
    private let unstartedStreamCount = Atomic<Int>(0)
    private let headerByteCount = Atomic<Int>(0)
    private let state = Mutex(State())

    init(limits: FrameLimits, waker: GRPCWaker, certificates: CertificateStore? = nil) {
        self.limits = limits
        output = OutputQueue(waker: waker)
        turnLimit = Atomic(max(1, limits.turnNanoseconds / Self.turnRange))
        self.certificates = certificates
        self.waker = waker
        unsafe functions = .allocate(capacity: 1)
        unsafe functions.initialize(to: LimitedConnection.functions(of: self))
    }

    deinit {
        unsafe functions.deallocate()
    }

    /// Table of functions for the core, valid as long as the limiter exists.
    var argumentValue: UnsafeMutableRawPointer { unsafe UnsafeMutableRawPointer(functions) }

    /// Start of the loop's current turn, in nanoseconds on CLOCK_MONOTONIC.
    var turn: UInt64 { turnStart.load(ordering: .relaxed) }

    var hasPausedConnections: Bool { pausedCount.load(ordering: .relaxed) > 0 }

    /// Time to resume the next connection, in nanoseconds on CLOCK_MONOTONIC; nil if none is paused.
    var nextResumeTime: UInt64? {
        guard hasPausedConnections else { return nil }
        return state.withLock { state in
            [state.nextTurn.first, state.delayed.first].compactMap { $0?.resumeTime }.min()
        }
    }

    /// Checks the certificates that a client has presented, and reports a rejection.
    func rejectsClient(with presented: Bytes) -> Bool {
        guard !presented.isEmpty, let certificates,
            let reason = certificates.current().certificates.rejection(ofVerifiedClient: presented)
        else { return false }
        certificates.reportRejection(nil, reason)
        return true
    }

    /// Number of complete requests that the core has received.
    var requestCount: Int { admittedRequestCount.load(ordering: .relaxed) }

    func admitted(requestCount: Int) {
        if requestCount != 0 { admittedRequestCount.add(requestCount, ordering: .relaxed) }
    }

    /// Updates the backlog of a connection. Returns false if the connection must be closed, because its backlog is large and that of
    /// all connections exceeds a limit.
    @discardableResult
    func updateBacklog(from old: FrameMeter.Backlog, to new: FrameMeter.Backlog, mayBeBlocked: Bool) -> Bool {
        func update(_ total: borrowing Atomic<Int>, _ old: Int, _ new: Int, limit: Int) -> Bool {
            old == new || total.add(new - old, ordering: .relaxed).newValue <= limit || new <= max(old, limit / 8)
        }
        let streamLimit = mayBeBlocked ? limits.maxTotalUnstartedStreamCount : limits.maxTotalUnblockedStreamCount
        let streamsFit = update(
            unstartedStreamCount, old.unstartedStreamCount, new.unstartedStreamCount, limit: streamLimit)
        let headersFit = update(
            headerByteCount, old.headerByteCount, new.headerByteCount, limit: limits.maxTotalHeaderBlockByteCount)
        return streamsFit && headersFit
    }

    /// Estimated CPU time in nanoseconds that a connection may cause in the current turn.
    var turnNanoseconds: Int { turnLimit.load(ordering: .relaxed) }

    /// Starts a turn of the loop: every connection may use the core again.
    ///
    /// The estimates do not include the execution of requests, which can take much longer. Connections therefore get a short turn at
    /// first, and longer ones while the loop keeps up with their requests.
    ///
    /// - Parameter busyNanoseconds: Time that the requests of the last turn have taken.
    func beginTurn(now: UInt64, busyNanoseconds: UInt64) {
        let shortest = max(1, limits.turnNanoseconds / Self.turnRange)
        let isLonger = hasPausedConnections && busyNanoseconds <= Self.longTurnNanoseconds
        turnLimit.store(isLonger ? min(limits.turnNanoseconds, 2 * turnNanoseconds) : shortest, ordering: .relaxed)
        turnStart.store(now, ordering: .relaxed)
    }

    /// Resumes the first paused connection whose time has come. Returns false if there is none.
    func resumeNext(now: UInt64) -> Bool {
        guard hasPausedConnections else { return false }
        let endpoint: UInt? = state.withLock { state in
            if let first = state.nextTurn.first, first.resumeTime <= now {
                state.nextTurn.removeFirst()
                return first.endpoint
            }
            guard let first = state.delayed.first, first.resumeTime <= now else { return nil }
            state.delayed.removeFirst()
            return first.endpoint
        }
        guard let endpoint else { return false }
        pausedCount.subtract(1, ordering: .relaxed)
        unsafe martlet_endpoint_resume(OpaquePointer(bitPattern: endpoint))
        return true
    }

    /// Postpones the rest of a connection's input. Returns false if the limiter is closed.
    func pause(_ endpoint: UInt, _ delay: FrameMeter.Delay) -> Bool {
        let turn = turn
        let isPaused = state.withLock { state in
            if state.isClosed { return false }
            switch delay {
            case .nextTurn: state.nextTurn.append(PausedConnection(endpoint: endpoint, resumeTime: turn + 1))
            case .idleFrames:
                let time = turn + Self.idleFrameDelayNanoseconds
                state.delayed.append(PausedConnection(endpoint: endpoint, resumeTime: time))
            }
            pausedCount.add(1, ordering: .relaxed)
            return true
        }
        if isPaused { waker.wake() }
        return isPaused
    }

    /// Resumes all connections. Those that would have to be paused again are closed.
    func close() {
        state.withLock { $0.isClosed = true }
        while resumeNext(now: .max) {}
        output.close()
    }
}
