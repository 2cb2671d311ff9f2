package import Apply
internal import DequeModule
package import EtcdMessages
internal import MVCC
package import Primitives

/// Sends the responses that list leases or their keys. Jobs sort long lists, one at a time, so that they do not block
/// the loop.
///
/// A request waits without its list, which can be large, and sees the state at the start of its job.
final class LeaseLists: Component {
    /// Returns the current list. Returns nil if it has responded to the request instead, or passed it on.
    typealias Source = () -> LeaseList?

    /// Maximum length of a list that the loop sorts itself. Thousands of requests can arrive in one round.
    private static let maxShortCount = 128

    private let state: NodeState
    /// The requests that wait for their job, unless they have been cancelled.
    private var sources: [RequestToken: Source] = [:]
    /// In the order of arrival. Deadlines are in nanoseconds of the monotonic clock.
    private var waiting: Deque<(token: RequestToken, deadline: UInt64)> = []
    private var hasJob = false

    init(_ state: NodeState) {
        self.state = state
    }

    /// Responds to a request with a list, or with `timeout` if its job cannot start in time.
    ///
    /// - Parameter count: The number of leases and keys that the source and the sort visit at most.
    func respond(_ token: RequestToken, count: Int, source: @escaping Source) {
        if count > Self.maxShortCount {
            sources[token] = source
            waiting.append((token, state.requestDeadline))
        } else if let list = source() {
            state.respond(token, .success(list.response(revision: state.mvcc.currentRevision)))
        }
    }

    func cancel(_ token: RequestToken) { sources[token] = nil }

    /// Sends the response of a job.
    func sorted(_ token: RequestToken, _ response: EncodedResponse) {
        assertAlways(hasJob, "a job has started")
        hasJob = false
        state.respond(token, .success(response))
    }

    var nextDeadline: UInt64 { waiting.first.map { hasJob ? $0.deadline : 0 } ?? .max }

    func tick() {
        while let (token, deadline) = waiting.first, deadline <= state.now {
            waiting.removeFirst()
            if sources.removeValue(forKey: token) != nil { state.reject(token, .timeout) }
        }
    }

    /// Calls at most one source, because a source can check a permission for each key.
    func step() {
        while !hasJob, let token = waiting.popFirst()?.token {
            guard let source = sources.removeValue(forKey: token) else { continue }
            guard let list = source() else { return }
            hasJob = true
            state.emit(.read(.leaseList(token, list, revision: state.mvcc.currentRevision)))
        }
    }
}

/// The unsorted contents of a response.
package enum LeaseList: Sendable {
    /// A response that lacks only the keys of this lease.
    case keys(LeaseTimeToLiveResponse, Lease)
    /// Leases with their times of expiry, which are all 0 on a follower.
    case leases([(expiry: UInt64, id: LeaseID)])

    /// Sorts and encodes the list, on any thread.
    func response(revision: Int64) -> EncodedResponse {
        switch self {
        case .keys(var response, let lease):
            response.keys = lease.sortedKeys
            return EncodedResponse(revision: revision, body: response.encoded())
        case .leases(let leases):
            var response = LeaseLeasesResponse()
            response.leases = leases.sorted { ($0.expiry, $0.id) < ($1.expiry, $1.id) }.map { lease in
                var status = LeaseStatus()
                status.id = lease.id.rawValue
                return status
            }
            return EncodedResponse(revision: revision, body: response.encoded())
        }
    }
}
