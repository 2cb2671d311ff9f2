package import HTTPMessages
internal import Primitives

/// The read-only web console (docs/console.md): the files in `Web`, which call some methods of the JSON gateway.
package enum Console {
    /// The paths of the client port that the console's port serves too. None of them changes keys, leases, users or
    /// members.
    private static let apiPaths: Set = [
        "/metrics", "/v3/auth/authenticate", "/v3/cluster/member/list", "/v3/kv/range", "/v3/lease/leases",
        "/v3/lease/timetolive",
        "/v3/maintenance/status", "/v3/martlet/prefixes", "/v3/watch",
    ]

    private static let files: [String: (type: String, contents: Bytes)] = [
        "/console/": ("html", PackageResources.index_html),
        "/console/style.css": ("css", PackageResources.style_css),
        "/console/main.js": ("javascript", PackageResources.main_js),
        "/console/api.js": ("javascript", PackageResources.api_js),
        "/console/view.js": ("javascript", PackageResources.view_js),
        "/console/overview.js": ("javascript", PackageResources.overview_js),
        "/console/keys.js": ("javascript", PackageResources.keys_js),
        "/console/values.js": ("javascript", PackageResources.values_js),
    ]

    /// Keys and values are untrusted, so a page may run only these files, and may reach no other host.
    private static let policy = HTTPField(
        "Content-Security-Policy",
        "default-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'")

    /// Returns the response to a request; nil if the API must handle it.
    package static func response(to request: HTTPRequest) -> HTTPResponse? {
        let host = request.value(of: "Host")
        guard ["", "http://\(host)", "https://\(host)"].contains(request.value(of: "Origin")) else {
            return .error(403, "the console serves only its own pages")
        }
        if apiPaths.contains(request.path) { return nil }
        if ["/", "/console"].contains(request.path) {
            return HTTPResponse(307, fields: [HTTPField("Location", "/console/")])
        }
        guard let file = files[request.path] else { return .notFound }
        guard ["GET", "HEAD"].contains(request.method) else { return .methodNotAllowed(allowed: "GET, HEAD") }
        let type = HTTPField("Content-Type", "text/\(file.type); charset=utf-8")
        return HTTPResponse(
            200, fields: [type, .noSniffing, policy, HTTPField("Cache-Control", "no-cache")], body: file.contents)
    }
}
