internal import HTTPMessages

extension HTTPConnection {
    /// The documentation of `HTTPConnection` shows the transitions.
    enum State {
        case idle
        case reading(HTTPAction)
        case responding
        /// The response is written, except for its end, which would release the next request.
        case blocked
        case streaming(HTTPResponseStream, any HTTPBodyWriter)
        case exchanging(Exchange)
        case upgrading
        /// The last response is written, but not sent yet.
        case finishing
        case closing
    }

    struct Exchange {
        let observer: @Sendable (HTTPExchange.Event) -> Void
        /// Whether the head of a response in several parts was sent.
        var hasBegun = false
        /// Whether the connection has not accepted the latest chunk yet.
        var isBlocked = false
    }
}
