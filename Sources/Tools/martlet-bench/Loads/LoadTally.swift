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
