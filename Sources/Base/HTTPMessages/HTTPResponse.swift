package import Primitives

/// An HTTP response without the parts that depend on the connection or the clock: the server adds the header fields
/// `Date`, `Content-Length` and `Connection`.
package struct HTTPResponse: Hashable, Sendable {
    package var status: Int
    /// The reason phrase in the status line.
    package var reason: String
    package var fields: [HTTPField]
    package var body: Bytes
    /// Whether the body is compressed if the client accepts it.
    package var allowsCompression = false
    /// Whether the connection is closed after the response.
    package var closesConnection = false

    /// - Parameter reason: The reason phrase; nil for the one of Go's `http.StatusText`.
    package init(_ status: Int, reason: String? = nil, fields: [HTTPField] = [], body: Bytes = []) {
        self.status = status
        self.reason = reason ?? Self.reason(of: status)
        self.fields = fields
        self.body = body
    }

    private static func reason(of status: Int) -> String {
        switch status {
        case 200: "OK"
        case 204: "No Content"
        case 301: "Moved Permanently"
        case 307: "Temporary Redirect"
        case 400: "Bad Request"
        case 401: "Unauthorized"
        case 403: "Forbidden"
        case 404: "Not Found"
        case 405: "Method Not Allowed"
        case 408: "Request Timeout"
        case 409: "Conflict"
        case 410: "Gone"
        case 412: "Precondition Failed"
        case 413: "Request Entity Too Large"
        case 414: "Request URI Too Long"
        case 421: "Misdirected Request"
        case 429: "Too Many Requests"
        case 431: "Request Header Fields Too Large"
        case 499: "status code 499"
        case 501: "Not Implemented"
        case 503: "Service Unavailable"
        case 504: "Gateway Timeout"
        default: "Internal Server Error"
        }
    }
}

extension HTTPResponse {
    /// Returns an error response as Go's `http.Error` writes it, with a line feed after the text.
    package static func error(_ status: Int, _ text: String, fields: [HTTPField] = []) -> HTTPResponse {
        HTTPResponse(status, fields: fields + [.plainText, .noSniffing], body: Bytes(text: text + "\n"))
    }

    /// The response of Go's `ServeMux` to an unknown path.
    package static let notFound = error(404, "404 page not found")

    /// The response of etcd's handlers to an unsupported method.
    ///
    /// - Parameter allowed: The supported method. Some of etcd's handlers do not report it.
    package static func methodNotAllowed(allowed: String?) -> HTTPResponse {
        error(405, "Method Not Allowed", fields: allowed.map { [HTTPField("Allow", $0)] } ?? [])
    }

    /// Maximum length in bytes of the target of a redirection. No budget counts the header fields of unread responses.
    private static var maxLocationByteCount: Int { 2048 }

    /// The redirection of Go's `ServeMux` to the canonical form of a path.
    static func redirect(to target: String, method: String) -> HTTPResponse {
        guard target.utf8.count <= maxLocationByteCount else { return invalidRequest(414) }
        let location = HTTPField("Location", target)
        guard method == "GET" || method == "HEAD" else { return HTTPResponse(307, fields: [location]) }
        let entities = [("&", "&amp;"), ("<", "&lt;"), (">", "&gt;"), ("\"", "&#34;"), ("'", "&#39;")]
        let link = entities.reduce(target) { $0.replacing($1.0, with: $1.1) }
        let page = method == "GET" ? "<a href=\"\(link)\">Temporary Redirect</a>.\n\n" : ""
        return HTTPResponse(
            307, fields: [location, HTTPField("Content-Type", "text/html; charset=utf-8")], body: Bytes(text: page))
    }

    /// Returns the response of Go's HTTP server to an invalid request. It closes the connection.
    ///
    /// - Parameter detail: An explanation, which Go adds to the reason phrase.
    package static func invalidRequest(_ status: Int, _ detail: String = "") -> HTTPResponse {
        var response = HTTPResponse(status, fields: [.plainText])
        response.reason += detail
        response.body = Bytes(text: "\(status) \(response.reason)")
        response.closesConnection = true
        return response
    }
}
