internal import DequeModule
internal import HeapModule
internal import Primitives

/// Waiting steps of handshakes, whose networks share the time equally (deficit round robin; Shreedhar and Varghese,
/// 1995).
///
/// A network may use a quantum of time in each round, and skips rounds after a longer step. A new network joins the
/// next round, so every round ends. Unlike in `FairTimeQueue`, a network keeps its place while it waits for its client.
/// Handshakes in progress therefore end before those of other networks begin, which could evict them.
struct HandshakeSteps<Element> {
    struct Step {
        let element: Element
        let network: UInt64
        let isFirst: Bool
    }

    private struct Place: Comparable {
        let round: UInt64
        let number: UInt64
        let network: UInt64

        static func < (left: Place, right: Place) -> Bool { (left.round, left.number) < (right.round, right.number) }
    }

    /// The steps of a network.
    private struct Line {
        var place: Place
        /// Time in nanoseconds that the network has used at its place.
        var usedNanoseconds: UInt64 = 0
        var first = Deque<Step>()
        var further = Deque<Step>()
        /// Number of further steps since the latest first step.
        var furtherCount = 0

        var isEmpty: Bool { first.isEmpty && further.isEmpty }

        /// The round of the network's next step.
        var round: UInt64 { place.round + usedNanoseconds / quantumNanoseconds }

        /// Whether the network has used no time that still counts, and has missed a whole round.
        func isObsolete(inRound current: UInt64) -> Bool { isEmpty && round + 1 < current }

        mutating func next() -> Step? {
            let isFirst = further.isEmpty || !first.isEmpty && furtherCount >= furtherCountPerFirst
            furtherCount = isFirst ? 0 : furtherCount + 1
            return isFirst ? first.popFirst() : further.popFirst()
        }
    }

    /// Time of a network in each round, which suffices for an ordinary handshake.
    static var quantumNanoseconds: UInt64 { 20_000_000 }
    /// Number of a network's further steps for each of its first steps. An ordinary handshake needs one or two.
    private static var furtherCountPerFirst: Int { 4 }

    private var lines: [UInt64: Line] = [:]
    /// The places of the lines that are not empty.
    private var places = Heap<Place>()
    private var placeCount: UInt64 = 0
    private var round: UInt64 = 0
    /// Number of lines above which the obsolete ones are removed.
    private var cleaningCount = 0

    var isEmpty: Bool { places.isEmpty }

    /// Number of networks in memory. Except for recent ones, they have waiting steps.
    var networkCount: Int { lines.count }

    mutating func append(_ step: Step) {
        if lines.count > cleaningCount {
            lines = lines.filter { !$0.value.isObsolete(inRound: round) }
            cleaningCount = 2 * lines.count + 64
        }
        var line =
            lines.removeValue(forKey: step.network).flatMap { $0.isObsolete(inRound: round) ? nil : $0 }
            ?? Line(place: lastPlace(inRound: round + 1, for: step.network))
        if line.isEmpty { places.insert(line.place) }
        if step.isFirst { line.first.append(step) } else { line.further.append(step) }
        lines[step.network] = line
    }

    /// Removes the next step; nil if there is none. If it is performed, `charge` must follow.
    mutating func next() -> Step? {
        while let place = places.popMin() {
            guard var line = lines.removeValue(forKey: place.network) else { unreachable("a place has a line") }
            defer {
                if !line.isEmpty { places.insert(line.place) }
                lines[place.network] = line
            }
            if line.round == place.round {
                round = max(round, place.round)
                return line.next()
            }
            line.place = lastPlace(inRound: line.round, for: place.network)
            line.usedNanoseconds %= Self.quantumNanoseconds
        }
        return nil
    }

    /// Records the duration in nanoseconds of the latest step.
    mutating func charge(duration: UInt64, to network: UInt64) { lines[network]?.usedNanoseconds += duration }

    mutating func removeAll(where isRemoved: (Element) -> Bool) {
        for index in lines.values.indices {
            lines.values[index].first.removeAll { isRemoved($0.element) }
            lines.values[index].further.removeAll { isRemoved($0.element) }
        }
        places = Heap(lines.values.lazy.filter { !$0.isEmpty }.map(\.place))
    }

    private mutating func lastPlace(inRound round: UInt64, for network: UInt64) -> Place {
        placeCount += 1
        return Place(round: round, number: placeCount, network: network)
    }
}
