internal import Edge
internal import HTTPMessages
internal import NIOCore
internal import NIOHTTP1
internal import Primitives

/// A connection to a server for consecutive requests.
///
/// ```
///                active             response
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

    private let endpoint: HTTPEndpoint
    private let client: HTTPClient
    private var context: ChannelHandlerContext?
    /// Nil if the connection is idle or closed.
    private var exchange: Exchange?
    private var hasReceivedResponse = false
    private var timer: Scheduled<Void>?

    /// Maximum idle time of a connection. It is shorter than that of the server (`requestTimeoutMilliseconds`), so that
    /// the server rarely closes a connection while a request is being sent.
    private static let maxIdleTime = TimeAmount.seconds(20)

    init(
        to endpoint: HTTPEndpoint, _ request: HTTPClientRequest, _ promise: EventLoopPromise<HTTPClientResponse>,
        client: HTTPClient
    ) {
        self.endpoint = endpoint
        self.client = client
        exchange = Exchange(request: request, promise: promise)
        // The TLS handshake with a frozen server must not extend the request.
        close(after: .milliseconds(request.timeoutMilliseconds), .timeout)
    }

    /// Sends another request on an idle connection.
    func send(_ request: HTTPClientRequest, _ promise: EventLoopPromise<HTTPClientResponse>) {
        exchange = Exchange(request: request, promise: promise)
        send()
    }

    func close() { fail(HTTPClientError.closed) }

    /// Closes the connection and fails its request. If the server closed a reused connection before its response began,
    /// the request is sent again on a new connection.
    func fail(_ error: any Error) {
        timer?.cancel()
        client.closed(self, to: endpoint)
        let (context, exchange) = (context, exchange)
        self.context = nil
        self.exchange = nil
        context?.close(promise: nil)
        guard let exchange else { return }
        if case NetworkError.dial(_, .descriptorsReserved) = error, exchange.request.isRepeatable {
            client.postpone(exchange.request, to: endpoint, exchange.promise)
        } else if hasReceivedResponse, exchange.head == nil, !Self.isClientsDecision(error) {
            client.sendOnNewConnection(exchange.request, to: endpoint, exchange.promise)
        } else {
            exchange.promise.fail(error)
        }
    }

    private static func isClientsDecision(_ error: any Error) -> Bool {
        switch error {
        case HTTPClientError.timeout, HTTPClientError.responseTooLong: true
        default: false
        }
    }

    // MARK: Request

    func channelActive(context: ChannelHandlerContext) {
        guard exchange != nil else { return context.close(promise: nil) }
        self.context = context
        send()
    }

    private func send() {
        guard let context, let request = exchange?.request else { return }
        let head = HTTPClient.head(
            request.method, request.path, endpoint, request.fields, bodyByteCount: request.body?.count)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if let body = request.body {
            let buffer = context.channel.allocator.buffer(bytes: body)
            context.write(wrapOutboundOut(.body(.byteBuffer(buffer))), promise: nil)
        }
        exchange?.sendTime = .now()
        close(after: .milliseconds(request.timeoutMilliseconds), .timeout)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }

    private func close(after time: TimeAmount, _ error: HTTPClientError) {
        timer?.cancel()
        timer = client.eventLoop.assumeIsolated().scheduleTask(in: time) { [self] in fail(error) }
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
        hasReceivedResponse = true
        if head.isKeepAlive, client.keep(self, to: endpoint) {
            close(after: Self.maxIdleTime, .closed)
            client.sendPostponed(to: endpoint)
        } else {
            close()
        }
        // The caller may send another request immediately, so the connection is released first.
        exchange.promise.succeed(
            HTTPClientResponse(
                status: Int(head.status.code), fields: head.headers.map { HTTPField($0.name, $0.value) },
                body: exchange.body, roundTripNanoseconds: exchange.roundTripNanoseconds))
    }

    func channelInactive(context: ChannelHandlerContext) { close() }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { fail(error) }
}
