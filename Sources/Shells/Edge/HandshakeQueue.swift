/// The order in which an acceptor performs the steps of handshakes. One step with hostile certificates can take 0.3 s.
///
/// Networks take turns. Those from which a verified certificate has come share half of the time, so that strangers delay a known peer
/// by one step, however many addresses they have.
struct HandshakeQueue<Element> {
    /// The steps of a group of networks.
    private struct Steps {
        /// Number of further steps for each first step. An ordinary handshake needs one or two.
        private static var furtherCountPerFirst: Int { 4 }

        var first = RoundRobinQueue<Element>()
        var further = RoundRobinQueue<Element>()
        /// Number of further steps since the latest first step.
        private var furtherCount = 0

        var isEmpty: Bool { first.isEmpty && further.isEmpty }

        /// Handshakes in progress mostly precede new handshakes, which could otherwise evict them. Neither kind can exclude the other.
        mutating func next() -> Element? {
            if furtherCount < Self.furtherCountPerFirst || first.isEmpty, let element = further.next() {
                furtherCount += 1
                return element
            }
            furtherCount = 0
            return first.next()
        }
    }

    /// Maximum number of known networks. A further one replaces an arbitrary one.
    static var maxKnownCount: Int { 16_384 }

    private var knownNetworks: Set<UInt64> = []
    private var known = Steps()
    private var others = Steps()
    /// Time in nanoseconds that the known networks may use before the next step of the others.
    private var credit: UInt64 = 0
    private var wasKnown = false

    var isEmpty: Bool { known.isEmpty && others.isEmpty }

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

    /// Removes the next step; nil if there is none. `charge` must follow the step.
    mutating func next() -> Element? {
        wasKnown = others.isEmpty || credit > 0 && !known.isEmpty
        return wasKnown ? known.next() : others.next()
    }

    /// Records the duration of the latest step.
    mutating func charge(nanoseconds: UInt64) {
        credit = wasKnown ? credit - min(credit, nanoseconds) : max(1, nanoseconds)
    }
}
