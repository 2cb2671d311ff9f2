package import Edge
package import Environment
package import HTTP
internal import Node
internal import Primitives

/// Settings of the peer transport. Defaults are those of etcd where it has the same setting (etcd v3.6
/// `server/etcdserver/api/rafthttp`).
package struct PeerTransportSettings: Sendable {
    /// The disk for received snapshots.
    package var disk: any Disk
    package var snapshotDirectory: String
    package var clock: any Clock
    /// Receives log entries, on any thread.
    package var log: @Sendable (PeerLogLine) -> Void = { _ in }

    /// Encrypts the connections of secure listeners; nil if there are none.
    package var serverTLS: TLSContext?
    package var acceptor = AcceptorSettings()
    /// Settings of the connections to peers.
    package var dialer = Dialer.Settings()

    /// Minimum time between two connection attempts for the same stream, in milliseconds.
    package var dialPauseMilliseconds: Int64 = 100
    /// Maximum time without data on a stream, in milliseconds. Then the connection counts as lost.
    package var readTimeoutMilliseconds: Int64 = 5000
    /// Interval between link heartbeats, in milliseconds.
    package var heartbeatMilliseconds: Int64 = 1667
    /// Interval between probes of a peer, in milliseconds.
    package var probeMilliseconds: Int64 = 4000
    /// Timeout for the response to a message or request, in milliseconds. Some requests wait on the other member for
    /// its log.
    package var responseTimeoutMilliseconds: Int64 = 10_000
    /// Maximum time without progress while sending a snapshot, in milliseconds. This includes the receiver's final
    /// write to disk.
    package var snapshotStallMilliseconds: Int64 = 60_000

    /// Maximum number of messages that wait for a stream; `maxQueuedByteCount` limits their total size in bytes.
    /// Further messages are dropped.
    package var maxQueuedMessageCount = 4096
    package var maxQueuedByteCount = 64 << 20
    /// Maximum number of pipeline messages in flight to a peer; `maxPipelineQueueCount` limits the queued ones.
    package var maxPipelineCount = 4
    package var maxPipelineQueueCount = 64
    /// Maximum number of idle connections to a peer. With a smaller pool, each burst of forwarded requests would
    /// reconnect.
    package var maxIdleConnectionCount = PeerRequest.maxForwardedCount
    /// Maximum size of received messages that the core has not processed, in bytes. Above it, reading pauses.
    package var maxUnprocessedByteCount = 64 << 20

    /// Limits of the peer port.
    package var server: HTTPServerSettings
    /// Maximum number of senders that are in no configuration known to this member.
    package var maxRemoteCount = 64

    /// Maximum length of a received database file, in bytes.
    package var maxSnapshotByteCount = 1 << 40
    /// Chunk size for reading database files, in bytes.
    package var snapshotChunkByteCount = 1 << 20
    /// Maximum size of received snapshot data that waits for the disk, in bytes.
    package var maxUnwrittenByteCount = 8 << 20

    package init(disk: any Disk, snapshotDirectory: String, clock: any Clock) {
        self.disk = disk
        self.snapshotDirectory = snapshotDirectory
        self.clock = clock
        server = HTTPServerSettings()
        server.inputChunkByteCount = 64 << 10
        // Snapshots have their own limit.
        server.maxBodyByteCount = .max
        server.progressExtendsTimeout = true
        server.maxUnsentByteCount = 1 << 20
    }
}
