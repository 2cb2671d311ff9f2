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
