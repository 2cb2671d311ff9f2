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

    @Test func aBacklogReceivesAsMuchTimeAsAnOrdinaryStep() {
        var queue = HandshakeQueue<UInt64>()
        for element in 1...UInt64(2) { queue.append(element, from: 1, isFirstStep: true) }
        #expect(queue.next(now: 0) == 1)
        queue.charge(duration: 1000, now: 1000, hasBacklog: true)
        #expect(queue.next(now: 1999) == nil && queue.next(now: 2000) == 2)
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
        #expect(drain(&queue) == [9, 11, 3, 5, 7])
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
        // The first step of each network alternates with the steps of those that are already slow.
        for _ in 0...60 { #expect(try step() == slow) }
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

    /// Each hostile network keeps two connections, whose steps are not slow.
    @Test func aBurstOvertakesNetworksWithCostlySteps() throws {
        var queue = HandshakeQueue<(network: UInt64, isFirst: Bool)>()
        for network in (0..<32).map({ 1 + UInt64($0) % 16 }) + repeatElement(0, count: 200) {
            queue.append((network, true), from: network, isFirstStep: true)
        }
        var (now, remainingCount) = (UInt64(0), 200)
        while remainingCount > 0 {
            let step = queue.next(now: now)
            let (network, isFirst) = try #require(step)
            let duration: UInt64 = isFirst || network == 0 ? 500_000 : 7_000_000
            now += duration
            queue.charge(duration: duration, now: now)
            if isFirst || network != 0 {
                queue.append((network, !isFirst), from: network, isFirstStep: !isFirst)
            } else {
                remainingCount -= 1
            }
        }
        #expect(now < 3_000_000_000)
    }

    /// With a long RSA key, every first step is slow.
    @Test func aKnownNetworkWithSlowStepsOvertakesStrangers() throws {
        var queue = HandshakeQueue<UInt64>()
        queue.markKnown(0)
        let time = try nanoseconds(for: 10, of: 20_000_000, beside: 20_000_001, from: 1...1000, &queue)
        #expect(time < 1_000_000_000)
    }

    @Test func furtherStepsMostlyPrecedeFirstSteps() {
        var queue = HandshakeQueue<UInt64>()
        for _ in 0..<2 { queue.append(1, from: 0, isFirstStep: true) }
        for _ in 0..<6 { queue.append(2, from: 0, isFirstStep: false) }
        #expect(drain(&queue) == [2, 2, 2, 2, 1, 2, 2, 1])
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
