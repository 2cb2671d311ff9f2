internal import Environment
internal import HTTP
internal import NIOCore
package import Primitives
internal import Replica
internal import Synchronization

/// Periodically checks whether a peer is alive, and measures the round-trip time and the clock difference (etcd v3.6
/// `server/etcdserver/api/rafthttp/probing_status.go`). Used only on the transport's event loop.
final class Prober {
    private let link: PeerLink
    private let hub: PeerHub
    private var next: Scheduled<Void>?
    private var isStopped = false
    /// Earliest time of the next warning about a clock difference.
    private var nextWarning = NIODeadline.uptimeNanoseconds(0)

    /// Maximum clock difference without a warning, in nanoseconds.
    private static let maxClockDifference: UInt128 = 1_000_000_000

    init(link: PeerLink, hub: PeerHub) {
        self.link = link
        self.hub = hub
    }

    func start() { schedule() }

    func stop() {
        isStopped = true
        next?.cancel()
    }

    private func schedule() {
        let pause = TimeAmount.milliseconds(hub.settings.probeMilliseconds)
        next = hub.loop.assumeIsolated().scheduleTask(in: pause) { [weak self] in self?.probe() }
    }

    private func probe() {
        guard !isStopped else { return }
        guard let endpoint = link.endpoints.current else { return schedule() }
        var request = HTTPClientRequest(
            path: "/raft/probing", timeoutMilliseconds: hub.settings.readTimeoutMilliseconds)
        request.maxResponseByteCount = 4096
        request.group = .probes
        hub.client.send(request, to: endpoint).assumeIsolated().whenComplete { [weak self] result in
            self?.ended(result)
        }
    }

    private func ended(_ result: Result<HTTPClientResponse, any Error>) {
        guard !isStopped else { return }
        schedule()
        switch result {
        case .failure(let error): unhealthy(HTTPClient.describe(error))
        case .success(let response):
            guard response.status == 200, let report = ProbingReport(response.body) else {
                unhealthy("not a health report")
                return
            }
            let time = UInt64(max(0, response.roundTripNanoseconds))
            hub.counts.count(link.id) { $0.roundTrips.observe(nanoseconds: time) }
            compare(report, response.roundTripNanoseconds)
        }
    }

    private func unhealthy(_ reason: String) {
        hub.log(.warning, "prober detected unhealthy status", link.fields() + [("error", reason)])
    }

    private func compare(_ report: ProbingReport, _ roundTrip: Int64) {
        let drift =
            Int128(hub.settings.clock.unixNanoseconds()) - Int128(report.unixNanoseconds) - Int128(roundTrip / 2)
        guard drift.magnitude > Self.maxClockDifference, NIODeadline.now() >= nextWarning else { return }
        nextWarning = .now() + .seconds(30)
        hub.log(
            .warning, "prober found high clock drift", link.fields() + [("clock-drift", "\(drift / 1_000_000)ms")])
    }
}

/// Counters of the transport for metrics (`etcd_network_*`). Written in the transport's poll, readable from any
/// thread.
package final class PeerCounts: Sendable {
    /// Counters for one peer.
    package struct Peer: Sendable {
        package var sentByteCount: UInt64 = 0
        package var receivedByteCount: UInt64 = 0
        package var sendFailureCount: UInt64 = 0
        package var receiveFailureCount: UInt64 = 0
        package var isActive = false
        /// Whether the peer was ever active. Only then do the metrics contain its state.
        package var wasActive = false
        package var disconnectionCount: UInt64 = 0
        package var roundTrips = Histogram(.exponential(start: 0.0001, factor: 2, count: 16))
        package var sentSnapshots = Snapshots()
        package var receivedSnapshots = Snapshots()

        init() {}
    }

    /// Counters for snapshots in one direction.
    package struct Snapshots: Sendable {
        package var inProgressCount = 0
        package var successCount: UInt64 = 0
        package var failureCount: UInt64 = 0
        package var durations = Histogram(.exponential(start: 0.1, factor: 2, count: 10))

        init() {}
    }

    /// All counters at one point in time.
    package struct State: Sendable {
        /// Counters by peer. All unknown senders share `MemberID.none`, regardless of the ID in their requests.
        package var peers: [MemberID: Peer] = [:]
        /// Number of snapshots that were rejected before their sender was known.
        package var unknownSnapshotFailureCount: UInt64 = 0
        /// Duration of the file sync after receiving a snapshot. `databaseSaves` is the total duration of receiving and
        /// saving it.
        package var databaseSyncs = Histogram(.exponential(start: 0.001, factor: 2, count: 14))
        package var databaseSaves = Histogram(.exponential(start: 0.1, factor: 2, count: 10))
    }

    private let counted = Mutex(State())

    init() {}

    package var state: State { counted.withLock { $0 } }

    func count(_ id: MemberID, _ change: (inout Peer) -> Void) {
        counted.withLock { change(&$0.peers[id, default: Peer()]) }
    }

    func databaseSaved(nanoseconds: UInt64, syncNanoseconds: UInt64) {
        counted.withLock { state in
            state.databaseSyncs.observe(nanoseconds: syncNanoseconds)
            state.databaseSaves.observe(nanoseconds: nanoseconds)
        }
    }

    func countUnknownSnapshotFailure() {
        counted.withLock { $0.unknownSnapshotFailureCount &+= 1 }
    }
}
