internal import NIOCore
internal import NIOHTTP1

/// Reason for a missing response, other than a `NetworkError`.
package enum HTTPClientError: Error {
    case timeout
    /// The server closed the connection.
    case closed
    case responseTooLong
}

extension HTTPClient {
    /// Returns the text of a connection's error, for the log, with Go's wording where possible.
    package static func describe(_ error: any Error) -> String {
        switch error {
        case HTTPClientError.timeout: "i/o timeout"
        case HTTPClientError.closed, ChannelError.eof: "EOF"
        case HTTPClientError.responseTooLong: "the response is too long"
        case HTTPParserError.invalidEOFState: "unexpected EOF"
        default: "\(error)"
        }
    }
}
