internal import Environment
internal import SimulatedPlatform

/// The simulation of a follower that forwards renewals, for `martlet-sim`.
package enum ForwardingRun: SeededRun {
    /// The load and the network of a run.
    package struct Settings: DrawnSettings {
        var faultCount = 4
        /// The relative frequency of each `URLFault`.
        var faultWeights = URLFault.allCases.map { _ in 1 }
        /// Number of clients. Each renews its own lease, and all have the same certificate.
        var clientCount: Int
        /// Number of renewals that further clients keep in progress, each for its own lease.
        var greedyCallCount = 0
        var greedyClientCount = 1
        /// Number of the greedy renewals whose leases do not exist.
        var missingLeaseCount = 0
        /// Time after which a client cancels its call; 0 if it waits for the member's timeout.
        var patienceMilliseconds: Int
        /// Time of a packet between the members.
        var delayMilliseconds: Int
        var urlCount: Int
        /// 1 if the leader's last URL leads to another cluster. The first URL never does.
        var outdatedURLCount: Int

        package init(seed: UInt64) {
            var entropy = SeededEntropy(seed: seed)
            clientCount = [50, 600, 2400][entropy.below(3)]
            patienceMilliseconds = [0, 1000][entropy.below(2)]
            // At a greater distance, the limit of forwarded requests could not serve all clients within their patience.
            delayMilliseconds = [10, 20, 50][entropy.below(clientCount > 1000 ? 2 : 3)]
            urlCount = 1 + entropy.below(3)
            outdatedURLCount = entropy.below(2)
            // A distant leader needs fewer calls for a long queue.
            if clientCount == 50, patienceMilliseconds == 0 {
                (delayMilliseconds, faultCount) = (200, 2)
                (greedyCallCount, greedyClientCount) = [(9000, 1), (1600, 1600)][entropy.below(2)]
                if greedyClientCount == 1 { missingLeaseCount = [0, greedyCallCount][entropy.below(2)] }
            }
        }

        package static var fields: [SettingField<Self>] {
            [
                .init("faults", \.faultCount, smallest: 0), .init("clients", \.clientCount, smallest: 1),
                .init("urls", \.urlCount, smallest: 1), .init("outdated-urls", \.outdatedURLCount, smallest: 0),
                .init("greedy-calls", \.greedyCallCount, smallest: 0),
                .init("greedy-clients", \.greedyClientCount, smallest: 1),
                .init("missing-leases", \.missingLeaseCount, smallest: 0),
                .init("patience-milliseconds", \.patienceMilliseconds),
                .init("delay-milliseconds", \.delayMilliseconds),
            ]
                + URLFault.allCases.enumerated().map { .init("faults.\($1.rawValue)", \.faultWeights[$0], smallest: 0) }
        }
    }

    package static func run(seed: UInt64, settings: Settings, traceOutput: TraceOutput) throws(SimulationFailure)
        -> RunOutcome
    {
        let simulation = try ForwardingSimulation(seed: seed, settings: settings)
        simulation.trace.setTraceOutput(traceOutput)
        return try simulation.run()
    }
}

/// A fault of the leader's first peer URL.
enum URLFault: String, CaseIterable {
    case refusal
    case droppedDials = "dropped-dials"
    case droppedRequests = "dropped-requests"
    case someDroppedRequests = "some-dropped-requests"
    case gatewayErrors = "gateway-errors"
    case rareGatewayErrors = "rare-gateway-errors"
    /// The leader responds at the end of the fault.
    case stall

    /// The time in milliseconds after which each attempt fails with an error; nil if it does not.
    var failureTime: Int? {
        switch self {
        case .refusal, .gatewayErrors: 0
        case .droppedDials: 2000
        case .droppedRequests, .someDroppedRequests, .rareGatewayErrors, .stall: nil
        }
    }
}
