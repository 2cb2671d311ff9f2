package import Metrics
package import Primitives
internal import Synchronization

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
