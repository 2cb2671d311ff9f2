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

    /// Returns the first KiB of an error's body, without the line feed that Go adds. The conversion of a peer's long
    /// body would take seconds.
    package static func errorText(in body: Bytes) -> String {
        let start = body.prefix(1024)
        return Bytes(start.last == UInt8(ascii: "\n") ? start.dropLast() : start).text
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

/// HTTP dates (RFC 9110, section 5.6.7), such as `Sun, 06 Nov 1994 08:49:37 GMT`.
package enum HTTPDate {
    private static let weekdays = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"]
    private static let months = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"]

    package static func text(unixNanoseconds: Int64) -> String {
        let (seconds, _) = CivilDate.divide(unixNanoseconds, by: 1_000_000_000)
        let (days, _) = CivilDate.divide(seconds, by: CivilDate.daySeconds)
        let date = CivilDate(unixSeconds: seconds)
        let weekday = weekdays[Int(CivilDate.divide(days, by: 7).1)]
        let month = months[Int(date.month - 1)]
        return
            "\(weekday), \(CivilDate.padded(date.day, 2)) \(month) \(CivilDate.padded(date.year, 4)) \(date.clock) GMT"
    }
}

/// A calendar date and time in UTC. Based on H. Hinnant, "chrono-Compatible Low-Level Date Algorithms".
package struct CivilDate: Equatable {
    package var year: Int64
    package var month: Int64
    package var day: Int64
    /// Seconds since midnight.
    package var second: Int64

    static let daySeconds: Int64 = 86_400

    package init(year: Int64, month: Int64, day: Int64, second: Int64) {
        self.year = year
        self.month = month
        self.day = day
        self.second = second
    }

    /// - Parameter unixSeconds: Seconds since 1970; negative for earlier dates.
    package init(unixSeconds: Int64) {
        let (days, second) = Self.divide(unixSeconds, by: Self.daySeconds)
        let (era, day) = Self.divide(days + 719_468, by: 146_097)
        let year = (day - day / 1460 + day / 36_524 - day / 146_096) / 365
        let dayOfYear = day - (365 * year + year / 4 - year / 100)
        let shifted = (5 * dayOfYear + 2) / 153
        let month = shifted < 10 ? shifted + 3 : shifted - 9
        self.init(
            year: year + era * 400 + (month <= 2 ? 1 : 0), month: month, day: dayOfYear - (153 * shifted + 2) / 5 + 1,
            second: second)
    }

    /// Seconds since 1970.
    package var unixSeconds: Int64 {
        let (era, yearOfEra) = Self.divide(month <= 2 ? year - 1 : year, by: 400)
        let dayOfYear = (153 * (month > 2 ? month - 3 : month + 9) + 2) / 5 + day - 1
        let days = era * 146_097 + yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear - 719_468
        return days * Self.daySeconds + second
    }

    /// The time of day, in the format `15:04:05`.
    package var clock: String {
        "\(Self.padded(second / 3600, 2)):\(Self.padded(second / 60 % 60, 2)):\(Self.padded(second % 60, 2))"
    }

    /// Divides with a non-negative remainder.
    package static func divide(_ number: Int64, by divisor: Int64) -> (Int64, Int64) {
        let remainder = ((number % divisor) + divisor) % divisor
        return ((number - remainder) / divisor, remainder)
    }

    /// Returns a number with leading zeros.
    package static func padded(_ number: Int64, _ width: Int) -> String {
        let digits = String(number)
        return String(repeating: "0", count: max(0, width - digits.utf8.count)) + digits
    }
}
