package import ClientAPI
package import HTTP
package import HTTPMessages
internal import Primitives
internal import Synchronization

/// Passes the requests to the JSON gateway from the HTTP server to the loop.
package final class GatewayPort: Sendable {
    private let gateway: JSONGateway
    private let post: GatewayPost
    private let conversions: ConversionQueue?
    private let lastNumber = Atomic<GatewayRequest.Number>(0)

    /// - Parameter conversions: Takes the expensive texts; nil converts all of them on the caller's thread.
    package init(gateway: JSONGateway, conversions: ConversionQueue? = nil, post: @escaping GatewayPost) {
        self.gateway = gateway
        self.conversions = conversions
        self.post = post
    }

    /// Returns a port that serves the gateway, and all other paths like another port.
    package func port(access: HTTPAccess, others: HTTPPort) -> HTTPPort {
        let webSockets = WebSocketPort(maxMessageByteCount: gateway.maxBodyByteCount) { [self] connection in
            let request = gateway.request(replacedBy: connection)
            guard case .route(let route)? = gateway.match(request) else { return nil }
            return .init(isStream: route.kind == .bidirectional, request: request) { [self] in open($0, route) }
        }
        return HTTPPort(access: access, webSockets: webSockets) { [self] request, connection in
            switch gateway.match(request) {
            case nil: others.action(request, connection)
            case .response(let response): .respond(response)
            case .route(let route):
                .exchange(maxBodyByteCount: gateway.maxBodyByteCount) { [self] in open($0, route) }
            }
        }
    }

    /// Starts the call for a request, and returns the observer of its client.
    package func open(_ exchange: HTTPExchange, _ route: GatewayRoute) -> @Sendable (HTTPExchange.Event) -> Void {
        let number = lastNumber.add(1, ordering: .relaxed).newValue
        let post: @Sendable (GatewayEvent) -> Void = { [post, network = exchange.network] in post($0, network) }
        convert(exchange.request.body, number, peer: exchange.peer) { [gateway] in
            if let request = gateway.open(exchange, route, number: number) { post(.opened(request)) }
        } reject: { [gateway] in
            gateway.reject(exchange, route, number: number)
        }
        return { [self, peer = exchange.peer] event in
            switch event {
            case .accepted: post(.accepted(number))
            case .message(let message):
                convert(message, number, peer: peer) { [gateway] in
                    for event in gateway.events(message, route, number: number) { post(event) }
                } reject: {
                    post(.dropped(number))
                }
            case .closed:
                guard let conversions else { return post(.closed(number)) }
                conversions.cancel(number: number) { post(.closed(number)) }
            }
        }
    }

    private func convert(
        _ text: Bytes, _ number: GatewayRequest.Number, peer: String, _ convert: @escaping @Sendable () -> Void,
        reject: @escaping @Sendable () -> Void
    ) {
        let cost = JSONGateway.conversionCost(of: text)
        guard let conversions, cost > ConversionQueue.maxImmediateCost else { return convert() }
        conversions.add(
            .init(number: number, convert: convert, reject: reject), byteCount: text.count, cost: cost,
            host: ClientAddress(peer: peer).host)
    }
}
