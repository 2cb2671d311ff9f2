/// The kinds of simulation.
package enum RunKind: String, CaseIterable, Codable, Sendable {
    /// Only Raft and a disk for each member. Minutes of virtual time take milliseconds.
    case raft
    /// One member, with detailed checks of its disk and its crashes.
    case member
    /// Complete members, the network between them, and clients.
    case cluster
    /// Fixed workloads with a power failure or an error at every disk call.
    case points
    /// One member that manages its space, with a client that sends more than it can handle.
    case overload
    /// A follower that forwards renewals, while the leader's peer URLs fail.
    case forwarding

    /// Runs the simulation of a seed.
    package func run(seed: UInt64, _ overrides: Overrides, traceOutput: TraceOutput) throws(SimulationFailure)
        -> RunOutcome
    {
        switch self {
        case .raft: try Self.run(RaftRun.self, seed, overrides, traceOutput)
        case .member: try Self.run(MemberRun.self, seed, overrides, traceOutput)
        case .cluster: try Self.run(ClusterRun.self, seed, overrides, traceOutput)
        case .points: try Self.run(PointRun.self, seed, overrides, traceOutput)
        case .overload: try Self.run(OverloadRun.self, seed, overrides, traceOutput)
        case .forwarding: try Self.run(ForwardingRun.self, seed, overrides, traceOutput)
        }
    }

    private static func run<Run: SeededRun>(
        _ type: Run.Type, _ seed: UInt64, _ overrides: Overrides, _ traceOutput: TraceOutput
    ) throws(SimulationFailure) -> RunOutcome {
        var settings = Run.Settings(seed: seed)
        do throws(OverrideError) {
            try settings.apply(overrides)
        } catch {
            throw SimulationFailure("\(error)")
        }
        return try Run.run(seed: seed, settings: settings, traceOutput: traceOutput)
    }

    /// Returns the settings of a seed's simulation.
    package func settings(seed: UInt64, _ overrides: Overrides) throws(OverrideError) -> [SettingValue] {
        switch self {
        case .raft: try Self.settings(RaftRun.self, seed, overrides)
        case .member: try Self.settings(MemberRun.self, seed, overrides)
        case .cluster: try Self.settings(ClusterRun.self, seed, overrides)
        case .points: try Self.settings(PointRun.self, seed, overrides)
        case .overload: try Self.settings(OverloadRun.self, seed, overrides)
        case .forwarding: try Self.settings(ForwardingRun.self, seed, overrides)
        }
    }

    private static func settings<Run: SeededRun>(
        _ type: Run.Type, _ seed: UInt64, _ overrides: Overrides
    ) throws(OverrideError) -> [SettingValue] {
        var settings = Run.Settings(seed: seed)
        try settings.apply(overrides)
        return settings.values
    }
}

/// The result of a run of any kind.
package struct RunOutcome: Equatable, Codable, Sendable {
    /// Hash of all events. Runs with equal seeds and settings have equal hashes.
    package var traceHash: UInt64
    /// Duration of the run in virtual time, in nanoseconds.
    package var virtualNanoseconds: UInt64
    /// Virtual time with sufficient activity, in nanoseconds: at least 20 client operations per second and one fault
    /// per minute.
    package let countedNanoseconds: UInt64
    /// Number of client requests.
    package var operationCount: Int
    /// Number of faults of each kind, by name.
    package var faultCounts: [String: Int]
    /// Other counts, by name in the plural: `elections`, `snapshots sent`.
    package var counts: [String: Int]

    /// Minimum numbers of client operations per virtual second and of faults per virtual minute. Time with less
    /// activity is not counted, because it tests too little.
    package static let leastOperationsASecond: UInt64 = 20
    package static let leastFaultsAMinute: UInt64 = 1

    /// - Parameters:
    ///   - busyNanoseconds: Duration of the phase with client requests and faults; nil for the whole run.
    ///   - leastNanoseconds: Minimum duration of this phase. The time of shorter runs is not counted.
    package init(
        traceHash: UInt64, virtualNanoseconds: UInt64, busyNanoseconds: UInt64? = nil, leastNanoseconds: UInt64,
        operationCount: Int, faultCounts: [String: Int], counts: [String: Int]
    ) {
        self.traceHash = traceHash
        self.virtualNanoseconds = virtualNanoseconds
        self.operationCount = operationCount
        self.faultCounts = faultCounts
        self.counts = counts
        let busy = busyNanoseconds ?? virtualNanoseconds
        let faultCount = faultCounts.values.reduce(0, +)
        let counts =
            busy >= leastNanoseconds
            && UInt64(operationCount) >= busy / 1_000_000_000 * Self.leastOperationsASecond
            && UInt64(faultCount) >= busy / 60_000_000_000 * Self.leastFaultsAMinute
        countedNanoseconds = counts ? busy : 0
    }
}

/// Named settings that replace those drawn from a seed, for example `members=3,requests=40`.
package struct Overrides: Equatable, Sendable, CustomStringConvertible {
    /// The overrides in the order in which they were specified. Each name occurs once.
    package private(set) var values: [(name: String, value: Int)] = []

    package init() {}

    /// Parses text of the form `name=number,name=number`. An empty text contains no overrides. Returns nil if the text
    /// has another form.
    package init?(_ text: String) {
        for part in text.split(separator: ",", omittingEmptySubsequences: false) where !text.isEmpty {
            let sides = part.split(separator: "=", omittingEmptySubsequences: false)
            guard sides.count == 2, !sides[0].isEmpty, let value = Int(sides[1]) else { return nil }
            self[String(sides[0])] = value
        }
    }

    /// The value of an override. Assigning nil removes it.
    package subscript(name: String) -> Int? {
        get { values.first { $0.name == name }?.value }
        set {
            let index = values.firstIndex { $0.name == name }
            switch (index, newValue) {
            case (let index?, let value?): values[index].value = value
            case (let index?, nil): values.remove(at: index)
            case (nil, let value?): values.append((name, value))
            case (nil, nil): break
            }
        }
    }

    package var isEmpty: Bool { values.isEmpty }

    package var description: String { values.map { "\($0.name)=\($0.value)" }.joined(separator: ",") }

    package static func == (left: Self, right: Self) -> Bool { left.description == right.description }
}

/// An override of an unknown setting.
package struct OverrideError: Error, Equatable, CustomStringConvertible {
    package let name: String
    let known: [String]

    package var description: String { "no setting \(name); there are \(known.joined(separator: " "))" }
}
