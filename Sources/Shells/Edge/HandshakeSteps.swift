internal import DequeModule
internal import HeapModule
internal import Primitives

/// Waiting steps of handshakes, whose networks share the time equally (self-clocked fair queueing; Golestani, 1994).
///
/// Each network has a virtual time, which advances by the duration of its steps. The network with the earliest one has
/// the next turn. A turn that begins a handshake includes a few further steps, which receive most of the time.
/// Handshakes in progress thus end before those of other networks begin, which could evict them.
///
/// No waiting network is behind the clock, so the delay of a new one depends only on the networks that wait with it.
/// Times are in nanoseconds.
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

    /// A network, and its steps that wait for a turn.
    private struct Line {
        var time: UInt64 = 0
        var first = Deque<Step>()
        var further = Deque<Step>()
        /// Number of turns since the latest first step.
        var furtherCount = 0
        /// Number of further steps that need no turn of their own.
        var allowance = 0

        var isEmpty: Bool { first.isEmpty && further.isEmpty }

        mutating func next() -> Step? {
            guard further.isEmpty || !first.isEmpty && furtherCount >= furtherCountPerFirst else {
                furtherCount += 1
                return further.popFirst()
            }
            (furtherCount, allowance) = (0, furtherCountPerFirst)
            return first.popFirst()
        }
    }

    /// Number of further steps that a first step includes. As many turns can precede the network's next first step.
    /// An ordinary handshake needs one or two further steps.
    private static var furtherCountPerFirst: Int { 3 }
    /// Time of the included steps in relation to that of the turns.
    private static var includedFactor: Int { 4 }
    /// Distance from the clock at which an idle network begins, about an ordinary step. Without it, a flood of new
    /// networks would stop the clock, and always be earlier than a network that has had a step.
    private static var entryNanoseconds: UInt64 { 1_000_000 }

    private var lines: [UInt64: Line] = [:]
    /// One turn for each line that is not empty.
    private var turns = Heap<Turn>()
    private var turnCount: UInt64 = 0
    /// The further steps of earlier turns, and their networks. Each has at most one, because this queue is not fair.
    private var included = Deque<Step>()
    private var includedNetworks: Set<UInt64> = []
    /// Time that they may use before the next turn; negative if they have used more. Many networks can have saved such
    /// steps.
    private var credit = 0
    private var isLatestIncluded = false
    /// The virtual time of the latest turn.
    private var clock: UInt64 = 0
    /// Number of lines above which the unneeded ones are removed.
    private var cleaningCount = 0

    var isEmpty: Bool { turns.isEmpty && included.isEmpty }

    /// Number of networks in memory. An idle network is needed only while it is ahead of the clock.
    var networkCount: Int { lines.count }

    mutating func append(_ step: Step) {
        if lines.count > cleaningCount {
            lines = lines.filter { $0.value.time > clock || !$0.value.isEmpty }
            cleaningCount = 2 * lines.count + 64
        }
        var line = lines.removeValue(forKey: step.network) ?? Line()
        defer { lines[step.network] = line }
        if !step.isFirst, line.allowance > 0, includedNetworks.insert(step.network).inserted {
            line.allowance -= 1
            return included.append(step)
        }
        if line.isEmpty {
            line.time = max(line.time, clock + Self.entryNanoseconds)
            queueTurn(of: step.network, at: line.time)
        }
        if step.isFirst { line.first.append(step) } else { line.further.append(step) }
    }

    /// Removes the next step; nil if there is none. If it is performed, `charge` must follow.
    mutating func next() -> Step? {
        isLatestIncluded = !included.isEmpty && (credit > 0 || turns.isEmpty)
        if isLatestIncluded {
            includedNetworks.remove(included[0].network)
            return included.removeFirst()
        }
        while let turn = turns.popMin() {
            guard let time = lines[turn.network]?.time else { unreachable("a turn has a line") }
            guard time == turn.time else {
                queueTurn(of: turn.network, at: time)
                continue
            }
            assertAlways(time >= clock, "no waiting network is behind the clock")
            clock = time
            let step = lines[turn.network]?.next()
            if lines[turn.network]?.isEmpty == false { queueTurn(of: turn.network, at: time) }
            return step
        }
        return nil
    }

    /// Records the duration of the latest step.
    mutating func charge(duration: UInt64, to network: UInt64) {
        let start = max(lines[network]?.time ?? 0, clock)
        lines[network, default: Line()].time = start + duration
        if !isLatestIncluded {
            credit = min(0, credit) + Self.includedFactor * Int(duration)
        } else if credit > 0 {
            credit -= Int(duration)
        }
    }

    mutating func removeAll(where isRemoved: (Element) -> Bool) {
        included.removeAll { isRemoved($0.element) }
        includedNetworks = Set(included.lazy.map(\.network))
        for index in lines.values.indices {
            lines.values[index].first.removeAll { isRemoved($0.element) }
            lines.values[index].further.removeAll { isRemoved($0.element) }
        }
        turns = Heap(turns.unordered.filter { lines[$0.network]?.isEmpty == false })
    }

    private mutating func queueTurn(of network: UInt64, at time: UInt64) {
        turnCount += 1
        turns.insert(Turn(time: time, number: turnCount, network: network))
    }
}
