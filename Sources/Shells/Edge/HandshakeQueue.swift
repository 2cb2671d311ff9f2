/// The order in which an acceptor performs the steps of handshakes. One step with hostile certificates can take 0.3 s.
///
/// Networks take turns. Those from which a verified certificate has come share half of the time, so that strangers
/// delay a known peer by one step, however many addresses they have. Times are in nanoseconds on a monotonic clock.
struct HandshakeQueue<Element> {
    /// The steps of a group of networks.
    private struct Steps {
        /// Number of further steps for each first step. An ordinary handshake needs one or two.
        private static var furtherCountPerFirst: Int { 4 }

        var first = RoundRobinQueue<Element>()
        var further = RoundRobinQueue<Element>()
        var pauseEnd: UInt64 = 0
        /// Number of further steps since the latest first step.
        private var furtherCount = 0

        /// The earliest time of the next step; `max` if there is none.
        var nextTime: UInt64 { first.isEmpty && further.isEmpty ? .max : pauseEnd }

        /// Handshakes in progress mostly precede new handshakes, which could otherwise evict them. Neither kind can
        /// exclude the other.
        mutating func next() -> Element? {
            if furtherCount < Self.furtherCountPerFirst || first.isEmpty, let element = further.next() {
                furtherCount += 1
                return element
            }
            furtherCount = 0
            return first.next()
        }

        mutating func removeAll(where isRemoved: (Element) -> Bool) {
            first.removeAll(where: isRemoved)
            further.removeAll(where: isRemoved)
        }
    }

    /// Maximum number of known networks. A further one replaces an arbitrary one.
    static var maxKnownCount: Int { 16_384 }

    /// Duration that no ordinary step exceeds. After a longer step, its group pauses for the excess, so that the
    /// acceptor can accept and read the connections that have arrived meanwhile.
    static var ordinaryNanoseconds: UInt64 { 10_000_000 }

    private var knownNetworks: Set<UInt64> = []
    private var known = Steps()
    private var others = Steps()
    /// Time that the known networks may use before the next step of the others.
    private var credit: UInt64 = 0
    private var wasKnown = false

    /// The earliest time of the next step; nil if there is none.
    var nextTime: UInt64? { [known.nextTime, others.nextTime].filter { $0 < .max }.min() }

    /// Notes that a client in a network has proven its certificate.
    mutating func markKnown(_ network: UInt64) {
        if knownNetworks.count >= Self.maxKnownCount, !knownNetworks.contains(network) { knownNetworks.removeFirst() }
        knownNetworks.insert(network)
    }

    mutating func append(_ element: Element, from network: UInt64, isFirstStep: Bool) {
        switch (knownNetworks.contains(network), isFirstStep) {
        case (true, true): known.first.append(element, from: network)
        case (true, false): known.further.append(element, from: network)
        case (false, true): others.first.append(element, from: network)
        case (false, false): others.further.append(element, from: network)
        }
    }

    mutating func removeAll(where isRemoved: (Element) -> Bool) {
        known.removeAll(where: isRemoved)
        others.removeAll(where: isRemoved)
    }

    /// Removes the next step; nil if none is due. `charge` must follow the step.
    mutating func next(now: UInt64) -> Element? {
        wasKnown = known.nextTime <= now && (credit > 0 || others.nextTime > now)
        return wasKnown ? known.next() : others.nextTime <= now ? others.next() : nil
    }

    /// Records the latest step, which has just ended.
    ///
    /// - Parameter duration: Its CPU time. A busy or suspended machine must not cause pauses.
    mutating func charge(duration: UInt64, now: UInt64) {
        let pauseEnd = now + duration - min(duration, Self.ordinaryNanoseconds)
        credit = wasKnown ? credit - min(credit, duration) : max(1, duration)
        // The others must not fill the pause of the known networks.
        others.pauseEnd = max(others.pauseEnd, pauseEnd)
        if wasKnown { known.pauseEnd = pauseEnd }
    }
}
