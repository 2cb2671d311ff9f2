/// The routes of a port, with the rules of Go's `ServeMux`.
///
/// ```
/// "/members"            matches only this path
/// "/members/promote/"   matches this path and all paths below it; "/members/promote" is redirected
/// ```
package struct HTTPRouteTable<Route: Sendable>: Sendable {
    /// The methods that a route supports.
    package enum Method: Sendable {
        case any
        case only(String)
        /// One method that the response to other methods does not report.
        case onlyUnreported(String)
    }

    /// The result of a lookup.
    package enum Match {
        case route(Route)
        /// No route serves the request. The response explains why.
        case response(HTTPResponse)
    }

    /// A path with its supported methods.
    package struct Entry: Sendable {
        let path: String
        let method: Method
        let route: Route

        package init(_ path: String, _ route: Route, _ method: Method = .only("GET")) {
            self.path = path
            self.method = method
            self.route = route
        }
    }

    private let exact: [String: Entry]
    private let subtrees: [Entry]

    package init(_ entries: [Entry]) {
        exact = Dictionary(entries.map { ($0.path, $0) }) { first, _ in first }
        subtrees = entries.filter { $0.path.hasSuffix("/") }
    }

    package func match(_ request: HTTPRequest) -> Match {
        if let target = request.canonicalTarget { return .response(.redirect(to: target, method: request.method)) }
        let path = request.path
        guard let entry = exact[path] ?? subtrees.first(where: { path.hasPrefix($0.path) }) else {
            let isSubtree = exact[path + "/"] != nil
            return .response(isSubtree ? .redirect(to: path + "/", method: request.method) : .notFound)
        }
        switch entry.method {
        case .only(let method) where method != request.method:
            return .response(.methodNotAllowed(allowed: method))
        case .onlyUnreported(let method) where method != request.method:
            return .response(.methodNotAllowed(allowed: nil))
        default: return .route(entry.route)
        }
    }
}
