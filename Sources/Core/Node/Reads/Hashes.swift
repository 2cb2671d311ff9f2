internal import DequeModule
internal import EtcdMessages
internal import MVCC
internal import Primitives

/// Computes hashes of the store for clients and other members, in one job at a time. A hash can take many seconds.
///
/// A request waits without a view, and sees the state at the start of its job. Clients and members take turns.
package final class Hashes: Component {
    private enum Request {
        case keys(revision: Int64)
        case backend
    }

    /// Maximum number of waiting requests of other members. The end of their connections does not cancel them.
    private static let maxPeerCount = 8

    private let state: NodeState
    /// The requests that wait for their job, unless they have been cancelled.
    private var requests: [RequestToken: Request] = [:]
    /// In the order of arrival.
    private var clients = Deque<RequestToken>()
    private var peers = Deque<RequestToken>()
    /// The request whose job is in progress, and the requester of the latest job.
    private var running: RequestToken?
    private var lastRequester = RequestToken.Requester.call

    init(_ state: NodeState) {
        self.state = state
    }

    /// Computes the hash of the keys at a revision; 0 is the current one.
    package func hashKV(revision: Int64, _ token: RequestToken) { add(.keys(revision: revision), token) }

    /// Computes the hash of the whole store.
    package func hash(_ token: RequestToken) { add(.backend, token) }

    private func add(_ request: Request, _ token: RequestToken) {
        if token.requester == .peer {
            guard peers.count < Self.maxPeerCount else { return state.reject(token, .overloaded) }
            peers.append(token)
        } else {
            clients.append(token)
        }
        requests[token] = request
        startJob()
    }

    func cancel(_ token: RequestToken) {
        guard !requests.isEmpty, requests.removeValue(forKey: token) != nil else { return }
        if clients.count > 2 * requests.count { clients.removeAll { requests[$0] == nil } }
    }

    /// Sends the result of a job.
    func hashed(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) {
        assertAlways(running.take() == token, "one job runs at a time")
        state.respond(token, result)
        startJob()
    }

    private func startJob() {
        while running == nil, let token = takeNext() {
            guard let request = requests.removeValue(forKey: token) else { continue }
            do throws(MVCCError) {
                let kind: HashJob.Kind =
                    switch request {
                    case .keys(let revision): .keys(try state.mvcc.beginHashKV(revision: revision))
                    case .backend: .backend(state.mvcc.beginHash())
                    }
                running = token
                lastRequester = token.requester
                state.emit(.read(.hash(HashJob(token: token, kind: kind))))
            } catch {
                state.reject(token, error.etcdError)
            }
        }
    }

    private func takeNext() -> RequestToken? {
        lastRequester == .peer ? clients.popFirst() ?? peers.popFirst() : peers.popFirst() ?? clients.popFirst()
    }
}
