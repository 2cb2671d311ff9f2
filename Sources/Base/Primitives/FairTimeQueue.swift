public import DequeModule

/// Waiting work of several networks, whose cost is known only afterwards. The work of a network keeps its order.
///
/// Half of the time is divided equally between the networks (deficit round robin; Shreedhar and Varghese, 1995), so
/// that neither many connections nor expensive requests exclude another network. The other half serves the oldest work,
/// so that a client with many addresses cannot exclude a proxy with many connections.
///
/// It is inlinable, because each turn of a connection uses it. Without specialization, a request would cost 7 % more.
@usableFromInline
package final class FairTimeQueue<Element> {
    /// The work of one network.
    @usableFromInline
    final class Line {
        @usableFromInline var network: UInt64 = 0
        @usableFromInline var entries = Deque<(element: Element, number: Int)>()
        /// The time in nanoseconds that it has used beyond its share.
        @usableFromInline var debt = 0

        @inlinable init() {}

        @inlinable func isWaiting(_ number: Int) -> Bool { entries.first.map { $0.number <= number } ?? false }
    }

    /// The time in nanoseconds that each network receives in a round.
    @inlinable static var quantum: Int { 100_000 }
    /// A longer time in nanoseconds is a pause of the process, which must not decide the later turns.
    @inlinable static var maxCharge: UInt64 { 500_000_000 }

    @usableFromInline var lines: [UInt64: Line] = [:]
    /// The lines in the order of their turns. An empty line stays until it has no debt.
    @usableFromInline var round = Deque<Line>()
    /// The last line that was removed. Reusing it saves allocations.
    @usableFromInline var spare: Line?
    /// All work in the order of its arrival, including some that has left its line.
    @usableFromInline var arrivals = Deque<(line: Line, number: Int)>()
    @usableFromInline var addedCount = 0
    /// The time in nanoseconds that the oldest work has used, less the time of the rounds.
    @usableFromInline var balance = 0
    /// The line of the latest element; nil if that was chosen for its age.
    @usableFromInline var payer: Line?
    @usableFromInline package internal(set) var count = 0

    package init() {}

    @inlinable package var isEmpty: Bool { count == 0 }

    /// - Parameter network: The client's `ConnectionOrigin.network`.
    @inlinable package func append(_ element: Element, from network: UInt64) {
        let line = lines[network] ?? addLine(for: network)
        line.entries.append((element, addedCount))
        if arrivals.count > 2 * count + 64 { arrivals.removeAll { !$0.line.isWaiting($0.number) } }
        arrivals.append((line, addedCount))
        addedCount += 1
        count += 1
    }

    /// Removes the next element; nil if there is none. The owner should then `charge` its time.
    @inlinable package func next() -> Element? {
        while let oldest = arrivals.first, !oldest.line.isWaiting(oldest.number) { arrivals.removeFirst() }
        guard let oldest = arrivals.first else { return nil }
        payer = balance > 0 ? nextInRound() : nil
        count -= 1
        return (payer ?? oldest.line).entries.removeFirst().element
    }

    /// Adds to the time that the latest element has used.
    @inlinable package func charge(nanoseconds: UInt64) {
        let time = Int(min(nanoseconds, Self.maxCharge))
        balance += payer == nil ? time : -time
        payer?.debt += time
    }

    package func removeAll() {
        while next() != nil {}
    }

    @inlinable func addLine(for network: UInt64) -> Line {
        let line = spare.take() ?? Line()
        line.network = network
        line.debt = 0
        lines[network] = line
        round.append(line)
        return line
    }

    /// Returns the first line with work and without debt. It takes one step for each `quantum` that was charged.
    @inlinable func nextInRound() -> Line {
        while round[0].debt > 0 || round[0].entries.isEmpty {
            let line = round.removeFirst()
            if line.debt > 0 {
                line.debt -= Self.quantum
                round.append(line)
            } else {
                lines[line.network] = nil
                spare = line
            }
        }
        return round[0]
    }
}
