internal import Primitives

/// Settings for watches: first those that an operator can change, then limits for time and memory.
package struct WatchSettings: Equatable, Sendable {
    /// The limits from which on watchers form groups (`WatcherIndex`).
    package struct Grouping: Equatable, Sendable {
        /// Number of matching watchers in a revision, summed over its keys.
        package var matchCount = 250_000
        /// Number of watchers of ranges that match one key.
        package var watcherCount = 32
    }

    /// Interval between two progress notifications of a watch that requested them, in nanoseconds
    /// (`--watch-progress-notify-interval`). The actual interval is up to 10 % longer.
    package var progressIntervalNanoseconds: UInt64 = 600_000_000_000
    /// Length of a message in bytes from which on it is split, if the watch allows fragments. As in etcd, this is
    /// `--max-request-bytes` plus the gRPC overhead.
    package var fragmentByteCount = Limits.maxRequestByteCount + Limits.gRPCOverheadByteCount

    /// Maximum size of the event log in bytes. Watches whose unsent events were dropped from the log read them from
    /// history.
    package var logByteCount = 16 << 20
    /// Size in bytes above which the log drops even its newest revision.
    package var maxLogByteCount = Int.max
    /// Maximum size of the event log in events.
    package var logEventCount = 16_384
    /// Maximum number of log events whose sequence numbers a watch stores. To find further events, it searches the log.
    package var notedEventCount = 32
    package var grouping = Grouping()

    /// Length of a message in bytes from which on no further revision is added.
    package var messageByteCount = 256 << 10
    /// Maximum number of revisions in a message.
    package var messageRevisionCount = 1000
    /// Cost in bytes (`WatchHub.messageCost`) after which long messages wait for the next round of the event loop.
    package var roundCost = 32 << 20

    /// Maximum number of records that one slice of a history scan reads.
    package var sliceRecordCount = 1000
    /// Maximum total length in bytes of the records that one slice of a history scan reads.
    package var sliceByteCount = 256 << 10
    /// Maximum number of matching watches in one slice of a history scan, summed over the records.
    package var sliceMatchCount = 4096
    /// Number of slices that a `HistoryJob` reads; 0 for no jobs.
    package var jobSliceCount = 32
    /// Maximum size in bytes of the unsent history events of a stream. History scans skip the watches of a full stream.
    package var heldByteCount = 64 << 10
    /// Maximum number of unsent history events of a stream.
    package var heldEventCount = 512
    /// Maximum total size in bytes of the unsent history events that exceed the limits of their streams: the rest of a
    /// large revision, or a full fragment for watches that allow fragments.
    package var sharedHeldByteCount = 32 << 20
    /// Maximum number of runs of adjacent events that a watch stores for a revision that exceeds this memory.
    package var deferredRunCount = 32
    /// Size in bytes of the history events that each stream may hold without the shared memory. A stream that is almost
    /// full can still add a small revision.
    var reservedHeldByteCount: Int { 2 * heldByteCount }

    /// Maximum number of queued responses to requests of a stream. The stream's next request is read only when there
    /// are fewer (etcd v3.6 `server/etcdserver/api/v3rpc/watch.go`, `ctrlStreamBufLen`).
    package var maxQueuedResponseCount = 16

    package init() {}
}

/// Metrics of the watches.
package struct WatchCounters: Equatable, Sendable {
    package var streamCount: Int
    /// Number of watches that were created and not canceled.
    package var watcherCount: Int
    /// Number of watches that are catching up with history.
    package var slowWatcherCount: Int
    /// Number of events in memory that a watch may not have received yet.
    package var pendingEventCount: Int
    /// Number of events sent. An event sent to several watches counts several times.
    package var sentEventCount: UInt64
}
