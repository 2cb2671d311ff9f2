internal import Environment

/// The simulation of an overloaded member with little space, for `martlet-sim`.
package enum OverloadRun: SeededRun {
    /// The load and the limits of a run.
    package struct Settings: DrawnSettings {
        var roundCount = 1000
        var crashCount: Int
        /// Number of clients that send one request at a time.
        var clientCount: Int
        /// Number of requests that the greedy client sends in each round.
        var floodCount: Int
        var capacityByteCount: Int
        var quotaByteCount: Int
        /// With a reserve, only used space counts, and small writes must always succeed. Otherwise the member raises
        /// alarms.
        var reservePercent: Int
        var frontEndCount: Int
        var gatewayPercent: Int
        /// Number of requests for records in each round of a burst, and the budget for their responses.
        var readFloodCount: Int
        var responseByteCount: Int

        package init(seed: UInt64) {
            var entropy = SeededEntropy(seed: seed)
            crashCount = entropy.below(6)
            clientCount = 1 + entropy.below(5)
            floodCount = 20 + entropy.below(20)
            capacityByteCount = 100_000 + entropy.below(100_000)
            quotaByteCount = 3_000_000 + entropy.below(1_000_000)
            reservePercent = 50 * entropy.below(2)
            frontEndCount = 1 + entropy.below(3)
            gatewayPercent = [0, 10][entropy.below(2)]
            readFloodCount = 1 + entropy.below(6)
            responseByteCount = 120_000 + entropy.below(200_000)
        }

        package static var fields: [SettingField<Self>] {
            [
                .init("rounds", \.roundCount, smallest: 1), .init("crashes", \.crashCount, smallest: 0),
                .init("clients", \.clientCount, smallest: 1), .init("flood", \.floodCount, smallest: 0),
                .init("capacity-bytes", \.capacityByteCount), .init("quota-bytes", \.quotaByteCount),
                .init("reserve-percent", \.reservePercent), .init("front-ends", \.frontEndCount),
                .init("gateway-percent", \.gatewayPercent, smallest: 0),
                .init("read-flood", \.readFloodCount, smallest: 0),
                .init("response-bytes", \.responseByteCount),
            ]
        }
    }

    package static func run(seed: UInt64, settings: Settings, traceOutput: TraceOutput) throws(SimulationFailure)
        -> RunOutcome
    {
        var simulation = try OverloadSimulation(seed: seed, settings: settings)
        simulation.trace.setTraceOutput(traceOutput)
        return try simulation.run()
    }
}
