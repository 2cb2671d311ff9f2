import HTTP2Filter
import Primitives

/// Runs one connection through the HTTP/2 filter, between a generated client and two sessions of libnghttp2.
func fuzzHTTP2(_ choices: Choices, _ traffic: Traffic) {
    let connection = FilteredConnection(choices, traffic)
    let closesEarly = choices.oneIn(6)
    while !choices.isEmpty, !connection.filter.isClosed { connection.step() }
    if !closesEarly { connection.complete() }
    connection.close()
}

/// The owner of the filter. The input decides when each party reads and writes, and how many bytes.
private final class FilteredConnection {
    let filter: HTTP2Filter
    private let choices: Choices
    private let traffic: Traffic
    private let context: FilterContext
    private let client: FuzzHTTP2Client
    private var backends: [Backend: FuzzBackend] = [:]
    private var now: UInt64 = 0
    private var hasTimedOut = false
    /// Whether a backend has sent output since the filter began to wait for one. The owner retries only then.
    private var mayReceive = true

    init(_ choices: Choices, _ traffic: Traffic) {
        (self.choices, self.traffic) = (choices, traffic)
        var settings = FilterSettings()
        settings.maxMessageByteCount = choices.pick([100_000, 1000, 5])
        settings.maxConcurrentStreams = choices.pick([.max, .max, 0, 3])
        settings.batchStreamCount = choices.pick([64, 1, 2])
        settings.outputChunkByteCount = choices.pick([256 << 10, 20_000, 1000])
        settings.maxSilentCallCount = choices.pick([1000, 0, 1])
        settings.keepaliveIntervalNanoseconds = 30_000_000_000
        let servesHTTP = !choices.oneIn(4)
        context = FilterContext(settings: settings)
        filter = HTTP2Filter(context, servesHTTP: servesHTTP, now: 0)
        client = FuzzHTTP2Client(choices, limits: settings, servesHTTP: servesHTTP)
        deliver()
    }

    // MARK: Steps

    func step() {
        let open = client.streams.filter(\.isOpen)
        let stream = open.isEmpty ? nil : choices.pick(open)
        switch choices.below(20) {
        case 0...2: client.open()
        case 3, 4: stream.map(client.sendData)
        case 5: stream.map(client.sendShortFrames)
        case 6: stream.map(choices.oneIn(2) ? client.reset : client.end)
        case 7: client.grant(choices.oneIn(2) ? nil : stream, byteCount: 1 + client.length())
        case 8: client.changeSettings()
        case 9: receive(maxCount: 1 + choices.below(300))
        case 10: receive(maxCount: .max)
        case 11, 12: exchangeFrames(with: choices.pick(Backend.allCases), chunkByteCount: 1 + client.length())
        case 13...15: actInBackend()
        case 16: grantOutput()
        case 17: settle()
        case 18: if choices.oneIn(2) { respondInBothBackends() } else { settle() }
        default: causeRareEvent()
        }
    }

    private func actInBackend() {
        guard let backend = backends[choices.pick(Backend.allCases)], !backend.openStreams.isEmpty else { return }
        let id = choices.pick(backend.openStreams)
        switch choices.below(12) {
        case 11: backend.reset(id)
        case 10: backend.ping()
        case 9: backend.grant(id, byteCount: 1 + client.length())
        default:
            backend.respond(
                to: id, byteCount: client.length(), ends: choices.oneIn(3),
                headerByteCount: choices.oneIn(8) ? 20_000 : 1)
        }
    }

    /// Lets the backends compete for the client's window. Only then does the filter hold frames.
    private func respondInBothBackends() {
        for _ in 0..<3 { client.open() }
        for stream in client.streams.suffix(3) {
            client.end(stream)
            client.grant(stream, byteCount: 100_000)
        }
        settle()
        for kind in Backend.allCases {
            guard let backend = backends[kind], let id = backend.openStreams.last else { continue }
            backend.respond(to: id, byteCount: choices.pick([40_000, 33_000, 10]), ends: !choices.oneIn(4))
        }
        settle()
    }

    private func causeRareEvent() {
        switch choices.below(8) {
        case 0: client.ping()
        case 1: client.sendIgnoredFrame()
        case 2: filter.beginDrain(now: now)
        case 3: closeBackend(choices.pick(Backend.allCases))
        case 4, 5:
            now += choices.pick([1, 10, 30]) * 1_000_000_000
            guard now >= filter.deadline else { break }
            filter.tick(now: now)
            assertAlways(filter.deadline > now, "a deadline remains in the past")
            hasTimedOut = filter.isClosed
        default:
            client.isDamaged = true
            choices.edit(&client.output)
        }
        deliver()
    }

    // MARK: Transport

    /// Returns true if the filter has processed input.
    @discardableResult
    private func receive(maxCount: Int) -> Bool {
        guard mayReceive, !filter.isClosed else { return false }
        let input = client.output
        let progress = filter.receive(input.span.extracting(first: maxCount), now: now)
        assertAlways(progress.next != .batch || progress.byteCount > 0, "a batch is empty")
        client.output = Bytes(input[progress.byteCount...])
        traffic.byteCount += progress.byteCount
        mayReceive = progress.next != .backend
        deliver()
        return progress.byteCount > 0
    }

    /// Returns true if the backend has received or sent frames.
    @discardableResult
    private func exchangeFrames(with kind: Backend, chunkByteCount: Int) -> Bool {
        guard let backend = backends[kind] else { return false }
        let hasInput = !backend.input.isEmpty
        let output = backend.exchangeFrames()
        traffic.byteCount += output.count
        for start in stride(from: 0, to: output.count, by: chunkByteCount) {
            var lent: [(offset: Int, bytes: Bytes)] = []
            filter.forward(output.span.extracting(droppingFirst: start).extracting(first: chunkByteCount), from: kind) {
                lent.append((context.clientOutput.count, Bytes(copying: $0.bytes)))
            }
            for (offset, bytes) in lent.reversed() { context.clientOutput.insert(contentsOf: bytes, at: offset) }
            mayReceive = true
        }
        deliver()
        if backend.hasFailed { closeBackend(kind) }
        return hasInput || !output.isEmpty
    }

    @discardableResult
    private func grantOutput() -> Bool {
        let canGrant = filter.canGrantOutput
        filter.grantOutput(now: now, sendingCount: backends[.grpc]?.openStreams.count ?? 0)
        assertAlways(canGrant != (context.grpcInput.isEmpty && context.httpInput.isEmpty), "a grant is not predicted")
        deliver()
        return canGrant
    }

    private func closeBackend(_ kind: Backend) {
        for stream in client.streams where stream.backend == kind && stream.isOpen { stream.isAborted = true }
        backends[kind] = nil
        filter.backendClosed(kind)
        mayReceive = true
        deliver()
    }

    private func deliver() {
        for kind in Backend.allCases where !context[input: kind].isEmpty {
            if backends[kind] == nil { backends[kind] = FuzzBackend(kind, client: client) }
            backends[kind]?.input += exchange(&context[input: kind], with: [])
        }
        client.receive(exchange(&context.clientOutput, with: []))
        assertAlways((0...context.settings.maxSilentCallCount).contains(context.silentCallCount), "silent calls")
    }

    /// Exchanges frames until no party can continue.
    private func settle() {
        for _ in 0..<100_000 {
            var hasProgress = receive(maxCount: .max)
            for kind in Backend.allCases where exchangeFrames(with: kind, chunkByteCount: 1 << 30) {
                hasProgress = true
            }
            if !grantOutput(), !hasProgress { return }
        }
        unreachable("the parties exchange frames forever")
    }

    // MARK: Checks

    /// Opens all windows and completes all streams.
    func complete() {
        for stream in client.streams where stream.isOpen {
            client.flush(stream)
            client.grant(stream, byteCount: 1 << 28)
        }
        settle()
        // Only an exhausted window of the connection may delay a response.
        while !client.isDamaged, !filter.isClosed, client.receiveWindow == 0 {
            client.grant(nil, byteCount: 50_000)
            settle()
        }
        if !client.isDamaged, !filter.isClosed {
            checkProgress()
            checkWindows()
        }
        client.grant(nil, byteCount: 1 << 28)
        for stream in client.streams where stream.isOpen { client.end(stream) }
        settle()
        for kind in Backend.allCases {
            for id in backends[kind]?.openStreams ?? [] { backends[kind]?.respond(to: id, byteCount: 10, ends: true) }
        }
        settle()
        guard !client.isDamaged, !hasTimedOut, !client.hasTooManyPings else { return }
        assertAlways(filter.isClosed == (client.lastAcceptedStream != nil), "only a shutdown closes the connection")
        assertAlways(filter.usedByteCount == 0 || filter.isClosed, "memory remains after the last stream")
        assertAlways(backends.values.allSatisfy { $0.openStreams.isEmpty || filter.isClosed }, "a backend has a stream")
        for stream in client.streams where !stream.isAborted {
            assertAlways(stream.isResponseReceived, "a request has no response")
            guard stream.backend != nil else { continue }
            assertAlways(stream.receivedFields == stream.responseFields, "the fields of a response have changed")
            assertAlways(stream.receivedResponse == stream.response, "a response is incomplete")
        }
    }

    /// Checks that nothing waits in the filter while the windows are open.
    private func checkProgress() {
        assertAlways(client.output.isEmpty && !client.hasPendingSettings, "input has stalled")
        for stream in client.streams where stream.isOpen && !stream.isAborted {
            assertAlways(stream.backend != nil && !stream.isResponseEnded, "the end of a response has stalled")
            assertAlways(stream.receivedResponse == stream.response, "a response has stalled")
            assertAlways(stream.receivedBody == stream.expectedBody, "a request has stalled")
            if stream.isRequestEnded {
                assertAlways(stream.isEndReceived || stream.hasInvalidMessage, "the end of a request has stalled")
            } else if !stream.hasInvalidMessage {
                // The filter ignores all data after an invalid message.
                let window = (1 << 20) + stream.sendCredit
                assertAlways(stream.withheldByteCount <= window / 64, "a window update has stalled")
            }
        }
    }

    /// Checks that the client receives every byte of the backends' window updates. The filter combines small updates,
    /// so the backends first send large ones.
    private func checkWindows() {
        for backend in Backend.allCases.compactMap({ backends[$0] }) {
            for id in backend.openStreams { backend.grant(id, byteCount: 1 << 24) }
        }
        settle()
        for stream in client.streams where stream.isOpen && !stream.isAborted && !stream.isRequestEnded {
            assertAlways(stream.withheldByteCount == 0, "a window has leaked")
        }
    }

    func close() {
        // The client and the backends also allocate the data that they cannot send.
        traffic.byteCount += client.streams.reduce(client.output.count) { $0 + $1.unsent.count + $1.response.count }
        filter.close()
        while !filter.resetStreams() {}
        deliver()
        assertAlways(filter.usedByteCount == filter.heldByteCount && context.silentCallCount == 0, "a stream remains")
        for kind in Backend.allCases {
            exchangeFrames(with: kind, chunkByteCount: 1 << 30)
            assertAlways(backends[kind]?.openStreams.isEmpty != false, "a stream remains in a backend")
            filter.backendClosed(kind)
        }
        assertAlways(filter.usedByteCount == 0, "memory remains after the close")
        for stream in client.streams where !client.isDamaged {
            let isPrefix =
                stream.receivedBody == Bytes(stream.expectedBody.prefix(stream.receivedBody.count))
                && stream.receivedResponse == Bytes(stream.response.prefix(stream.receivedResponse.count))
            assertAlways(isPrefix, "the data of a stream has changed")
        }
    }
}
