package import Primitives

/// An HTTP request, parsed like in Go's `net/http` and `net/url`. It is independent of a connection, so that its
/// handling can be tested and simulated without sockets.
package struct HTTPRequest: Hashable, Sendable {
    package let method: String
    /// The path with percent escapes decoded.
    package let path: String
    package let query: HTTPQuery
    /// The host of the request target if it is an absolute URL. It takes precedence over the `Host` header.
    package private(set) var targetHost: String?
    /// The path without empty, `.` and `..` segments, followed by the query; nil if the path has no such segments.
    package private(set) var canonicalTarget: String?
    package let fields: [HTTPField]
    /// The body; empty if the request's handler does not need it.
    package var body: Bytes = []

    package init(
        method: String, path: String, query: HTTPQuery = HTTPQuery(""), fields: [HTTPField] = [], body: Bytes = []
    ) {
        self.method = method
        self.path = path
        self.query = query
        self.fields = fields
        self.body = body
    }

    /// Parses a request target (RFC 9112, section 3.2): a path, or an absolute URL as in requests to proxies. Returns
    /// nil if it is neither or if the path contains a malformed escape.
    package init?(method: String, target: String, fields: [HTTPField] = []) {
        var rest = target[...]
        let start = target.prefix(8).lowercased()
        if let scheme = ["http://", "https://"].first(where: { start.hasPrefix($0) }) {
            rest = rest.dropFirst(scheme.count)
            let host = rest.prefix { $0 != "/" && $0 != "?" }
            targetHost = String(host)
            rest = rest.dropFirst(host.count)
            if rest.first != "/" { rest = "/" + rest }
        }
        guard rest.first == "/" else { return nil }
        let mark = rest.firstIndex(of: "?")
        guard let path = PercentEncoding.decode(rest[..<(mark ?? rest.endIndex)]) else { return nil }
        self.method = method
        self.path = path
        self.fields = fields
        query = HTTPQuery(mark.map { String(rest[rest.index(after: $0)...]) } ?? "")
        if let cleaned = Self.cleaned(rest[..<(mark ?? rest.endIndex)]) {
            let query = rest[(mark ?? rest.endIndex)...]
            canonicalTarget = PercentEncoding.encode(path: cleaned) + (query == "?" ? "" : query)
        }
    }

    /// Returns a path without empty, `.` and `..` segments; nil if it has none. A final slash is kept.
    private static func cleaned(_ path: Substring) -> Bytes? {
        let (slash, dot) = (UInt8(ascii: "/"), UInt8(ascii: "."))
        var segments: [Substring.UTF8View] = []
        for segment in path.utf8.split(separator: slash) where !segment.elementsEqual([dot]) {
            if segment.elementsEqual([dot, dot]) { _ = segments.popLast() } else { segments.append(segment) }
        }
        let result = segments.flatMap { [slash] + $0 } + (segments.isEmpty || path.utf8.last == slash ? [slash] : [])
        return result.elementsEqual(path.utf8) ? nil : result
    }

    /// Returns all values of a header field, in order. The name is not case-sensitive.
    package func values(of name: String) -> [String] { fields.filter { $0.isNamed(name) }.map(\.value) }

    /// Returns the first value of a header field. As in Go, it is empty if the field is missing.
    package func value(of name: String) -> String { fields.value(of: name) ?? "" }
}

/// A header field.
package struct HTTPField: Hashable, Sendable {
    package let name: String
    package let value: String

    package init(_ name: String, _ value: String) {
        self.name = name
        self.value = value
    }

    package static let json = HTTPField("Content-Type", "application/json")
    package static let plainText = HTTPField("Content-Type", "text/plain; charset=utf-8")
    package static let protobuf = HTTPField("Content-Type", "application/protobuf")
    package static let noSniffing = HTTPField("X-Content-Type-Options", "nosniff")

    /// Compares the name without regard to case.
    fileprivate func isNamed(_ name: String) -> Bool {
        let (left, right) = (self.name.utf8, name.utf8)
        return left.count == right.count && zip(left, right).allSatisfy { Self.lowercased($0) == Self.lowercased($1) }
    }

    private static func lowercased(_ byte: UInt8) -> UInt8 {
        (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte) ? byte | 0x20 : byte
    }
}

extension Array where Element == HTTPField {
    /// Returns the first value of a field, or nil if it is missing. The name is not case-sensitive.
    package func value(of name: String) -> String? { first { $0.isNamed(name) }?.value }
}

/// Query parameters, parsed like Go's `url.ParseQuery`: malformed pairs are ignored.
package struct HTTPQuery: Hashable, Sendable {
    /// Number of parameters after which the rest is ignored. Each one needs much more memory than text.
    private static let maxPairCount = 64

    private let pairs: [HTTPField]

    /// - Parameter text: The part of the URL after the question mark.
    package init(_ text: String) {
        pairs = text.split(separator: "&", maxSplits: Self.maxPairCount).prefix(Self.maxPairCount).compactMap { part in
            guard !part.contains(";") else { return nil }
            let sides = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = PercentEncoding.decode(sides[0], plusIsSpace: true)
            let value = PercentEncoding.decode(sides.count > 1 ? sides[1] : "", plusIsSpace: true)
            guard let name, let value else { return nil }
            return HTTPField(name, value)
        }
    }

    /// Whether a parameter is present, with or without a value.
    package func contains(_ name: String) -> Bool { pairs.contains { $0.name == name } }

    /// Returns all values of a parameter, in order.
    package func values(of name: String) -> [String] { pairs.filter { $0.name == name }.map(\.value) }
}
