package import ClientAPI
package import HTTP
package import HTTPMessages
internal import Primitives
internal import Synchronization

/// Passes the requests to the JSON gateway from the HTTP server to the loop.
package final class GatewayPort: Sendable {
    private let gateway: JSONGateway
    private let post: @Sendable (GatewayEvent) -> Void
    private let lastNumber = Atomic<GatewayRequest.Number>(0)

    /// - Parameter post: Schedules an event for `GatewayTransport.deliver`.
    package init(gateway: JSONGateway, post: @escaping @Sendable (GatewayEvent) -> Void) {
        self.gateway = gateway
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
        if let request = gateway.open(exchange, route, number: number) { post(.opened(request)) }
        return { [gateway, post] event in
            switch event {
            case .accepted: post(.accepted(number))
            case .message(let message):
                for event in gateway.events(message, route, number: number) { post(event) }
            case .closed: post(.closed(number))
            }
        }
    }
}
