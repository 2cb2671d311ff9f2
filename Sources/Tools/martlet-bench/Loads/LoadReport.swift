package import Primitives

/// Report of a run, as text and as JSON.
package struct LoadReport: Sendable {
    /// The name of the workload.
    package let workload: String
    package let outcome: LoadRun.Outcome
    /// CPU time of the load generator, in nanoseconds.
    package let ownCPUNanoseconds: UInt64
    /// Resource usage of the server at the start and end of the measurement; nil if its process ID is unknown.
    package let server: (before: ProcessUsage, after: ProcessUsage)?

    package init(
        workload: String, outcome: LoadRun.Outcome, ownCPUNanoseconds: UInt64,
        server: (before: ProcessUsage, after: ProcessUsage)?
    ) {
        self.workload = workload
        self.outcome = outcome
        self.ownCPUNanoseconds = ownCPUNanoseconds
        self.server = server
    }

    private var tally: LoadTally { outcome.tally }
    private var seconds: Double { Double(outcome.nanoseconds) / 1e9 }
    private var callsPerSecond: Double { Double(tally.latencies.count) / max(seconds, 1e-9) }

    private func perCall(_ nanoseconds: UInt64) -> Double {
        Double(nanoseconds) / 1000 / Double(max(1, tally.latencies.count))
    }

    private var serverCPUNanoseconds: UInt64? {
        server.map { $0.after.cpuNanoseconds - min($0.after.cpuNanoseconds, $0.before.cpuNanoseconds) }
    }

    // MARK: Text

    package var text: String {
        var lines = [
            "\(workload): \(tally.latencies.count) calls in \(decimal(seconds, 2)) s, "
                + "\(decimal(callsPerSecond, 0)) per second, \(tally.errorCount) failed, "
                + "longest time without a response \(tally.longestGapMilliseconds) ms",
            row("", "mean", "p50", "p90", "p99", "p99.9", "max"),
        ]
        for kind in tally.kinds {
            let latencies = kind.latencies
            lines.append(
                row(
                    kind.name, milliseconds(UInt64(latencies.meanNanoseconds)),
                    milliseconds(latencies.nanoseconds(share: 0.5)), milliseconds(latencies.nanoseconds(share: 0.9)),
                    milliseconds(latencies.nanoseconds(share: 0.99)),
                    milliseconds(latencies.nanoseconds(share: 0.999)), milliseconds(latencies.maximumNanoseconds)))
        }
        for (error, count) in tally.errors.sorted(by: { $0.key < $1.key }) { lines.append("  \(count) x \(error)") }
        lines.append("load generator: \(decimal(perCall(ownCPUNanoseconds), 1)) us of CPU per call")
        if let server, let cpu = serverCPUNanoseconds {
            lines.append(
                "server: \(decimal(perCall(cpu), 1)) us of CPU per call; memory: "
                    + "\(mebibytes(server.after.anonymousByteCount)) anonymous, "
                    + "\(mebibytes(server.after.fileByteCount)) of files, peak "
                    + mebibytes(server.after.peakByteCount))
        }
        return lines.joined(separator: "\n")
    }

    private func row(_ name: String, _ columns: String...) -> String {
        pad(name, 20) + columns.map { String(repeating: " ", count: max(1, 11 - $0.count)) + $0 }.joined()
    }

    private func pad(_ text: String, _ width: Int) -> String {
        text + String(repeating: " ", count: max(0, width - text.count))
    }

    private func milliseconds(_ nanoseconds: UInt64) -> String { decimal(Double(nanoseconds) / 1e6, 3) + " ms" }

    private func mebibytes(_ byteCount: UInt64) -> String { decimal(Double(byteCount) / 1_048_576, 1) + " MiB" }

    // MARK: JSON

    package var json: JSONValue {
        var members: [JSONMember] = [
            .init("workload", .string(text: workload)),
            .init("seconds", number(seconds)),
            .init("done", .number(tally.latencies.count)),
            .init("perSecond", number(callsPerSecond)),
            .init("longestGapMilliseconds", .number(tally.longestGapMilliseconds)),
            .init("latency", json(of: tally.latencies)),
            .init("kinds", .object(tally.kinds.map { .init($0.name, json(of: $0.latencies)) })),
            .init("errors", .object(tally.errors.sorted { $0.key < $1.key }.map { .init($0.key, .number($0.value)) })),
            .init("generatorMicrosecondsEach", number(perCall(ownCPUNanoseconds))),
            .init("bySecond", .array(tally.seconds.map(json(of:)))),
            .init("longestGapsMilliseconds", .array(tally.longestGapsMilliseconds.map { .number($0) })),
        ]
        if let server, let cpu = serverCPUNanoseconds {
            members += [
                .init("serverMicrosecondsEach", number(perCall(cpu))),
                .init("serverAnonymousBytes", .number(server.after.anonymousByteCount)),
                .init("serverFileBytes", .number(server.after.fileByteCount)),
                .init("serverPeakBytes", .number(server.after.peakByteCount)),
            ]
        }
        return .object(members)
    }

    private func json(of latencies: LatencyHistogram) -> JSONValue {
        .object([
            .init("count", .number(latencies.count)),
            .init("meanMilliseconds", number(latencies.meanNanoseconds / 1e6)),
            .init("p50Milliseconds", number(Double(latencies.nanoseconds(share: 0.5)) / 1e6)),
            .init("p99Milliseconds", number(Double(latencies.nanoseconds(share: 0.99)) / 1e6)),
            .init("p999Milliseconds", number(Double(latencies.nanoseconds(share: 0.999)) / 1e6)),
            .init("maxMilliseconds", number(Double(latencies.maximumNanoseconds) / 1e6)),
        ])
    }

    private func number(_ value: Double) -> JSONValue { .number(decimal(value, 4)) }

    /// Formats a number with a fixed number of decimal places.
    private func decimal(_ value: Double, _ digits: Int) -> String {
        var scale = 1.0
        for _ in 0..<digits { scale *= 10 }
        let scaled = UInt64(max(0, (value * scale).rounded()))
        guard digits > 0 else { return "\(scaled)" }
        let text = String(scaled)
        let padded = String(repeating: "0", count: max(0, digits + 1 - text.count)) + text
        return padded.dropLast(digits) + "." + padded.suffix(digits)
    }
}

/// Results of one or several connections: latencies, errors and the distribution of responses over time.
package struct LoadTally: Sendable {
    package var latencies = LatencyHistogram()
    /// Latencies by type of call, in the order of their first response.
    package private(set) var kinds: [(name: String, latencies: LatencyHistogram)] = []
    /// Number of occurrences of each error, by its text.
    package private(set) var errors: [String: UInt64] = [:]
    /// Latencies by the second of the response, since the start of the run.
    package private(set) var seconds: [LatencyHistogram] = []
    /// For each millisecond since the start of the run, whether there was a response. Used to find the longest gap.
    private var hasResponse: [Bool] = []

    package init() {}

    /// Records a completed call.
    ///
    /// - Parameters:
    ///   - kind: Type of the call.
    ///   - nanoseconds: Latency of the call. Ignored for errors.
    ///   - atNanoseconds: Time of the response since the start of the run.
    ///   - error: Text of the error; nil for a successful call.
    package mutating func record(kind: String, nanoseconds: UInt64, atNanoseconds: UInt64, error: String? = nil) {
        if let error {
            errors[error, default: 0] += 1
        } else {
            latencies.record(nanoseconds: nanoseconds)
            let index = indexOfKind(kind)
            kinds[index].latencies.record(nanoseconds: nanoseconds)
            let second = Int(atNanoseconds / 1_000_000_000)
            while seconds.count <= second { seconds.append(LatencyHistogram()) }
            seconds[second].record(nanoseconds: nanoseconds)
            let millisecond = Int(atNanoseconds / 1_000_000)
            while hasResponse.count <= millisecond { hasResponse.append(false) }
            hasResponse[millisecond] = true
        }
    }

    package mutating func merge(_ other: LoadTally) {
        latencies.merge(other.latencies)
        for kind in other.kinds {
            kinds[indexOfKind(kind.name)].latencies.merge(kind.latencies)
        }
        errors.merge(other.errors, uniquingKeysWith: +)
        while seconds.count < other.seconds.count { seconds.append(LatencyHistogram()) }
        for (index, second) in other.seconds.enumerated() { seconds[index].merge(second) }
        while hasResponse.count < other.hasResponse.count { hasResponse.append(false) }
        for (millisecond, isTrue) in other.hasResponse.enumerated() where isTrue {
            hasResponse[millisecond] = true
        }
    }

    /// The errors without the latencies.
    package var errorsOnly: LoadTally {
        var errors = LoadTally()
        errors.errors = self.errors
        return errors
    }

    package var errorCount: UInt64 { errors.values.reduce(0, +) }

    /// Longest time between two responses, in milliseconds; 0 if there were fewer than two.
    package var longestGapMilliseconds: Int { longestGapsMilliseconds.max() ?? 0 }

    /// For each second, the longest time between two responses that ended in it, in milliseconds.
    package var longestGapsMilliseconds: [Int] {
        var longest = [Int](repeating: 0, count: seconds.count)
        var last: Int?
        for (millisecond, isTrue) in hasResponse.enumerated() where isTrue {
            if let last { longest[millisecond / 1000] = max(longest[millisecond / 1000], millisecond - last) }
            last = millisecond
        }
        return longest
    }

    private mutating func indexOfKind(_ name: String) -> Int {
        if let index = kinds.firstIndex(where: { $0.name == name }) { return index }
        kinds.append((name, LatencyHistogram()))
        return kinds.count - 1
    }
}

/// A histogram of latencies with constant memory usage. Each power of two has 64 buckets, so percentiles are at most
/// 1.6 % too high and never too low.
package struct LatencyHistogram: Sendable {
    private static let stepBits = 6
    private static let stepCount = 1 << stepBits

    private var counts = [UInt64](repeating: 0, count: (64 - stepBits) * stepCount + stepCount)
    package private(set) var count: UInt64 = 0
    package private(set) var maximumNanoseconds: UInt64 = 0
    private var sum: Double = 0

    package init() {}

    package mutating func record(nanoseconds: UInt64) {
        counts[Self.bucket(of: nanoseconds)] += 1
        count += 1
        maximumNanoseconds = max(maximumNanoseconds, nanoseconds)
        sum += Double(nanoseconds)
    }

    /// Adds the values of another histogram.
    package mutating func merge(_ other: LatencyHistogram) {
        for bucket in counts.indices { counts[bucket] += other.counts[bucket] }
        count += other.count
        maximumNanoseconds = max(maximumNanoseconds, other.maximumNanoseconds)
        sum += other.sum
    }

    /// Mean latency in nanoseconds; 0 if nothing was recorded.
    package var meanNanoseconds: Double { count == 0 ? 0 : sum / Double(count) }

    /// Returns the latency in nanoseconds that this share of the calls did not exceed; 0 if there were no calls.
    ///
    /// - Parameter share: A number from 0 to 1. For example, 0.99 returns the 99th percentile.
    package func nanoseconds(share: Double) -> UInt64 {
        guard count > 0 else { return 0 }
        let wanted = max(1, UInt64((Double(count) * share).rounded(.up)))
        var seen: UInt64 = 0
        for (bucket, count) in counts.enumerated() {
            seen += count
            if seen >= wanted { return min(Self.upperBound(of: bucket), maximumNanoseconds) }
        }
        return maximumNanoseconds
    }

    /// Returns the bucket of a latency. Small values have their own bucket. For larger ones, the highest bits determine
    /// the power of two and the bucket within it.
    private static func bucket(of nanoseconds: UInt64) -> Int {
        guard nanoseconds >= stepCount else { return Int(nanoseconds) }
        let doubling = 63 - nanoseconds.leadingZeroBitCount - stepBits
        let step = Int(truncatingIfNeeded: nanoseconds >> UInt64(doubling)) & (stepCount - 1)
        return (doubling + 1) << stepBits | step
    }

    private static func upperBound(of bucket: Int) -> UInt64 {
        guard bucket >= stepCount else { return UInt64(bucket) }
        let doubling = UInt64(bucket >> stepBits - 1)
        let step = UInt64(bucket & (stepCount - 1) | stepCount)
        return (step << doubling) | ((1 << doubling) - 1)
    }
}
