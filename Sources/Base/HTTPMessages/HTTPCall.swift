/// A request that waits for its response. It can be passed to another thread and needs exactly one response.
package struct HTTPCall: Sendable {
    package let request: HTTPRequest
    /// Whether the client has presented a certificate, which the server has verified.
    package let hasVerifiedClient: Bool
    private let deliver: @Sendable (@escaping @Sendable () -> HTTPResponse) -> Void

    /// - Parameter deliver: Receives a closure that creates the response. A server calls it on its own thread.
    package init(
        _ request: HTTPRequest, hasVerifiedClient: Bool = false,
        deliver: @escaping @Sendable (@escaping @Sendable () -> HTTPResponse) -> Void
    ) {
        self.request = request
        self.hasVerifiedClient = hasVerifiedClient
        self.deliver = deliver
    }

    /// Sends the response.
    package func respond(_ response: HTTPResponse) { deliver { response } }

    /// Sends a response that is expensive to create. `make` runs on the server's thread instead of the caller's.
    package func respond(making make: @escaping @Sendable () -> HTTPResponse) { deliver(make) }
}
