internal import EtcdMessages
internal import MVCC
internal import Metrics
internal import Primitives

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
