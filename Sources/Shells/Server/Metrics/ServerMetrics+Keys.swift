internal import Apply
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Platform
internal import Primitives
internal import Store
internal import Watch

/// Metrics of keys and compactions.
extension ServerMetrics {
    var keyFamilies: [MetricFamily] {
        let counts = status.keyOperations
        return [
            .counter("etcd_mvcc_range_total", "Total number of ranges seen by this member.", counts.rangeCount),
            .counter("etcd_mvcc_put_total", "Total number of puts seen by this member.", counts.putCount),
            .counter("etcd_mvcc_delete_total", "Total number of deletes seen by this member.", counts.deleteCount),
            .counter("etcd_mvcc_txn_total", "Total number of txns seen by this member.", counts.txnCount),
            .gauge("etcd_debugging_mvcc_keys_total", "Total number of keys.", status.keyCount),
            .gauge(
                "etcd_debugging_mvcc_total_put_size_in_bytes",
                "The total size of put kv pairs seen by this member.", counts.putByteCount),
            .gauge(
                "etcd_debugging_mvcc_current_revision", "The current revision of store.", status.currentRevision),
            .histogram(
                "etcd_mvcc_hash_duration_seconds", "The latency distribution of storage hash operation.",
                timings.hashes),
            .histogram(
                "etcd_mvcc_hash_rev_duration_seconds",
                "The latency distribution of storage hash by revision operation.", timings.revisionHashes),
        ]
    }

    var compactionFamilies: [MetricFamily] {
        let measurements = status.measurements
        return [
            .gauge(
                "etcd_debugging_mvcc_compact_revision", "The revision of the last compaction in store.",
                status.compactedRevision),
            .counter(
                "etcd_debugging_mvcc_db_compaction_keys_total", "Total number of db keys compacted.",
                status.keyOperations.compactedRecordCount),
            .gauge(
                "etcd_debugging_mvcc_db_compaction_last",
                "The unix time of the last db compaction. Resets to 0 on start.", lastCompactionUnixSeconds),
            .histogram(
                "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
                "Bucketed histogram of db compaction pause duration.", measurements.recordCompactionPauses),
            .histogram(
                "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
                "Bucketed histogram of db compaction total duration.", measurements.compactionTimes),
            .histogram(
                "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
                "Bucketed histogram of index compaction pause duration.", measurements.indexCompactionPauses),
        ]
    }

    /// The time of the last compaction, converted from the monotonic clock; 0 if there was none.
    private var lastCompactionUnixSeconds: Int64 {
        guard let last = status.measurements.lastCompaction else { return 0 }
        let nanosecondsAgo = Int64(clamping: clock.monotonicNanoseconds() &- last)
        return (clock.unixNanoseconds() - nanosecondsAgo) / 1_000_000_000
    }
}

/// Metrics of watches and leases.
extension ServerMetrics {
    var watchFamilies: [MetricFamily] {
        let counters = status.watches
        return [
            .gauge("etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.", counters.streamCount),
            .gauge("etcd_debugging_mvcc_watcher_total", "Total number of watchers.", counters.watcherCount),
            .gauge(
                "etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.",
                counters.slowWatcherCount),
            .counter(
                "etcd_debugging_mvcc_events_total", "Total number of events sent by this member.",
                counters.sentEventCount),
            .gauge(
                "etcd_debugging_mvcc_pending_events_total", "Total number of pending events to be sent.",
                counters.pendingEventCount),
        ]
    }

    var leaseFamilies: [MetricFamily] {
        let counters = status.leases
        return [
            .counter(
                "etcd_debugging_lease_granted_total", "The total number of granted leases.", counters.grantedCount),
            .counter(
                "etcd_debugging_lease_revoked_total", "The total number of revoked leases.", counters.revokedCount),
            .counter(
                "etcd_debugging_lease_renewed_total", "The number of renewed leases seen by the leader.",
                counters.renewedCount),
            .counter(
                "etcd_debugging_server_lease_expired_total", "The total number of expired leases.",
                counters.expiredCount),
            .histogram(
                "etcd_debugging_lease_ttl_total", "Bucketed histogram of lease TTLs.",
                Histogram(
                    .exponential(start: 1, factor: 2, count: 24), counts: counters.ttlBuckets,
                    sum: counters.ttlSecondsSum)),
        ]
    }
}

extension KeyStatistics {
    /// Returns metrics of the 50 largest prefixes. All other keys have the label `other`.
    func families(depth: UInt32) -> [MetricFamily] {
        var request = PrefixesRequest()
        (request.depth, request.limit) = (depth, 50)
        let response = prefixes(request)
        func family(_ name: String, _ help: String, _ value: (PrefixUsage) -> Int64, divisor: Double = 1)
            -> MetricFamily
        {
            let other = response.prefixes.reduce(response.total.map(value) ?? 0) { $0 - value($1) }
            let values =
                response.prefixes.map { (PercentEncoding.printable($0.prefix), value($0)) } + [("other", other)]
            return MetricFamily(
                .gauge, name, help, values.map { MetricSample(Double($1) / divisor, [MetricLabel("prefix", $0)]) })
        }
        return [
            family("martlet_prefix_keys", "The number of keys.", \.keys),
            family("martlet_prefix_live_bytes", "The size of the current keys and values.", \.liveBytes),
            family("martlet_prefix_revisions", "The number of stored versions and deletions.", \.revisions),
            family("martlet_prefix_stored_bytes", "The size of the stored versions and deletions.", \.totalBytes),
            family(
                "martlet_prefix_writes_per_second", "The rate of puts and deletions in the last minute.",
                \.recentWrites,
                divisor: Double(response.recentMilliseconds) / 1000),
        ]
    }
}
