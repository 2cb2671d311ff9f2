internal import DequeModule
internal import HeapModule
internal import Primitives

/// Waiting steps of handshakes, whose networks share the time equally (start-time fair queueing; Goyal, Vin and Cheng,
/// 1996).
///
/// Each network has a virtual time, which advances by the duration of its steps. The network with the earliest one is
/// next. Between networks with similar times, handshakes in progress mostly precede new handshakes, which could
/// otherwise evict them. Times are in nanoseconds.
struct HandshakeSteps<Element> {
    struct Step {
        let element: Element
        let network: UInt64
        let isFirst: Bool
    }

    private struct Turn: Comparable {
        /// The network's virtual time when the turn was queued. It can have advanced since.
        let time: UInt64
        let number: UInt64
        let network: UInt64

        static func < (left: Turn, right: Turn) -> Bool { (left.time, left.number) < (right.time, right.number) }
    }

    /// The first steps, or the further ones. Each network with a step has one turn.
    private struct Lane {
        var steps: [UInt64: Deque<Element>] = [:]
        var turns = Heap<Turn>()
    }

    /// Number of further steps for each first step. An ordinary handshake needs one or two.
    private static var furtherCountPerFirst: Int { 4 }
    /// Maximum difference of similar virtual times, which suffices for an ordinary handshake.
    private static var slackNanoseconds: UInt64 { 20_000_000 }

    /// The further steps, and the first ones.
    private var lanes = [Lane(), Lane()]
    /// The virtual time at which an idle network begins.
    private var clock: UInt64 = 0
    /// Virtual time of each network. An idle network is needed only while it is ahead of the clock.
    private(set) var times: [UInt64: UInt64] = [:]
    /// Size of `times` above which the unneeded networks are removed.
    private var cleaningCount = 0
    private var turnCount: UInt64 = 0
    /// Number of further steps since the latest first step.
    private var furtherCount = 0

    var isEmpty: Bool { lanes.allSatisfy(\.steps.isEmpty) }

    mutating func append(_ step: Step) {
        if times.count > cleaningCount {
            times = times.filter { $0.value > clock || isWaiting($0.key) }
            cleaningCount = 2 * times.count + 64
        }
        let lane = step.isFirst ? 1 : 0
        if !isWaiting(step.network) { times[step.network] = max(times[step.network] ?? 0, clock) }
        if lanes[lane].steps[step.network] == nil { queueTurn(of: step.network, in: lane) }
        lanes[lane].steps[step.network, default: []].append(step.element)
    }

    /// Removes the next step; nil if there is none. If it is performed, `charge` must follow.
    mutating func next() -> Step? {
        let (first, further) = (nextTime(in: 1), nextTime(in: 0))
        guard min(first, further) < .max else { return nil }
        clock = max(clock, min(first, further))
        let areSimilar = max(first, further, clock) - clock <= Self.slackNanoseconds
        let isFirst = areSimilar ? furtherCount >= Self.furtherCountPerFirst : first < further
        furtherCount = isFirst ? 0 : furtherCount + 1
        let lane = isFirst ? 1 : 0
        let network = lanes[lane].turns.removeMin().network
        guard let element = lanes[lane].steps[network]?.popFirst() else { unreachable("a turn has a step") }
        if lanes[lane].steps[network]?.isEmpty == true {
            lanes[lane].steps[network] = nil
        } else {
            queueTurn(of: network, in: lane)
        }
        return Step(element: element, network: network, isFirst: isFirst)
    }

    /// Records the duration of the latest step.
    mutating func charge(duration: UInt64, to network: UInt64) {
        // The alternation of the lanes gives cheap steps less than their share. With the saved time, their network
        // could exclude all others from its lane.
        times[network] = max(times[network] ?? clock, clock - min(clock, Self.slackNanoseconds)) + duration
        // Without this advance, a flood of new networks would always be earlier than a network that has had a step.
        clock += min(duration / UInt64(lanes.reduce(1) { $0 + $1.turns.count }), Self.slackNanoseconds)
    }

    mutating func removeAll(where isRemoved: (Element) -> Bool) {
        lanes = lanes.map { lane in
            let steps = lane.steps.mapValues { $0.filter { !isRemoved($0) } }.filter { !$0.value.isEmpty }
            return Lane(steps: steps, turns: Heap(lane.turns.unordered.filter { steps[$0.network] != nil }))
        }
    }

    private func isWaiting(_ network: UInt64) -> Bool { lanes.contains { $0.steps[network] != nil } }

    private mutating func queueTurn(of network: UInt64, in lane: Int) {
        turnCount += 1
        lanes[lane].turns.insert(Turn(time: times[network] ?? clock, number: turnCount, network: network))
    }

    /// Moves the earliest network of a lane to its front, and returns its virtual time; `max` if the lane is empty.
    private mutating func nextTime(in lane: Int) -> UInt64 {
        while let turn = lanes[lane].turns.min, turn.time < times[turn.network] ?? 0 {
            lanes[lane].turns.removeMin()
            queueTurn(of: turn.network, in: lane)
        }
        return lanes[lane].turns.min?.time ?? .max
    }
}
