internal import Edge
internal import HTTPMessages
internal import NIOCore
internal import NIOHTTP1
internal import Primitives

/// A connection to a server for consecutive requests.
///
/// ```
///      +----------------------------------------+ active, and no request waits
///      |         active             response    v
///   connecting ---------> waiting -----------> idle ---> closed, by the server or after `maxIdleTime`
///      | failed            |  ^                 |
///      v                   |  +-----------------+
///    closed <--------------+ timeout, lost        next request
/// ```
final class HTTPClientConnection: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias OutboundOut = HTTPClientRequestPart

    /// The current request and the received part of its response.
    private struct Exchange {
        let request: HTTPClientRequest
        let promise: EventLoopPromise<HTTPClientResponse>
        var sendTime = NIODeadline.now()
        var head: HTTPResponseHead?
        var body: Bytes = []
        var roundTripNanoseconds: Int64 = 0

        mutating func begin(_ head: HTTPResponseHead) {
            self.head = head
            roundTripNanoseconds = (NIODeadline.now() - sendTime).nanoseconds
        }
    }

    private let pool: HTTPConnectionPool
    /// Not nil while the connection is connecting.
    private var cancelDial: Dialer.Cancellation?
    private var context: ChannelHandlerContext?
    private var exchange: Exchange?
    /// Whether the server may have closed the connection for its idleness.
    private var hasBeenIdle = false
    private var isClosed = false
    private var timer: Scheduled<Void>?
    private let dialTime = NIODeadline.now()
    /// Time from the sending of a cancelled request in which its response still saves the connection: a second, and
    /// the duration of the handshakes. Impatient clients would otherwise need a new connection for each request.
    private var graceTime = TimeAmount.seconds(1)

    /// The request that waits for its response.
    var request: HTTPClientRequest? { exchange?.request }

    /// Maximum idle time of a connection. It is shorter than that of the server (`requestTimeoutMilliseconds`), so that
    /// the server rarely closes a connection while a request is being sent.
    private static let maxIdleTime = TimeAmount.seconds(20)

    init(in pool: HTTPConnectionPool) {
        self.pool = pool
    }

    /// - Parameter isOptional: See `Dialer.connect`.
    func open(isOptional: Bool) {
        let dial = pool.client.dial(pool.endpoint, isOptional: isOptional, self)
        cancelDial = dial.cancel
        dial.channel.assumeIsolated().whenFailure { [self] error in
            cancelDial = nil
            fail(error)
        }
    }

    /// Sends a request as soon as the connection is open. It must have no other one.
    func send(_ request: HTTPClientRequest, _ promise: EventLoopPromise<HTTPClientResponse>) {
        assertAlways(exchange == nil && !isClosed, "only a free connection receives a request")
        exchange = Exchange(request: request, promise: promise)
        // The TLS handshake with a frozen server must not extend the request.
        close(after: .milliseconds(request.timeoutMilliseconds), .timeout)
        write()
    }

    func becomeIdle() {
        hasBeenIdle = true
        close(after: Self.maxIdleTime, .closed)
    }

    /// Fails the request with `cancelled`, unless its response arrives within the grace time.
    func cancelRequest() {
        guard context != nil, let end = exchange.map({ $0.sendTime + graceTime }), end > .now() else {
            return fail(HTTPClientError.cancelled)
        }
        close(after: end - .now(), .cancelled)
    }

    func close() { fail(HTTPClientError.closed) }

    /// Closes the connection and fails its request. If the server closed a reused connection before its response began,
    /// the request is sent again on a new connection.
    func fail(_ error: any Error) {
        guard !isClosed else { return }
        isClosed = true
        timer?.cancel()
        let exchange = exchange.take()
        cancelDial.take()?()
        context.take()?.close(promise: nil)
        pool.remove(self, error: error)
        guard let exchange else { return }
        if case NetworkError.dial(_, .descriptorsReserved) = error, exchange.request.isRepeatable {
            pool.client.send(exchange.request, to: pool.endpoint, needsNewConnection: false, exchange.promise)
        } else if hasBeenIdle, exchange.head == nil, !Self.isClientsDecision(error) {
            pool.client.send(exchange.request, to: pool.endpoint, needsNewConnection: true, exchange.promise)
        } else {
            exchange.promise.fail(error)
        }
    }

    private static func isClientsDecision(_ error: any Error) -> Bool {
        switch error {
        case HTTPClientError.timeout, HTTPClientError.responseTooLong, HTTPClientError.cancelled: true
        default: false
        }
    }

    // MARK: Request

    func channelActive(context: ChannelHandlerContext) {
        guard !isClosed else { return context.close(promise: nil) }
        (self.context, cancelDial) = (context, nil)
        graceTime += .now() - dialTime
        if exchange == nil { pool.release(self) } else { write() }
    }

    private func write() {
        guard let context, let request else { return }
        let head = HTTPClient.head(
            request.method, request.path, pool.endpoint, request.fields, bodyByteCount: request.body?.count)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if let body = request.body {
            let buffer = context.channel.allocator.buffer(bytes: body)
            context.write(wrapOutboundOut(.body(.byteBuffer(buffer))), promise: nil)
        }
        exchange?.sendTime = .now()
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }

    private func close(after time: TimeAmount, _ error: HTTPClientError) {
        timer?.cancel()
        timer = pool.client.eventLoop.assumeIsolated().scheduleTask(in: time) { [self] in fail(error) }
    }

    // MARK: Response

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard exchange != nil else { return close() }
        switch unwrapInboundIn(data) {
        case .head(let head): exchange?.begin(head)
        case .body(let chunk): receive(chunk)
        case .end: finish()
        }
    }

    private func receive(_ chunk: ByteBuffer) {
        guard let limit = exchange?.request.maxResponseByteCount, let count = exchange?.body.count,
            count + chunk.readableBytes <= limit
        else { return fail(HTTPClientError.responseTooLong) }
        exchange?.body += chunk.readableBytesView
    }

    private func finish() {
        guard let exchange, let head = exchange.head else { return }
        self.exchange = nil
        hasBeenIdle = true
        if head.isKeepAlive { pool.release(self) } else { close() }
        // The caller may send another request immediately, so the connection is released first.
        exchange.promise.succeed(
            HTTPClientResponse(
                status: Int(head.status.code), fields: head.headers.map { HTTPField($0.name, $0.value) },
                body: exchange.body, roundTripNanoseconds: exchange.roundTripNanoseconds))
    }

    func channelInactive(context: ChannelHandlerContext) { close() }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(error) }
}
