internal import Primitives
internal import Synchronization
internal import X509

/// The order in which an acceptor performs the steps of handshakes. One step with hostile certificates can take 0.3 s.
///
/// Networks share the time of their `Rank` equally. Each rank receives as much time as the lower ones together.
/// Strangers therefore delay a known peer's step by one step and its rank's debt, however many addresses they have.
/// Each address can delay other clients with only one slow step. Times are in nanoseconds on a monotonic clock.
struct HandshakeQueue<Element> {
    private enum Rank: Int, CaseIterable {
        /// A verified certificate has come from the network.
        case known
        case new
        /// The network is known, but a step has been slow. Its certificate may have been revoked meanwhile.
        case knownButSlow
        /// A step of the network has been slow.
        case slow
    }

    /// The steps of a rank.
    private struct Steps {
        var waiting = HandshakeSteps<Element>()
        var pauseEnd: UInt64 = 0
        /// Time that the rank may use before the next step of a lower one; negative if it has used more.
        var credit = 0

        /// The earliest time of the next step; `max` if there is none.
        var nextTime: UInt64 { waiting.isEmpty ? .max : pauseEnd }
    }

    /// Maximum number of known networks, and of slow ones. A further one replaces an arbitrary one.
    static var maxKnownCount: Int { 16_384 }

    /// Duration that no ordinary step exceeds. After a longer step, its rank pauses for the excess, so that the
    /// acceptor can accept and read the connections that have arrived meanwhile.
    static var ordinaryNanoseconds: UInt64 { 10_000_000 }

    /// Maximum charge for a step. A client cannot cause a longer step, but the reading of changed files can.
    private static var maxStepNanoseconds: UInt64 { 300_000_000 }

    private var knownNetworks: Set<UInt64> = []
    private var slowNetworks: Set<UInt64> = []
    /// The steps by the raw value of their rank.
    private var ranks = Rank.allCases.map { _ in Steps() }
    /// The origin of the latest step.
    private var latest = (rank: Rank.new, network: UInt64(0))

    /// The earliest time of the next step; nil if there is none.
    var nextTime: UInt64? { ranks.lazy.map(\.nextTime).filter { $0 < .max }.min() }

    /// Notes that a client in a network has proven its certificate.
    mutating func markKnown(_ network: UInt64) { Self.insert(network, into: &knownNetworks) }

    private static func insert(_ network: UInt64, into networks: inout Set<UInt64>) {
        if networks.count >= maxKnownCount, !networks.contains(network) { networks.removeFirst() }
        networks.insert(network)
    }

    private func rank(of network: UInt64) -> Rank {
        let isSlow = slowNetworks.contains(network)
        return knownNetworks.contains(network) ? (isSlow ? .knownButSlow : .known) : (isSlow ? .slow : .new)
    }

    mutating func append(_ element: Element, from network: UInt64, isFirstStep: Bool) {
        ranks[rank(of: network).rawValue].waiting.append(
            .init(element: element, network: network, isFirst: isFirstStep))
    }

    mutating func removeAll(where isRemoved: (Element) -> Bool) {
        for index in ranks.indices { ranks[index].waiting.removeAll(where: isRemoved) }
    }

    /// Removes the next step; nil if none is due. `charge` must follow the step.
    mutating func next(now: UInt64) -> Element? {
        while let rank = nextRank(now: now), let step = ranks[rank.rawValue].waiting.next() {
            // A network can have queued many steps before its first slow one, or before its first proof. Moving a step
            // costs it no time, so all of them move in one turn.
            if case let current = self.rank(of: step.network).rawValue, current != rank.rawValue {
                ranks[current].waiting.append(step)
                continue
            }
            latest = (rank, step.network)
            return step.element
        }
        return nil
    }

    /// Returns the highest rank with a step and with credit, or else the lowest with a step.
    private func nextRank(now: UInt64) -> Rank? {
        let index =
            ranks.firstIndex { $0.nextTime <= now && $0.credit > 0 } ?? ranks.lastIndex { $0.nextTime <= now }
        return index.flatMap(Rank.init)
    }

    /// Records the latest step, which has just ended.
    ///
    /// - Parameter duration: Its CPU time. A busy or suspended machine must not cause pauses.
    mutating func charge(duration: UInt64, now: UInt64) {
        let (own, cost) = (latest.rank.rawValue, min(duration, Self.maxStepNanoseconds))
        ranks[own].waiting.charge(duration: cost, to: latest.network)
        // Without a debt, each short step of a lower rank would permit a long one.
        if ranks[own].credit > 0 { ranks[own].credit -= Int(cost) }
        for higher in 0..<own { ranks[higher].credit = min(0, ranks[higher].credit) + max(1, Int(cost)) }
        guard cost > Self.ordinaryNanoseconds else { return }
        Self.insert(latest.network, into: &slowNetworks)
        // The lower ranks must not fill the pause.
        let pauseEnd = now + cost - Self.ordinaryNanoseconds
        for index in own..<ranks.count { ranks[index].pauseEnd = max(ranks[index].pauseEnd, pauseEnd) }
    }
}

/// Leaves half of an acceptor's time to the backlog of its listeners, which can contain a known peer.
///
/// Times are nanoseconds of the thread's CPU time. On a busy machine, a pause could otherwise end without a poll.
struct BacklogPause {
    /// The earliest time of the next step during a backlog.
    private(set) var end: UInt64 = 0

    /// Extends the pause by a step that has just ended. `HandshakeQueue` pauses for the excess of a slow one.
    mutating func charge(duration: UInt64, now: UInt64) {
        // A poll can take much longer than a pause, so some time without steps counts towards later pauses.
        let limit = HandshakeQueue<Void>.ordinaryNanoseconds
        end = max(min(end + duration, now), now - min(now, limit)) + min(duration, limit)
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

/// The identities and leaves of the chains that a policy has accepted in the current second.
///
/// The policy is pure, so equal arguments have equal results. Clients often open many connections at once with one
/// certificate. Its signature costs 7 % of a connection, and the preparation of its key 5 %.
final class RecentIdentities<Leaf: Sendable>: Sendable {
    struct Accepted {
        let identity: CertificateIdentity
        let leaf: Leaf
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

    /// Returns the result of `CertificatePolicy.verify`, with the prepared leaf.
    ///
    /// - Parameter prepareLeaf: Called only for an accepted chain. Returns nil if its key is not supported.
    func verify(_ credentials: Credentials, unixSeconds: Int64, prepareLeaf: () -> Leaf?)
        -> Result<Accepted, CertificateRejection>
    {
        let known = state.withLock { $0.unixSeconds == unixSeconds ? $0.accepted[credentials] : nil }
        if let known { return .success(known) }
        let result = policy.verify(credentials.chain, of: credentials.party, unixSeconds: unixSeconds)
            .flatMap { identity in
                prepareLeaf().map { .success(Accepted(identity: identity, leaf: $0)) } ?? .failure(.unsupportedKey)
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
