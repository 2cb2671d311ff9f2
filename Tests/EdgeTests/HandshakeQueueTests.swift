import Testing

@testable import Edge

@Suite struct HandshakeQueueTests {
    /// Performs all steps. Each element is its own duration.
    private func drain(_ queue: inout HandshakeQueue<UInt64>) -> [UInt64] {
        var order: [UInt64] = []
        var now: UInt64 = 0
        while queue.nextTime != nil, let step = queue.next(now: now) {
            now += step
            queue.charge(duration: step, now: now)
            order.append(step)
        }
        return order
    }

    @Test func onlyOtherNetworksPauseAfterASlowStep() {
        var queue = HandshakeQueue<UInt64>()
        let ordinary = HandshakeQueue<UInt64>.ordinaryNanoseconds
        queue.markKnown(0)
        for element in 1...UInt64(3) { queue.append(element, from: 1, isFirstStep: true) }
        #expect(queue.next(now: 0) == 1)
        queue.charge(duration: ordinary, now: ordinary)
        #expect(queue.next(now: ordinary) == 2)
        queue.charge(duration: 3 * ordinary, now: 4 * ordinary)
        #expect(queue.nextTime == 6 * ordinary && queue.next(now: 4 * ordinary) == nil)
        queue.append(9, from: 0, isFirstStep: true)
        #expect(queue.nextTime == 0 && queue.next(now: 4 * ordinary) == 9)
        queue.charge(duration: ordinary, now: 5 * ordinary)
        #expect(queue.next(now: 6 * ordinary) == 3 && queue.nextTime == nil)
    }

    /// The steps without a backlog have not paused, and must not extend the first pause.
    @Test func aBacklogReceivesAsMuchTimeAsAnOrdinaryStep() {
        var pause = BacklogPause()
        for number in 1...UInt64(100) { pause.charge(duration: 1000, now: number * 1000) }
        #expect(pause.end == 101_000)
        pause.charge(duration: 100_000_000, now: 100_101_000)
        #expect(pause.end == 100_101_000 + HandshakeQueue<Void>.ordinaryNanoseconds)
    }

    /// Cheap steps would otherwise cost a poll each, and receive most of the thread's time.
    @Test(arguments: [(3, 6), (100, 110)] as [(UInt64, UInt64)])
    func aLongPollDuringABacklogPermitsSeveralSteps(poll: UInt64, end: UInt64) {
        var (pause, now) = (BacklogPause(), poll * 1_000_000)
        while now >= pause.end {
            now += 20_000
            pause.charge(duration: 20_000, now: now)
        }
        #expect(now == end * 1_000_000 + 20_000)
    }

    @Test func allNetworksPauseAfterASlowStepOfAKnownOne() {
        var queue = HandshakeQueue<UInt64>()
        let end = 3 * HandshakeQueue<UInt64>.ordinaryNanoseconds
        queue.markKnown(0)
        for element in 1...UInt64(2) { queue.append(element, from: 0, isFirstStep: true) }
        #expect(queue.next(now: 0) == 1)
        queue.charge(duration: end, now: end)
        queue.append(3, from: 1, isFirstStep: true)
        #expect(queue.next(now: end) == nil && queue.nextTime == 5 * HandshakeQueue<UInt64>.ordinaryNanoseconds)
    }

    @Test func removalKeepsTheOrder() {
        var queue = HandshakeQueue<UInt64>()
        queue.markKnown(0)
        for element in 0..<UInt64(12) { queue.append(element, from: element % 4, isFirstStep: element < 8) }
        queue.removeAll { $0 % 2 == 0 || $0 == 1 }
        #expect(drain(&queue) == [9, 11, 5, 3, 7])
    }

    @Test func knownNetworksShareHalfOfTheTime() {
        var queue = HandshakeQueue<UInt64>()
        queue.markKnown(0)
        for network in 1...UInt64(4) { queue.append(30, from: network, isFirstStep: false) }
        for _ in 0..<7 { queue.append(10, from: 0, isFirstStep: true) }
        #expect(drain(&queue) == [30, 10, 10, 10, 30, 10, 10, 10, 30, 10, 30])
    }

    /// Each hostile network has queued all of its steps before the first one.
    @Test func networksWithSlowStepsDelayANewOneByOneStep() throws {
        var queue = HandshakeQueue<UInt64>()
        let slow = 16 * HandshakeQueue<UInt64>.ordinaryNanoseconds
        var now: UInt64 = 0
        func step() throws -> UInt64 {
            while true {
                now = max(now, try #require(queue.nextTime))
                guard let duration = queue.next(now: now) else { continue }
                now += duration
                queue.charge(duration: duration, now: now)
                return duration
            }
        }
        for number in 0..<UInt64(300) { queue.append(slow, from: number % 30, isFirstStep: false) }
        for _ in 0...30 { #expect(try step() == slow) }
        for isFirstStep in [true, false] {
            queue.append(1, from: 99, isFirstStep: isFirstStep)
            #expect(try step() == 1 && step() == slow)
        }
        // New networks cannot exclude the slow ones.
        for network in 100..<UInt64(200) { queue.append(slow / 16, from: network, isFirstStep: true) }
        #expect(try (0...16).map { _ in try step() }.contains(slow))
    }

    @Test func slowKnownNetworksExcludeNoOthers() {
        var queue = HandshakeQueue<UInt64>()
        queue.markKnown(0)
        for _ in 0..<2 {
            queue.append(100, from: 0, isFirstStep: true)
            queue.append(0, from: 1, isFirstStep: true)
        }
        #expect(drain(&queue) == [0, 100, 0, 100])
    }

    /// Returns the time in which the steps of an honest network complete, beside the endless steps of other networks.
    private func nanoseconds(
        for count: Int, of duration: UInt64, beside hostile: UInt64, from networks: some Sequence<UInt64>,
        _ queue: inout HandshakeQueue<UInt64>
    ) throws -> UInt64 {
        for network in networks { queue.append(hostile, from: network, isFirstStep: false) }
        for _ in 0..<count { queue.append(duration, from: 0, isFirstStep: false) }
        var (now, remainingCount) = (UInt64(0), count)
        while remainingCount > 0 {
            now = max(now, try #require(queue.nextTime))
            guard let step = queue.next(now: now) else { continue }
            now += step
            queue.charge(duration: step, now: now)
            if step == duration { remainingCount -= 1 }
        }
        return now
    }

    /// A revoked client stays known, and so does a stranger with the address of a client.
    @Test(arguments: [(100, true), (100, false), (9, false)] as [(UInt64, Bool)])
    func aKnownNetworkWithCostlyStepsLeavesHalfOfTheTime(milliseconds: UInt64, isOtherKnown: Bool) throws {
        var queue = HandshakeQueue<UInt64>()
        queue.markKnown(1)
        if isOtherKnown { queue.markKnown(0) }
        let time = try nanoseconds(
            for: 1000, of: 1_000_000, beside: milliseconds * 1_000_000, from: repeatElement(1, count: 1000), &queue)
        #expect(time < 2_300_000_000)
    }

    /// Hostile networks that replace each finished handshake.
    struct Flood {
        var networkCount = 1
        var connectionCount = 100
        /// The durations of each handshake's steps in microseconds.
        let steps: [UInt64]
    }

    /// The network with the burst receives its share of the time, except for the pauses after slow steps.
    @Test(
        arguments: [
            Flood(steps: [500, 7000]), Flood(steps: [50, 9000, 9000]), Flood(steps: [9000, 50]),
            Flood(steps: [50] + repeatElement(300, count: 1000)), Flood(connectionCount: 4000, steps: [50, 9000]),
            Flood(networkCount: 16, connectionCount: 2, steps: [500, 7000]),
            Flood(connectionCount: 2, steps: [500, 100_000]),
        ], [[500, 500], [5000, 500], [11_000, 500]] as [[UInt64]])
    func aBurstReceivesItsShareOfTheTime(flood: Flood, honest: [UInt64]) throws {
        var queue = HandshakeQueue<(network: UInt64, index: Int)>()
        let hostile = (1...UInt64(flood.networkCount)).flatMap { repeatElement($0, count: flood.connectionCount) }
        for network in hostile + repeatElement(0, count: 200) {
            queue.append((network, 0), from: network, isFirstStep: true)
        }
        var (now, remainingCount, used) = (UInt64(0), 200, (honest: UInt64(0), hostile: UInt64(0)))
        while remainingCount > 0 {
            now = max(now, try #require(queue.nextTime))
            guard let (network, index) = queue.next(now: now) else { continue }
            let steps = network == 0 ? honest : flood.steps
            now += steps[index] * 1000
            queue.charge(duration: steps[index] * 1000, now: now)
            if network == 0 { used.honest += steps[index] } else { used.hostile += steps[index] }
            let following = (index + 1) % steps.count
            if network == 0, following == 0 {
                remainingCount -= 1
            } else {
                queue.append((network, following), from: network, isFirstStep: following == 0)
            }
        }
        // A network can be ahead by the four steps of a turn.
        let lead = try 4 * #require(flood.steps.max())
        #expect(used.hostile <= UInt64(flood.networkCount) * (used.honest + lead))
    }

    /// Otherwise the budget would evict handshakes in progress.
    @Test func aBurstOfManyNetworksHasFewHandshakesInProgress() throws {
        var queue = HandshakeQueue<(network: UInt64, index: Int)>()
        for network in 0..<UInt64(5000) { queue.append((network, 0), from: network, isFirstStep: true) }
        var (startedCount, maxCount) = (0, 0)
        while let (network, index) = queue.next(now: 0) {
            queue.charge(duration: [5_000_000, 8_000_000, 100_000][index], now: 0)
            startedCount += 1 - index
            maxCount = max(maxCount, startedCount)
            if index < 2 { queue.append((network, index + 1), from: network, isFirstStep: false) }
        }
        #expect(startedCount == 0 && maxCount == 1)
    }

    /// Network 1 has very cheap steps of one kind, and three of twelve others at a time have one of the other kind.
    @Test(arguments: [false, true]) func aNetworkCannotSaveTimeToExcludeNewOnes(isFirst: Bool) throws {
        var steps = HandshakeSteps<Void>()
        func append(_ network: UInt64) {
            steps.append(.init(element: (), network: network, isFirst: isFirst == (network < 2)))
        }
        for network in [1] + Array(1...UInt64(4)) { append(network) }
        var (now, start) = (UInt64(0), UInt64?.none)
        while now < 20_000_000_000 {
            let step = steps.next()
            let network = try #require(step).network
            if network == 0 { break }
            let duration: UInt64 = network == 1 ? 10_000 : 3_000_000
            now += duration
            steps.charge(duration: duration, to: network)
            append(network == 1 ? 1 : 2 + (network + 1) % 12)
            if now > 10_000_000_000, start == nil {
                start = now
                append(0)
            }
        }
        #expect(try now - #require(start) <= 14 * 25_000_000)
    }

    /// Each of 400 networks has begun a handshake at no cost, and the attacker continues one of them at a time. Some
    /// other networks have endless cheap steps.
    @Test(arguments: [0, 4] as [UInt64], [0, 100]) func savedFurtherStepsDoNotExcludeFirstOnes(
        cheapCount: UInt64, earlierCount: Int
    ) throws {
        var steps = HandshakeSteps<Void>()
        func append(_ network: UInt64, isFirst: Bool) {
            steps.append(.init(element: (), network: network, isFirst: isFirst))
        }
        for network in 100..<UInt64(500) { append(network, isFirst: true) }
        while let step = steps.next() { steps.charge(duration: 30_000, to: step.network) }
        for network in 1..<1 + cheapCount { for _ in 0..<4 { append(network, isFirst: true) } }
        append(100, isFirst: false)
        var (costlyCount, hasArrived) = (0, false)
        while costlyCount < 399 {
            if costlyCount == earlierCount, !hasArrived { append(0, isFirst: true) }
            hasArrived = costlyCount >= earlierCount
            let step = steps.next()
            let network = try #require(step).network
            if network == 0 { break }
            steps.charge(duration: network < 100 ? 30_000 : 5_000_000, to: network)
            if network >= 100 { costlyCount += 1 }
            append(network < 100 ? network : network + 1, isFirst: network < 100)
        }
        #expect(costlyCount - earlierCount <= 5)
    }

    /// Each cheap first step of network 1 is followed by three costly further ones.
    @Test func aNetworkCannotQueueManyIncludedSteps() throws {
        var steps = HandshakeSteps<Void>()
        for _ in 0..<3000 { steps.append(.init(element: (), network: 1, isFirst: true)) }
        var (costlyCount, honestCount) = (0, 0)
        while honestCount < 2 {
            let next = steps.next()
            let step = try #require(next)
            steps.charge(duration: step.isFirst ? 50_000 : 5_000_000, to: step.network)
            if step.network == 0 { honestCount += 1 } else if !step.isFirst { costlyCount += 1 }
            for _ in 0..<(step.isFirst ? 3 : 0) {
                steps.append(.init(element: (), network: step.network, isFirst: false))
            }
            if step.network == 1, !step.isFirst, costlyCount == 100 {
                steps.append(.init(element: (), network: 0, isFirst: true))
            }
        }
        #expect(costlyCount <= 104)
    }

    @Test func aFloodOfNewNetworksExcludesNoOtherAndIsForgotten() throws {
        var steps = HandshakeSteps<Void>()
        var (nextNetwork, honestCount) = (UInt64(1), 0)
        func append(_ network: UInt64) { steps.append(.init(element: (), network: network, isFirst: true)) }
        for network in 0..<UInt64(10) { append(network << 32) }
        for _ in 0..<10_000 {
            let step = steps.next()
            let network = try #require(step).network
            steps.charge(duration: 1_000_000, to: network)
            let isHonest = network == 0
            append(isHonest ? 0 : nextNetwork)
            if isHonest { honestCount += 1 } else { nextNetwork += 1 }
        }
        #expect(honestCount >= 500 && steps.networkCount < 200)
    }

    @Test func aBurstOvertakesStrangersOnceItsNetworkIsKnown() {
        var queue = HandshakeQueue<UInt64>()
        for number in 0..<UInt64(1700) { queue.append(number % 17, from: number % 17, isFirstStep: true) }
        queue.markKnown(0)
        let networks = (0..<220).map { _ in
            defer { queue.charge(duration: 1000, now: 0) }
            return queue.next(now: 0)
        }
        #expect(networks.count { $0 == 0 } == 100)
    }

    /// With a long RSA key, every first step is slow.
    @Test func aKnownNetworkWithSlowStepsOvertakesStrangers() throws {
        var queue = HandshakeQueue<UInt64>()
        queue.markKnown(0)
        let time = try nanoseconds(for: 10, of: 20_000_000, beside: 20_000_001, from: 1...1000, &queue)
        #expect(time < 1_000_000_000)
    }

    /// The handshake that loads changed files is slow. Each stranger then has one slow step, and a pause follows it.
    @Test func aKnownNetworkWithOneSlowStepSharesTheTimeWithFreshStrangers() throws {
        var queue = HandshakeQueue<UInt64>()
        queue.markKnown(0)
        queue.append(0, from: 0, isFirstStep: true)
        _ = queue.next(now: 0)
        queue.charge(duration: 11_000_000, now: 0)
        let time = try nanoseconds(for: 1000, of: 1_000_000, beside: 100_000_000, from: 1...1000, &queue)
        #expect(time < 3_300_000_000)
    }

    @Test func furtherStepsMostlyPrecedeFirstSteps() {
        var queue = HandshakeQueue<UInt64>()
        for _ in 0..<2 { queue.append(1, from: 0, isFirstStep: true) }
        for _ in 0..<6 { queue.append(2, from: 0, isFirstStep: false) }
        #expect(drain(&queue) == [2, 2, 2, 1, 2, 2, 2, 1])
    }

    @Test func latestNetworkIsKnownAboveTheLimit() {
        var queue = HandshakeQueue<UInt64>()
        let last = UInt64(2 * HandshakeQueue<UInt64>.maxKnownCount)
        for network in 0...last { queue.markKnown(network) }
        for network in last + 1...last + 2 { queue.append(2, from: network, isFirstStep: true) }
        queue.append(1, from: last, isFirstStep: true)
        #expect(drain(&queue) == [2, 1, 2])
    }
}
