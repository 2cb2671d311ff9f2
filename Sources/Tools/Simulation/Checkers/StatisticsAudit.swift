internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives

/// Compares the sums that the key index maintains with the current records.
enum StatisticsAudit {
    static func check(_ node: Node, _ records: [KeyValue]) throws(SimulationFailure) {
        // Without recent writes, the empty prefix uses the sums of the whole index. A key as a prefix uses single
        // entries.
        let statistics = node.mvcc.statistics(since: node.mvcc.currentRevision, milliseconds: 1)
        for prefix in [[]] + records.map(\.key) {
            var request = PrefixesRequest()
            request.prefix = prefix
            let usage = statistics.prefixes(request).total ?? PrefixUsage()
            let expected = records.filter { $0.key.starts(with: prefix) }
            let byteCount = expected.reduce(0) { $0 + $1.encodedByteCount }
            guard usage.keys == expected.count, usage.liveBytes == byteCount, usage.totalBytes >= byteCount else {
                throw SimulationFailure(
                    "the prefix \(prefix) has \(expected.count) keys and \(byteCount) bytes, but \(node.memberID) reports \(usage)"
                )
            }
        }
    }
}
