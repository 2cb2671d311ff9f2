internal import CGRPC
internal import DequeModule
internal import Edge
internal import HTTP2Filter
internal import Primitives

/// Moves the bytes of one HTTP/2 connection between its socket, its filter and the backends. Used only on the loop's
/// thread.
///
/// ```
///   socket <──> HTTP2Filter <──┬──> CoreEndpoint <──> gRPC core
///                              └──> pipe <──> HTTP server, on its own thread
/// ```
///
/// A backend is connected with the first request for it, so that an idle connection needs little memory.
@safe
final class ClientConnection {
    private enum Phase {
        case open
        /// The last frame is written. Input is discarded until the client closes the connection, or until the deadline.
        /// With unread input, the system would reset the connection and drop the last output.
        case lingering(deadline: UInt64, undeliveredByteCount: Int)
        case closed
    }

    /// Time in nanoseconds for which a closing connection waits for its client, as in grpc-go.
    private static let lingerNanoseconds: UInt64 = 1_000_000_000

    let number: UInt64
    let socket: Connection
    /// The client's address in the format of `CallTransport.peer`.
    private(set) lazy var peer = socket.origin.peer
    /// Whether the connection is in the server's queue of turns.
    var isQueued = false
    /// Whether the connection is in the server's `earlyConnections`.
    var isQueuedEarly = false
    /// Completed reads that wait, at most one per stream. The connection stays in the queue of turns meanwhile.
    /// A read does not keep the slot of a call that ends, because no budget counts such a call.
    var reads = Deque<(call: CallID, succeeded: Bool)>()
    /// Time in nanoseconds spent on stream messages since the connection's last turn.
    var earlyNanoseconds: UInt64 = 0
    /// Number of assigned messages in the core, and the batches that wait for them, by slot.
    var sendingCount = 0
    var waitingMessages = ArrivalOrder<GRPCServer.GatheredBatch>()
    /// The value of `usedByteCount` in the server's total.
    var countedByteCount = 0
    /// The part of `countedByteCount` that is not trusted.
    var countedUntrustedByteCount = 0
    /// Estimated memory in bytes of the trusted streams (`GRPCServer.trust`).
    var trustedStreamByteCount = 0
    /// The value of `closedByteCount` in the server's total.
    var countedClosedByteCount = 0

    private unowned let server: GRPCServer
    private let context: FilterContext
    private let filter: HTTP2Filter
    private let httpServer: (any ConnectionSink)?
    private var phase = Phase.open
    private var timer: (handle: Poller.Timer, time: UInt64)?
    /// Input from the client that the filter has not processed, and the condition for the next batch.
    private var input: Bytes = []
    private var next = HTTP2Filter.Progress.Next.input
    private var endpoint: CoreEndpoint?
    private var pipe: Connection?
    /// An incomplete frame from the pipe.
    private var pipeInput: Bytes = []
    private var hasStreamsToReset = true
    /// The server's first frames, which share a write with the output of the first turn; nil after that.
    private var preface: Bytes?

    /// - Parameter httpServer: Takes the requests that are not gRPC calls; nil rejects them.
    init(_ socket: Connection, number: UInt64, httpServer: (any ConnectionSink)?, of server: GRPCServer) {
        self.socket = socket
        self.number = number
        self.httpServer = httpServer
        self.server = server
        context = server.filterContext
        filter = HTTP2Filter(context, servesHTTP: httpServer != nil, now: server.now)
        if !socket.attach(to: server.poller, reportsStart: false, { [self] in server.schedule(self) }) { abort() }
        preface = context.clientOutput.map(\.self)
        context.clientOutput.removeAll(keepingCapacity: true)
        updateTimer()
    }

    /// Estimated memory in bytes that an eviction frees, or moves to `closedByteCount`.
    var usedByteCount: Int { (filter.isClosed ? 0 : stateByteCount) + socket.unsentByteCount }

    /// Estimated memory in bytes that a closed connection keeps while it resets its streams or lingers.
    ///
    /// Lingering does not count during a shutdown: it delivers the last responses, and no new connections arrive.
    var closedByteCount: Int {
        filter.isClosed && (hasStreamsToReset || !socket.isClosed && !server.isDraining) ? stateByteCount : 0
    }

    /// Estimated memory in bytes of the connection and its requests, without the socket's output.
    private var stateByteCount: Int {
        baseByteCount + filter.keptByteCount + filter.usedByteCount + input.count + (endpoint?.inputByteCount ?? 0)
            + (pipe?.unsentByteCount ?? 0)
    }

    /// Estimated memory in bytes that the connection needs for its trusted streams, including its output. It can exceed
    /// `usedByteCount` until the core has ended the streams that the filter has closed.
    var trustedByteCount: Int {
        guard trustedStreamByteCount > 0 else { return 0 }
        return baseByteCount + filter.keptByteCount + trustedStreamByteCount + filter.heldByteCount
            + socket.unsentByteCount
    }

    /// Memory in bytes of a new connection with gRPC 1.51. A hostile client can reach about twice as much with its
    /// header tables and an incomplete TLS record.
    private var baseByteCount: Int { socket.origin.isSecure ? (48 << 10) + socket.chainByteCount : 32 << 10 }

    /// Whether the connection has no streams.
    var isIdle: Bool { filter.usedByteCount == 0 }

    /// Whether the connection needs another turn without a further event.
    var hasWork: Bool {
        if filter.isClosed { return hasStreamsToReset || socket.mayHaveInput }
        let hasInput =
            switch next {
            case .input: socket.mayHaveInput
            case .batch: true
            case .backend: false
            }
        return hasInput && acceptsInput
            || socket.unsentByteCount == 0 && filter.canGrantOutput || pipe?.mayHaveInput == true
    }

    /// Whether the socket is closed and the core has ended all calls.
    var isFinished: Bool { socket.isClosed && !hasStreamsToReset && endpoint?.isDestroyed != false }

    /// Responses wait in the backends while the client does not read. Only the frames that its input causes can exceed
    /// this limit.
    private var maxUnsentByteCount: Int { 4 * context.settings.outputChunkByteCount }

    private var acceptsInput: Bool { socket.unsentByteCount + (pipe?.unsentByteCount ?? 0) <= maxUnsentByteCount }

    // MARK: Turns

    /// Processes one batch of input, and lets the backends send one chunk of output.
    func takeTurn() {
        socket.flush()
        pipe?.flush()
        readPipe()
        if filter.isClosed {
            discardInput()
        } else if socket.isBroken {
            abort()
        } else if acceptsInput, !socket.hasHungUp || next != .backend {
            // A client could otherwise open and reset streams faster than their messages are handled.
            if reads.count <= context.settings.batchStreamCount { receive() }
        } else if socket.hasHungUp {
            abort()
        }
        if filter.isClosed, hasStreamsToReset { hasStreamsToReset = !filter.resetStreams() }
        if socket.unsentByteCount == 0 { filter.grantOutput(now: server.now, sendingCount: sendingCount) }
        deliver()
    }

    private func receive() {
        let buffer = unsafe server.poller.readBuffer
        var count = 0
        if case .input = next {
            switch unsafe socket.read(into: buffer) {
            case .bytes(let readCount): count = readCount
            case .wouldBlock: return
            case .end, .failed: return abort()
            }
        }
        let fresh = unsafe UnsafeBufferPointer(rebasing: buffer[..<count])
        if input.isEmpty {
            let progress = unsafe filter.receive(fresh.span, now: server.now)
            if progress.byteCount < count { unsafe input = Bytes(fresh[progress.byteCount...]) }
            next = progress.next
        } else {
            var all = exchange(&input, with: [])
            unsafe all += fresh
            let progress = filter.receive(all.span, now: server.now)
            all.removeFirst(progress.byteCount)
            // A short rest must not keep the storage of a long input.
            input = all.count < all.capacity / 4 ? all.map(\.self) : all
            next = progress.next
        }
    }

    // MARK: Output

    /// Exchanges the pending data with the core, and sends the filter's output to its destinations.
    func deliver() {
        if let preface = preface.take() { context.clientOutput.insert(contentsOf: preface, at: 0) }
        if endpoint == nil, !context.grpcInput.isEmpty { endpoint = server.openEndpoint(number: number) }
        unsafe endpoint?.takeOutput { slices in
            unsafe forward(from: .grpc) { unsafe Slices.forEachRun(of: slices, $0) }
        }
        endpoint?.put(context.grpcInput, server.entry)
        if !context.grpcInput.isEmpty { context.grpcInput.removeAll(keepingCapacity: true) }
        writePipe()
        if endpoint?.hasEnded == true { filter.close(.internalError) }
        if filter.heldByteCount > maxUnsentByteCount { filter.close(.enhanceYourCalm) }
        if !context.clientOutput.isEmpty {
            socket.write(context.clientOutput)
            context.clientOutput.removeAll(keepingCapacity: true)
        }
        if socket.writeFailure != nil { abort() }
        if filter.isClosed { continueClosing() }
        updateTimer()
        server.updated(self)
    }

    /// Passes chunks of a backend's output through the filter, and sends the result without copying long data.
    private func forward(from backend: Backend, _ chunks: ((UnsafeRawBufferPointer) -> Void) -> Void) {
        var lent: [(offset: Int, bytes: UnsafeRawBufferPointer)] = unsafe []
        unsafe chunks { chunk in
            unsafe filter.forward(chunk.assumingMemoryBound(to: UInt8.self).span, from: backend) { part in
                unsafe lent.append((context.clientOutput.count, part.withUnsafeBytes { unsafe $0 }))
            }
        }
        if case .backend = next { next = .batch }
        unsafe context.clientOutput.withUnsafeBytes { own in
            guard unsafe !lent.isEmpty else { return unsafe socket.write(own) }
            var parts: [UnsafeRawBufferPointer] = unsafe []
            unsafe parts.reserveCapacity(2 * lent.count + 1)
            var start = 0
            for index in unsafe lent.indices {
                let end = unsafe lent[index].offset
                if start < end { unsafe parts.append(UnsafeRawBufferPointer(rebasing: own[start..<end])) }
                unsafe parts.append(lent[index].bytes)
                start = end
            }
            if start < own.count { unsafe parts.append(UnsafeRawBufferPointer(rebasing: own[start...])) }
            unsafe socket.write(parts)
        }
        context.clientOutput.removeAll(keepingCapacity: true)
    }

    // MARK: HTTP server

    private func writePipe() {
        guard !context.httpInput.isEmpty else { return }
        if pipe == nil, !filter.isClosed, let httpServer, let (near, far) = Connection.pair(for: socket),
            near.attach(to: server.poller, { [self] in server.schedule(self) })
        {
            pipe = near
            httpServer.take(far, speaking: .filteredHTTP2)
        }
        guard let pipe else { return closePipe() }
        pipe.write(exchange(&context.httpInput, with: []))
    }

    private func readPipe() {
        let buffer = unsafe server.poller.readBuffer
        switch unsafe pipe?.read(into: buffer) {
        case .bytes(let count)?:
            let all = unsafe pipeInput + buffer[..<count]
            let completeCount = FrameHeader.completeByteCount(of: all.span)
            unsafe all.withUnsafeBytes { bytes in
                unsafe forward(from: .http) { unsafe $0(UnsafeRawBufferPointer(rebasing: bytes[..<completeCount])) }
            }
            pipeInput = Bytes(all[completeCount...])
        case .end?, .failed?: closePipe()
        case .wouldBlock?, nil: break
        }
    }

    private func closePipe() {
        pipe.take()?.close()
        pipeInput = []
        filter.backendClosed(.http)
        if case .backend = next { next = .batch }
    }

    // MARK: Time

    private func updateTimer() {
        let time: UInt64 =
            switch phase {
            case .open: filter.deadline
            case .lingering(let deadline, _): deadline
            case .closed: .max
            }
        // Most input postpones the deadline. The timer then expires early, which is cheaper than replacing it.
        guard time == .max || time < timer?.time ?? .max else { return }
        if let timer = timer.take() { server.poller.cancel(timer.handle) }
        guard time != .max else { return }
        timer = (server.poller.schedule(at: time) { [self] isDue in if isDue { expire() } }, time)
    }

    private func expire() {
        timer = nil
        let now = Poller.time()
        // Unread input may be the response to a ping.
        if !isQueued { filter.tick(now: now) }
        if case .lingering(let deadline, let earlierCount) = phase, now >= deadline {
            // The server's own timeout ends a shutdown.
            let isSending =
                socket.unsentByteCount > 0 || (1..<max(1, earlierCount)).contains(socket.undeliveredByteCount)
            if server.isDraining, isSending { linger() } else { abort() }
        }
        deliver()
    }

    // MARK: Closing

    func beginDrain() {
        filter.beginDrain(now: server.now)
        deliver()
    }

    /// Number of open streams once no new ones are accepted; nil before that, and after the close.
    var drainingStreamCount: Int? { filter.drainingStreamCount }

    /// Closes the connection because it uses too much memory.
    func evict() {
        filter.close(.enhanceYourCalm, text: "too_much_memory")
        deliver()
        // A client that does not read would keep its output in memory while the connection lingers.
        guard socket.unsentByteCount > 0 else { return }
        abort()
        deliver()
    }

    /// Frees a part of `closedByteCount`: a batch of streams, and after the last batch the lingering socket.
    func release() {
        assertAlways(filter.isClosed, "only a closed connection is released")
        if hasStreamsToReset { hasStreamsToReset = !filter.resetStreams() } else { abort() }
        deliver()
    }

    /// Closes the connection, and makes the core cancel all of its calls at once.
    func cancelCalls() {
        abort()
        filter.backendClosed(.grpc)
        hasStreamsToReset = false
        deliver()
    }

    private func abort() {
        filter.close()
        socket.close()
        phase = .closed
    }

    private func continueClosing() {
        if case .open = phase {
            socket.closeOutput()
            linger()
        }
        input = []
        closePipe()
        if !hasStreamsToReset { endpoint?.end() }
    }

    private func linger() {
        phase = .lingering(
            deadline: Poller.time() + Self.lingerNanoseconds, undeliveredByteCount: socket.undeliveredByteCount)
    }

    private func discardInput() {
        switch unsafe socket.read(into: server.poller.readBuffer) {
        case .end, .failed: abort()
        case .bytes, .wouldBlock: break
        }
    }
}
