import Environment
import Testing

@testable import Edge

/// Random attacks on the order of handshakes.
@Suite struct HandshakeStepsTests {
    /// An endless series of connections with the same steps, from some of the hostile networks in turn.
    private struct Attacker {
        let networks: [UInt64]
        /// The kind and the duration in nanoseconds of each step.
        let steps: [(isFirst: Bool, duration: UInt64)]
        var stepCount = 0

        init(networkCount: UInt64, _ random: inout SeededEntropy) {
            networks = (0...random.next() % 2 * networkCount).map { _ in 1 + random.next() % networkCount }
            steps = (0...random.next() % 3).map { _ in
                (random.next() % 2 == 0, [30_000, 500_000, 3_000_000, 10_000_000][Int(random.next() % 4)])
            }
        }

        var duration: UInt64 { steps[stepCount % steps.count].duration }

        func step(_ index: Int) -> HandshakeSteps<Int>.Step {
            let network = networks[stepCount / steps.count % networks.count]
            return .init(element: index, network: network, isFirst: steps[stepCount % steps.count].isFirst)
        }
    }

    /// One honest client at a time performs a handshake, each from a new network.
    @Test(arguments: 0..<UInt64(40)) func eachHostileNetworkDelaysAStepByTheSlackAndOneStep(seed: UInt64) throws {
        var random = SeededEntropy(seed: seed)
        let networkCount = 1 + random.next() % 16
        var attackers = (0...random.next() % 40).map { _ in Attacker(networkCount: networkCount, &random) }
        var steps = HandshakeSteps<Int>()
        for (index, attacker) in attackers.enumerated() { steps.append(attacker.step(index)) }
        var (now, waitStart, honestCount) = (UInt64(0), UInt64(0), UInt64(0))
        steps.append(.init(element: -1, network: 100, isFirst: true))
        while now < 3_000_000_000, now - waitStart <= networkCount * 30_000_000 + 50_000_000 {
            let next = steps.next()
            let step = try #require(next)
            let duration = step.element < 0 ? 1_000_000 : attackers[step.element].duration
            now += duration
            steps.charge(duration: duration, to: step.network)
            if step.element < 0 {
                (waitStart, honestCount) = (now, honestCount + 1)
                steps.append(.init(element: -1, network: 100 + honestCount / 2, isFirst: honestCount % 2 == 0))
            } else {
                attackers[step.element].stepCount += 1
                steps.append(attackers[step.element].step(step.element))
            }
        }
        #expect(now >= 3_000_000_000, "a step has waited for \(now - waitStart) ns beside \(networkCount) networks")
    }
}
