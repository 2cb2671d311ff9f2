import Environment
import Testing

@testable import Edge

/// Random attacks on the order of handshakes, in a model of an acceptor's thread. Times are in nanoseconds.
@Suite struct HandshakeSimulationTests {
    /// A series of connections with the same steps, from some of the hostile networks in turn.
    private struct Attacker {
        let networks: [UInt64]
        let steps: [(isFirst: Bool, duration: UInt64)]
        var maxStepCount = Int.max
        var stepCount = 0

        var network: UInt64 { networks[stepCount / steps.count % networks.count] }
        var step: (isFirst: Bool, duration: UInt64) { steps[stepCount % steps.count] }
    }

    private enum Client {
        case hostile(Int)
        case honest(isFirst: Bool)
    }

    /// Polls and performs steps as `AcceptorLoop` and `Poller` do. The honest network is 0.
    private struct Acceptor {
        var queue = HandshakeQueue<Client>()
        var backlogPause = BacklogPause()
        var attackers: [Attacker] = []
        /// If true, the thread never sleeps, and `now` is also its CPU time.
        let hasBacklog: Bool
        /// Duration of the input of a poll.
        let inputDuration: UInt64
        var now: UInt64 = 1_000_000_000
        var used = (input: UInt64(0), hostile: UInt64(0))
        /// The times at which clients send the further steps of honest handshakes.
        var responses: [UInt64] = []
        var completeCount = 0

        static let honestDuration: UInt64 = 1_000_000

        init(networks: Range<UInt64>, durations: [UInt64], _ random: inout SeededEntropy) {
            func pick<Value>(_ values: some Collection<Value>) -> Value {
                values[values.index(values.startIndex, offsetBy: Int(random.next() % UInt64(values.count)))]
            }
            hasBacklog = pick([false, true])
            inputDuration = hasBacklog ? pick([300_000, 3_000_000]) : 20_000
            for _ in 0...pick(0..<40) {
                let networks = (0...pick([0, 3, networks.count])).map { _ in pick(networks) }
                let steps = (0...pick(0..<3)).map { _ in (pick([false, true]), pick(durations)) }
                for _ in 0..<pick([1, 1, 100]) { add(Attacker(networks: networks, steps: steps)) }
            }
        }

        mutating func add(_ attacker: Attacker) {
            attackers.append(attacker)
            append(attackers.count - 1)
        }

        private mutating func append(_ index: Int) {
            queue.append(.hostile(index), from: attackers[index].network, isFirstStep: attackers[index].step.isFirst)
        }

        mutating func poll() {
            if !hasBacklog, let time = queue.nextTime, time > now {
                let end = min(time, max(now, responses.first ?? .max))
                now += (end - now + 999_999) / 1_000_000 * 1_000_000
            }
            now += inputDuration
            used.input += inputDuration
            while let time = responses.first, time <= now {
                responses.removeFirst()
                queue.append(.honest(isFirst: false), from: 0, isFirstStep: false)
            }
            let deadline = now + 2_000_000
            while now < deadline, !hasBacklog || now >= backlogPause.end, let client = queue.next(now: now) {
                step(client)
            }
        }

        private mutating func step(_ client: Client) {
            var duration = Self.honestDuration
            switch client {
            case .honest(true): responses.append(now + duration + 500_000)
            case .honest(false): completeCount += 1
            case .hostile(let index):
                duration = attackers[index].step.duration
                used.hostile += duration
                attackers[index].stepCount += 1
                if attackers[index].stepCount < attackers[index].maxStepCount { append(index) }
            }
            now += duration
            queue.charge(duration: duration, now: now)
            backlogPause.charge(duration: duration, now: now)
        }

        mutating func run(for duration: UInt64) {
            let end = now + duration
            while now < end { poll() }
        }

        /// Returns the duration of a burst of honest handshakes, at most about a minute.
        mutating func duration(ofBurst count: Int) -> UInt64 {
            let start = now
            completeCount = 0
            for _ in 0..<count { queue.append(.honest(isFirst: true), from: 0, isFirstStep: true) }
            while completeCount < count, now < start + 60_000_000_000 { poll() }
            return now - start
        }
    }

    private static let seeds = 0..<UInt64(30)
    private static let ordinary: [UInt64] = [30_000, 500_000, 3_000_000, 10_000_000]
    private static let slow: [UInt64] = [11_000_000, 100_000_000, 300_000_000]
    /// The time of the steps of 200 honest handshakes.
    private static let work = 400 * Acceptor.honestDuration
    /// The thread's time for each nanosecond of steps, if the input of each poll takes 3 ms.
    private static let stretch: UInt64 = 3

    @Test(arguments: seeds) func strangersLeaveAKnownNetworkHalfOfTheSteps(seed: UInt64) {
        var random = SeededEntropy(seed: seed)
        var acceptor = Acceptor(networks: 1..<1000, durations: Self.ordinary + Self.slow.prefix(Int(seed % 4)), &random)
        acceptor.queue.markKnown(0)
        acceptor.run(for: 300_000_000)
        #expect(acceptor.duration(ofBurst: 1) < 1_000_000_000)
        #expect(acceptor.duration(ofBurst: 200) < 2 * Self.stretch * Self.work + 600_000_000)
    }

    /// With odd seeds, the hostile networks and the honest one are known.
    @Test(arguments: seeds) func ordinaryNetworksShareTheTimeEqually(seed: UInt64) {
        var random = SeededEntropy(seed: seed)
        let count = 1 + random.next() % 8
        var acceptor = Acceptor(networks: 1..<1 + count, durations: Self.ordinary, &random)
        for network in 0...count where seed % 2 == 1 { acceptor.queue.markKnown(network) }
        acceptor.run(for: 300_000_000)
        let lead = count * 4 * HandshakeQueue<Client>.ordinaryNanoseconds
        #expect(acceptor.duration(ofBurst: 1) < Self.stretch * (lead + 10_000_000))
        let before = acceptor.used.hostile
        #expect(acceptor.duration(ofBurst: 200) < Self.stretch * ((count + 1) * Self.work + lead))
        #expect(acceptor.used.hostile - before < count * Self.work + lead)
    }

    /// A turn of a fixed length would let cheap steps delay it as much as costly ones.
    @Test(arguments: seeds) func eachNetworkDelaysAHandshakeByFourOfItsSteps(seed: UInt64) {
        var random = SeededEntropy(seed: seed)
        var acceptor = Acceptor(networks: 1..<301, durations: [30_000, 500_000], &random)
        for network in 1...UInt64(300) {
            let kinds = [[true], [false], [true, false, false, false]][Int(seed % 3)]
            for _ in 0..<5 { acceptor.add(Attacker(networks: [network], steps: kinds.map { ($0, 500_000) })) }
        }
        // Networks that leave after one costly step must have no lasting effect.
        for network in 1000..<1000 + seed % 2 * 100 {
            acceptor.add(Attacker(networks: [network], steps: [(true, 10_000_000)], maxStepCount: 1))
        }
        acceptor.run(for: seed % 2 * 7_000_000_000 + random.next() % 1_000_000_000)
        let before = acceptor.used.hostile
        #expect(acceptor.duration(ofBurst: 1) < 60_000_000_000 && acceptor.used.hostile - before < 300 * 4 * 500_000)
    }

    /// With odd seeds, the hostile networks are known, as after a revocation.
    @Test(arguments: seeds) func slowNetworksLeaveANewOneItsShare(seed: UInt64) {
        var random = SeededEntropy(seed: seed)
        var acceptor = Acceptor(networks: 1..<30, durations: Self.slow, &random)
        for network in 1..<UInt64(30) where seed % 2 == 1 { acceptor.queue.markKnown(network) }
        acceptor.run(for: 30 * 600_000_000 * 2)
        #expect(acceptor.duration(ofBurst: 1) < 1_000_000_000)
        #expect(acceptor.duration(ofBurst: 200) < 2 * Self.stretch * Self.work + 600_000_000)
    }

    /// An honest step is slow if it reads changed files.
    @Test(arguments: seeds) func aKnownNetworkWithASlowStepKeepsAShare(seed: UInt64) {
        var random = SeededEntropy(seed: seed)
        var acceptor = Acceptor(networks: 1..<1000, durations: Self.ordinary + Self.slow.prefix(Int(seed % 4)), &random)
        acceptor.queue.markKnown(0)
        acceptor.queue.append(.honest(isFirst: true), from: 0, isFirstStep: true)
        while true {
            if case .honest? = acceptor.queue.next(now: 0) { break }
            acceptor.queue.charge(duration: 0, now: 0)
        }
        acceptor.queue.charge(duration: 2_000_000_000, now: acceptor.now)
        acceptor.run(for: 1_000_000_000)
        #expect(acceptor.duration(ofBurst: 200) < 4 * Self.stretch * Self.work + 1_200_000_000)
    }

    @Test(arguments: seeds) func aBacklogReceivesAThirdOfTheTime(seed: UInt64) {
        var random = SeededEntropy(seed: seed)
        var acceptor: Acceptor
        repeat {
            acceptor = Acceptor(networks: 1..<100, durations: Self.ordinary + Self.slow.prefix(Int(seed % 4)), &random)
        } while !acceptor.hasBacklog
        for network in 1..<seed % 3 * 20 + 1 { acceptor.queue.markKnown(network) }
        acceptor.run(for: 6_000_000_000)
        #expect(acceptor.used.input > 1_800_000_000 && acceptor.used.hostile > 1_800_000_000)
    }
}
