internal import Edge
internal import NIOCore
internal import Primitives

/// The resources that the connections of a server share: slots, and memory for requests and for unread responses.
///
/// A closed connection keeps its slot while its request is still in the core. Otherwise, clients could overload the
/// core by sending requests and disconnecting. If all slots are in use, a new connection replaces a connection that
/// waits for its client (`EvictionOrder`), so that idle connections exclude neither probes nor peers. Other slots and
/// memory are taken only from a network that has more, so that one client can neither keep them all nor harm smaller
/// ones.
///
/// It only decides. The owner closes the connections in `takeEvicted` after each call.
struct HTTPBudget {
    /// Identifies a connection or a stream of HTTP/2.
    struct ID: Hashable, Sendable {
        fileprivate let number: UInt64
        let network: UInt64
    }

    /// The state of a connection, which decides who may replace it.
    enum Activity {
        /// It waits for a request, or for its client to read a response. Before the deadline, only a new connection or
        /// a stream of a smaller network may replace it.
        case waiting(protectedUntil: NIODeadline)
        /// It has a request in progress.
        case busy
    }

    /// The owner of a slot.
    enum Owner {
        case connection
        /// A stream of HTTP/2 that is the first of its connection, or a later one.
        case firstStream, furtherStream
    }

    private struct Slot {
        let network: UInt64
        let owner: Owner
        /// The reserved memory in bytes.
        var byteCount = 0
        var isBusy = false
    }

    /// Typical memory in bytes of a connection beside its reservations.
    static let slotByteCount = 64 << 10
    /// Number of waiting slots from which a network is a flood, and not an ordinary client.
    private static let floodCount = 16

    private let maxCount: Int
    private let maxByteCount: Int
    /// Memory in bytes that each connection may use even above the limit, so that ordinary requests continue. For all
    /// connections, it is an eighth of the limit.
    private let guaranteedByteCount: Int

    private var slots: [ID: Slot] = [:]
    private var waiting = EvictionOrder<(id: ID, network: UInt64, protectedUntil: NIODeadline)>(minCrowdCount: 2)
    private var busy = EvictionOrder<(id: ID, network: UInt64)>(minCrowdCount: 2)
    private var ceiling: MemoryCeiling
    private var unread = UnreadResponses()
    /// The reserved memory in bytes of each network's slots, unless it is 0.
    private var networkByteCounts: [UInt64: Int] = [:]
    /// The memory in bytes that each network's connections without a slot have yet to release, unless it is 0.
    private var closingByteCounts: [UInt64: Int] = [:]
    /// All reserved memory in bytes, including that of connections without a slot.
    private var byteCount = 0
    private var evicted: [ID] = []
    private var nextNumber: UInt64 = 0

    init(_ settings: HTTPServerSettings) {
        maxCount = settings.maxConnectionCount
        maxByteCount = settings.maxBufferedByteCount
        ceiling = settings.ceiling
        guaranteedByteCount = maxByteCount / 8 / max(1, maxCount)
    }

    /// The number of slots that have a descriptor.
    private(set) var connectionCount = 0

    var isEmpty: Bool { slots.isEmpty }

    /// Returns the connections that must be closed, and forgets them.
    mutating func takeEvicted() -> [ID] { exchange(&evicted, with: []) }

    // MARK: Slots

    /// Returns the slot for a new connection or stream; nil if there is none.
    mutating func add(_ owner: Owner, from network: UInt64, now: NIODeadline) -> ID? {
        if slots.count == maxCount {
            if let first = firstWaiting, !isCrowdedOut(first.network),
                owner != .furtherStream || first.protectedUntil <= now
                    || first.network != network && waiting.count(of: first.network) >= Self.floodCount
            {
                evict(first.id)
            } else if !evictBusy(ofNetworkAbove: busy.count(of: network) + 1) {
                return nil
            }
        }
        let id = ID(number: nextNumber, network: network)
        nextNumber += 1
        slots[id] = Slot(network: network, owner: owner)
        if owner == .connection { connectionCount += 1 }
        assertAlways(slots.count <= maxCount, "an eviction frees a slot")
        return id
    }

    /// The oldest waiting slot of a flood, or of any network if there is no flood. Busy slots can leave few waiting
    /// ones, so a 64th of these also is a flood. Otherwise, nine networks could rotate all of them.
    private var firstWaiting: (id: ID, network: UInt64, protectedUntil: NIODeadline)? {
        guard let first = waiting.first else { return nil }
        return waiting.count(of: first.network) >= min(Self.floodCount, waiting.count / 64) ? first : waiting.oldest
    }

    /// Returns whether busy slots exceed the share of exchanges, and a network with them is more than twice as large as
    /// this one. A flood of complete requests has no waiting slots, and would replace only those of other networks.
    private func isCrowdedOut(_ network: UInt64) -> Bool {
        guard waiting.count < maxCount / 8, let largest = busy.first?.network else { return false }
        return busy.count(of: largest) > 2 * (waiting.count(of: network) + busy.count(of: network))
    }

    mutating func set(_ activity: Activity, of id: ID) {
        guard let network = slots[id]?.network else { return }
        unread.remove(id)
        switch activity {
        case .waiting(let end):
            slots[id]?.isBusy = false
            busy.remove(number: id.number)
            waiting.append((id, network, end), number: id.number, from: network)
        case .busy:
            slots[id]?.isBusy = true
            waiting.remove(number: id.number)
            busy.append((id, network), number: id.number, from: network)
        }
    }

    /// Returns whether a busy connection may begin an exchange. An exchange can last for days, so an eighth of the
    /// slots is reserved for probes and calls.
    mutating func admitExchange(of id: ID) -> Bool {
        guard let network = slots[id]?.network else { return false }
        return slots.count - waiting.count <= maxCount - maxCount / 8
            || evictBusy(ofNetworkAbove: busy.count(of: network))
    }

    /// Releases the slot of a connection, if it has one. Its memory is released separately.
    mutating func remove(_ id: ID) {
        guard let slot = slots.removeValue(forKey: id) else { return }
        if slot.owner == .connection { connectionCount -= 1 }
        networkByteCounts.add(-slot.byteCount, to: id.network)
        closingByteCounts.add(slot.byteCount, to: id.network)
        unread.remove(id)
        waiting.remove(number: id.number)
        busy.remove(number: id.number)
    }

    private mutating func evict(_ id: ID) {
        remove(id)
        evicted.append(id)
    }

    /// Evicts the oldest busy connection of a largest network. Returns false unless that has more than `count`.
    private mutating func evictBusy(ofNetworkAbove count: Int) -> Bool {
        guard let first = busy.first, busy.count(of: first.network) > count else { return false }
        evict(first.id)
        return true
    }

    // MARK: Requests

    /// Reserves memory for a part of a request. Above the limit, it evicts the largest requests of networks with more
    /// memory until they have freed as much, or returns false. It never closes the caller's own connection.
    ///
    /// - Parameter isSession: True for a connection with HTTP/2, whose failure would end all of its requests. It also
    ///   evicts larger requests of its own network.
    mutating func reserve(byteCount count: Int, for id: ID, isSession: Bool = false) -> Bool {
        guard let slot = slots[id] else { return false }
        let isGuaranteed = slot.byteCount + count <= guaranteedByteCount
        var missingCount = isGuaranteed ? 0 : min(count, byteCount + count - maxByteCount)
        if missingCount > 0, canBorrow(byteCount: count, for: slot.network) { missingCount = 0 }
        while missingCount > 0 {
            guard let largest = slotToEvict(for: slot, byteCount: count, isSession: isSession) else { return false }
            missingCount -= largest.value.byteCount
            evict(largest.key)
        }
        change(byteCount: count, of: id)
        return true
    }

    /// Returns whether a network may exceed the limit, by an eighth, because another one is about to release more. A
    /// closed connection releases its memory only in its network's turn, which can follow a flood.
    private func canBorrow(byteCount count: Int, for network: UInt64) -> Bool {
        let share = networkByteCounts[network, default: 0] + closingByteCounts[network, default: 0] + count
        return byteCount + count <= maxByteCount + maxByteCount / 8 && closingByteCounts.values.contains { $0 > share }
    }

    mutating func release(byteCount count: Int, of id: ID) {
        change(byteCount: -count, of: id)
        assertAlways(byteCount >= 0, "only reserved memory is released")
    }

    /// Returns the slot that yields its memory to a reservation; nil if there is none. The time is linear, but each
    /// call ends a request.
    private func slotToEvict(for slot: Slot, byteCount count: Int, isSession: Bool) -> (key: ID, value: Slot)? {
        func largestSlot(of network: UInt64) -> (key: ID, value: Slot)? {
            slots.lazy.filter { $0.value.network == network }.max { $0.value.byteCount < $1.value.byteCount }
        }
        let share = networkByteCounts[slot.network, default: 0] + count
        if let largest = networkByteCounts.max(by: { $0.value < $1.value }), largest.value > share {
            return largestSlot(of: largest.key)
        }
        guard isSession, let own = largestSlot(of: slot.network) else { return nil }
        return own.value.byteCount > slot.byteCount + count ? own : nil
    }

    private mutating func change(byteCount count: Int, of id: ID) {
        byteCount += count
        guard slots[id] != nil else { return closingByteCounts.add(count, to: id.network) }
        slots[id]?.byteCount += count
        networkByteCounts.add(count, to: id.network)
    }

    // MARK: Ceiling

    /// The budget and its use in bytes, including the slots. A connection without a reservation can also keep gaps in
    /// the heap.
    private var total: (maxByteCount: Int, byteCount: Int) {
        (maxByteCount + maxCount * Self.slotByteCount, byteCount + slots.count * Self.slotByteCount)
    }

    /// The time of the next `applyCeiling`, as a value of `Poller.time()`; nil if the connections use little memory.
    var ceilingDeadline: UInt64? {
        ceiling.deadline(budgetByteCount: total.maxByteCount, usedByteCount: total.byteCount)
    }

    /// Evicts connections of the largest networks if the process approaches its memory limit: the largest ones first,
    /// then waiting ones, then the oldest.
    ///
    /// - Parameter now: A value of `Poller.time()`.
    mutating func applyCeiling(now: UInt64) {
        let total = total
        let limit = ceiling.limit(budgetByteCount: total.maxByteCount, usedByteCount: total.byteCount, now: now)
        guard limit < min(total.maxByteCount, total.byteCount) else { return }
        var shares: [UInt64: Int] = [:]
        for slot in slots.values { shares.add(slot.byteCount + Self.slotByteCount, to: slot.network) }
        let order = slots.map { id, slot in
            (rank: (shares[slot.network, default: 0], slot.byteCount, slot.isBusy ? 0 : 1, ~id.number), id: id)
        }
        var missingCount = shares.values.reduce(-limit, +)
        for (_, id) in order.sorted(by: { $0.rank > $1.rank }) where missingCount > 0 {
            missingCount -= (slots[id]?.byteCount ?? 0) + Self.slotByteCount
            evict(id)
        }
    }

    // MARK: Responses

    /// Evicts connections with unread responses until there is memory for another one.
    mutating func makeRoom(forResponse byteCount: Int) {
        for id in unread.makeRoom(for: byteCount) { evict(id) }
    }

    /// Notes the size in bytes of a long response that a client has not read yet; nil if there is none.
    mutating func setUnread(byteCount: Int?, of id: ID) {
        if let byteCount, slots[id] != nil { unread.insert(id, byteCount: byteCount) } else { unread.remove(id) }
    }
}

extension [UInt64: Int] {
    /// Changes a network's count, and removes it at 0.
    mutating func add(_ count: Int, to network: UInt64) {
        let total = self[network, default: 0] + count
        self[network] = total == 0 ? nil : total
    }
}

/// A budget for the long responses that the core has not charged, such as metrics. A new one replaces the oldest.
struct UnreadResponses {
    typealias ID = HTTPBudget.ID

    /// Size in bytes above which a response counts.
    static let longByteCount = 16 << 10
    /// Maximum total size in bytes. A single response may exceed it.
    private static let maxByteCount = 16 << 20

    private var responses: [ID: (byteCount: Int, number: Int)] = [:]
    private var byteCount = 0
    private var insertedCount = 0

    /// Removes responses until a new one fits, and returns their connections.
    mutating func makeRoom(for count: Int) -> [ID] {
        func fits() -> Bool { byteCount + count <= Self.maxByteCount }
        if fits() { return [] }
        var removed: [ID] = []
        for (id, _) in responses.sorted(by: { $0.value.number < $1.value.number }) where !fits() {
            remove(id)
            removed.append(id)
        }
        return removed
    }

    mutating func insert(_ id: ID, byteCount count: Int) {
        remove(id)
        insertedCount += 1
        responses[id] = (count, insertedCount)
        byteCount += count
    }

    mutating func remove(_ id: ID) { byteCount -= responses.removeValue(forKey: id)?.byteCount ?? 0 }
}
