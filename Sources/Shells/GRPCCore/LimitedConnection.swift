internal import CGRPCShim
internal import Primitives

/// The limiter's state for one client connection. The core's endpoint of the connection owns it.
///
/// The core has at most one read of a connection outstanding, so that calls never overlap.
final class LimitedConnection {
    private let limiter: InputLimiter
    private let descriptor: Int32
    private var meter: FrameMeter
    /// Whether the client's certificates were rejected. The connection closes at the first input.
    private let isRejected: Bool
    /// Whether the connection has too many unfinished requests. No further input is admitted.
    private var isExcessive = false

    private init(limiter: InputLimiter, descriptor: Int32, certificates: Bytes) {
        self.descriptor = descriptor
        limiter.output.opened(descriptor)
        self.limiter = limiter
        isRejected = limiter.rejectsClient(with: certificates)
        meter = FrameMeter(limits: limiter.limits)
    }

    deinit {
        limiter.output.closed(descriptor)
        // The core has ended these streams without frames, and they have arrived at the loop as requests without a message.
        limiter.admitted(requestCount: meter.openStreamCount)
        limiter.updateBacklog(from: meter.backlog, to: FrameMeter.Backlog(), mayBeBlocked: false)
    }

    /// The functions that the core's endpoints call.
    static func functions(of limiter: InputLimiter) -> martlet_input_limiter {
        unsafe martlet_input_limiter(
            context: Unmanaged.passUnretained(limiter).toOpaque(),
            open: { context, descriptor, certificates in
                guard let context = unsafe context else { unreachable("the table has no limiter") }
                let limiter = unsafe Unmanaged<InputLimiter>.fromOpaque(context).takeUnretainedValue()
                let text = unsafe certificates.map { unsafe Bytes(text: String(cString: $0)) } ?? []
                let connection = LimitedConnection(limiter: limiter, descriptor: descriptor, certificates: text)
                return unsafe Unmanaged.passRetained(connection).toOpaque()
            },
            admit: { connection, start, count, writeCount in
                let bytes = unsafe UnsafeBufferPointer(start: start, count: count).span
                return unsafe LimitedConnection.from(connection).admit(bytes, writeCount: Int(writeCount))
            },
            pause: { connection, endpoint in
                guard let endpoint = unsafe endpoint else { unreachable("a pause without an endpoint") }
                return unsafe LimitedConnection.from(connection).pause(endpoint) ? 1 : 0
            },
            pause_output: { connection, endpoint in
                unsafe LimitedConnection.from(connection).limiter.output.append(UInt(bitPattern: endpoint)) ? 1 : 0
            },
            finish: { connection, endpoint in
                unsafe LimitedConnection.from(connection).finish(endpoint)
            },
            close: { connection in
                guard let connection = unsafe connection else { return }
                unsafe Unmanaged<LimitedConnection>.fromOpaque(connection).release()
            })
    }

    private static func from(_ connection: UnsafeMutableRawPointer?) -> LimitedConnection {
        guard let connection = unsafe connection else { unreachable("an endpoint has no connection") }
        return unsafe Unmanaged<LimitedConnection>.fromOpaque(connection).takeUnretainedValue()
    }

    /// Returns how many of the bytes the core may process now, or -1 to close the connection.
    private func admit(_ bytes: Span<UInt8>, writeCount: Int) -> Int {
        if isRejected { return -1 }
        if isExcessive { return 0 }
        let (requestCount, backlog) = (meter.requestCount, meter.backlog)
        let count = meter.admit(
            bytes, turn: limiter.turn, turnNanoseconds: limiter.turnNanoseconds, writeCount: writeCount)
        limiter.admitted(requestCount: meter.requestCount - requestCount)
        isExcessive = !limiter.updateBacklog(from: backlog, to: meter.backlog, mayBeBlocked: meter.mayBeBlocked)
        return count ?? -1
    }

    /// Postpones the rest of the input. Returns false to close the connection.
    ///
    /// The core does not notice that the client of a paused connection is gone. The input that exceeds a limit is then dropped.
    private func pause(_ endpoint: OpaquePointer) -> Bool {
        if isExcessive { return false }
        let delay = meter.delay ?? .nextTurn
        if delay == .idleFrames, unsafe martlet_endpoint_has_closed_peer(endpoint) != 0 { return false }
        return limiter.pause(UInt(bitPattern: endpoint), delay)
    }

    /// Replaces the rest of the input with frames that end the open streams turn by turn.
    private func finish(_ endpoint: OpaquePointer?) {
        isExcessive = false
        let frames = meter.resets()
        unsafe frames.withUnsafeBufferPointer { unsafe martlet_endpoint_replace(endpoint, $0.baseAddress, $0.count) }
    }
}
