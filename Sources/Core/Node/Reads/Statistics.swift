package import Auth
internal import DequeModule
package import EtcdMessages
package import MVCC
package import Primitives

/// Serves statistics of prefixes. It remembers the revisions of the last minute, which determine the rates of writes.
package final class Statistics: Component {
    /// The revision that was current at a time in nanoseconds of the monotonic clock.
    private struct Sample {
        let time: UInt64
        let revision: Int64
    }

    private static let sampleNanoseconds: UInt64 = 10_000_000_000
    private static let windowNanoseconds: UInt64 = 60_000_000_000
    /// Number of waiting requests from which on the queue is full.
    private static let maxWaitingCount = 15

    private let state: NodeState
    /// Oldest first; never empty.
    private var samples: Deque<Sample>
    /// Only one request has a job, because each snapshot of the index can grow to a whole copy.
    private var hasJob = false
    private var waiting = FairQueue<(request: PrefixesRequest, sender: Sender, token: RequestToken)>(
        maxByteCount: maxWaitingCount * Limits.callByteCount)

    init(_ state: NodeState) {
        self.state = state
        samples = [Sample(time: state.now, revision: state.mvcc.currentRevision)]
    }

    package var current: KeyStatistics {
        let oldest = samples[0]
        assertAlways(oldest.revision <= state.mvcc.currentRevision, "revisions never decrease")
        return state.mvcc.statistics(
            since: oldest.revision, milliseconds: max(1, Int64((state.now - oldest.time) / 1_000_000)))
    }

    /// Responds with the statistics of this member, like a serializable read.
    package func prefixes(_ request: PrefixesRequest, from sender: Sender, _ token: RequestToken) throws(EtcdError) {
        try state.check(.operation(.range(request.range)), sender)
        guard hasJob else {
            hasJob = true
            return state.emit(.read(.prefixes(token, current, request)))
        }
        for rejected in waiting.add((request, sender, token), token, client: state.clientName(token)) {
            state.reject(rejected.token, .overloaded)
        }
    }

    func cancel(_ token: RequestToken) { waiting.remove(token) }

    func computed(_ token: RequestToken, _ response: EncodedResponse) {
        assertAlways(exchange(&hasJob, with: false), "every result has a job")
        state.respond(token, .success(response))
        while !hasJob, let next = waiting.next() {
            do { try prefixes(next.request, from: next.sender, next.token) } catch { state.reject(next.token, error) }
        }
    }

    func step() {
        guard state.now - samples[samples.count - 1].time >= Self.sampleNanoseconds else { return }
        samples.append(Sample(time: state.now, revision: state.mvcc.currentRevision))
        while samples.count > 1, state.now - samples[1].time >= Self.windowNanoseconds {
            reached(.statisticsSampleExpired)
            samples.removeFirst()
        }
    }
}
