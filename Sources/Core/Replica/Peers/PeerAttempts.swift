package import HTTPMessages
package import Node
internal import Primitives

/// The attempts of one `PeerRequest` at the URLs of a member.
///
/// As in etcd, the first URL with a conclusive response decides (v3.6 `server/etcdserver/v3_server.go`, `LeaseRenew`).
/// To avoid the timeouts of earlier URLs, one that is known to work is tried before them. Only its success counts,
/// because an outdated URL can lead to a server that knows none of the leases.
package struct PeerAttempts: Sendable {
    private let kind: PeerRequest.Kind
    private var shortcut: HTTPEndpoint?
    private var remaining: ArraySlice<HTTPEndpoint>
    /// The result of the latest attempt, and of the request once `endpoint` is nil.
    package private(set) var result = Result<PeerResponse, PeerRequestError>.failure(
        .unreachable("the peer has no URL"))
    /// The endpoint that has succeeded after another one has failed.
    package private(set) var replacement: HTTPEndpoint?
    private var hasFailed = false

    /// - Parameter working: The endpoint that is known to work. It is ignored unless it is one of the request's.
    package init(_ request: PeerRequest, working: HTTPEndpoint?) {
        kind = request.kind
        remaining = request.peerURLs.compactMap { HTTPEndpoint($0) }[...]
        if kind.isRepeatable { shortcut = remaining.dropFirst().first { $0 == working } }
    }

    /// The endpoint of the next attempt; nil if the request has ended.
    package var endpoint: HTTPEndpoint? { shortcut ?? remaining.first }

    /// Handles the result of the attempt at `endpoint`.
    package mutating func completed(_ result: Result<PeerResponse, PeerRequestError>) {
        let isShortcut = shortcut != nil
        guard let endpoint = shortcut.take() ?? remaining.popFirst() else { unreachable("an attempt has an endpoint") }
        self.result = result
        switch result {
        case .success:
            remaining = []
            if hasFailed { replacement = endpoint }
        case .failure(.rejected(let status, _)) where !isShortcut && isConclusive(status): remaining = []
        case .failure: hasFailed = true
        }
    }

    /// Whether a rejection concerns the request itself. Other ones can come from a proxy.
    private func isConclusive(_ status: Int) -> Bool {
        switch kind {
        case .renewLease, .leaseTimeToLive: status == 404
        case .promote: status == 404 || status == 412
        case .version, .hashKV: false
        }
    }
}
