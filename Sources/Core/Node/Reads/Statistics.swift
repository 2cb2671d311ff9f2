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
    /// Maximum number of requests in progress. Each has a snapshot of the index.
    private static let maxJobCount = 16

    private let state: NodeState
    /// Oldest first; never empty.
    private var samples: Deque<Sample>
    private var jobCount = 0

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
        guard jobCount < Self.maxJobCount else { throw .overloaded }
        jobCount += 1
        state.emit(.read(.prefixes(token, current, request)))
    }

    func computed(_ token: RequestToken, _ response: EncodedResponse) {
        assertAlways(jobCount > 0, "every result has a job")
        jobCount -= 1
        state.respond(token, .success(response))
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
