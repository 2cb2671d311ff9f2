internal import DequeModule
internal import Primitives
internal import Synchronization
internal import X509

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
    /// - Parameters:
    ///   - duration: Its CPU time. A busy or suspended machine must not cause pauses.
    ///   - hasBacklog: Whether connections wait in a listener's backlog. A known peer can be among them, so the pause
    ///     then lasts as long as the whole step.
    mutating func charge(duration: UInt64, now: UInt64, hasBacklog: Bool = false) {
        let pauseEnd = now + duration - (hasBacklog ? 0 : min(duration, Self.ordinaryNanoseconds))
        credit = wasKnown ? credit - min(credit, duration) : max(1, duration)
        // The others must not fill the pause of the known networks.
        others.pauseEnd = max(others.pauseEnd, pauseEnd)
        if wasKnown { known.pauseEnd = pauseEnd }
    }
}

/// Limits the number and the memory of the TLS handshakes in progress, and selects the handshakes that must end.
struct HandshakeBudget<Handshake> {
    /// Memory in bytes that an ordinary handshake does not exceed.
    static var ordinaryByteCount: Int { 128 << 10 }

    private let maxCount: Int
    private let maxByteCount: Int
    private var byteCounts: [UInt64: Int] = [:]
    /// All handshakes, and the handshakes above `ordinaryByteCount`, each with their memory in bytes.
    private var all = (order: EvictionOrder<Handshake>(), byteCount: 0)
    private var large = (order: EvictionOrder<Handshake>(), byteCount: 0)

    init(maxCount: Int, maxByteCount: Int) {
        self.maxCount = maxCount
        self.maxByteCount = maxByteCount
    }

    /// The handshake that must end next; nil while the limits hold.
    ///
    /// Large handshakes yield first only above a quarter of the memory. A flood of ordinary ones thus cannot exclude a
    /// long chain.
    var excess: Handshake? {
        if all.byteCount > maxByteCount, large.byteCount > maxByteCount / 4 { return large.order.first }
        return all.byteCount > maxByteCount || all.order.count > maxCount ? all.order.first : nil
    }

    /// Records the memory of a new or continued handshake. A continued handshake keeps its age.
    mutating func update(_ handshake: Handshake, number: UInt64, from network: UInt64, byteCount: Int) {
        let previous = byteCounts.updateValue(byteCount, forKey: number)
        if previous == nil { all.order.append(handshake, number: number, from: network) }
        let (wasLarge, isLarge) = (previous ?? 0 > Self.ordinaryByteCount, byteCount > Self.ordinaryByteCount)
        if isLarge, !wasLarge { large.order.append(handshake, number: number, from: network) }
        if wasLarge, !isLarge { large.order.remove(number: number) }
        count(previous ?? 0, times: -1)
        count(byteCount, times: 1)
    }

    mutating func remove(number: UInt64) {
        guard let byteCount = byteCounts.removeValue(forKey: number) else { return }
        all.order.remove(number: number)
        large.order.remove(number: number)
        count(byteCount, times: -1)
        assertAlways(all.order.count > 0 || all.byteCount == 0, "only handshakes in progress have memory")
    }

    private mutating func count(_ byteCount: Int, times factor: Int) {
        all.byteCount += factor * byteCount
        if byteCount > Self.ordinaryByteCount { large.byteCount += factor * byteCount }
    }
}

/// The identities and keys of the certificates that a policy has accepted in the current second.
///
/// The policy is pure, so equal arguments have equal results. Clients often open many connections at once with one
/// certificate. Its signature costs 7 % of a connection, and the preparation of its key 5 %.
final class RecentIdentities<Key: Sendable>: Sendable {
    struct Accepted {
        let identity: CertificateIdentity
        let key: Key
    }

    private struct State {
        var unixSeconds: Int64 = 0
        var accepted: [Credentials: Accepted] = [:]
    }

    private static var maxCount: Int { 32 }

    private let policy: CertificatePolicy
    private let state = Mutex(State())

    init(of policy: CertificatePolicy) {
        self.policy = policy
    }

    /// Returns the result of `CertificatePolicy.verify`, with the key of the leaf.
    ///
    /// - Parameter decodeKey: Called only for an accepted chain. Returns nil if the key is not supported.
    func verify(_ credentials: Credentials, unixSeconds: Int64, decodeKey: () -> Key?)
        -> Result<Accepted, CertificateRejection>
    {
        let known = state.withLock { $0.unixSeconds == unixSeconds ? $0.accepted[credentials] : nil }
        if let known { return .success(known) }
        let result = policy.verify(credentials.chain, of: credentials.party, unixSeconds: unixSeconds)
            .flatMap { identity in
                decodeKey().map { .success(Accepted(identity: identity, key: $0)) } ?? .failure(.unsupportedKey)
            }
        state.withLock { state in
            if state.unixSeconds != unixSeconds { state = State(unixSeconds: unixSeconds) }
            if state.accepted.count < Self.maxCount { state.accepted[credentials] = try? result.get() }
        }
        return result
    }
}

/// The certificates that the other side of a connection has presented, and its role and address.
struct Credentials: Hashable {
    let chain: [Bytes]
    let party: CertificatePolicy.Party
}
