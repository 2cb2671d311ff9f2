internal import Edge
internal import NIOCore
internal import Synchronization

/// The resources that the connections of a server share: connection slots, and memory for requests and for unread
/// responses.
///
/// A closed connection keeps its slot while its request is still in the core. Otherwise, clients could overload the
/// core by sending requests and disconnecting. If all slots are in use, a new connection replaces a connection that
/// waits for its client (`EvictionOrder`), so that idle connections exclude neither probes nor peers. Other slots and
/// memory are taken from the network that has most, so that one client cannot keep them all.
final class HTTPConnectionTable: Sendable {
    /// Identifies a connection as long as it has a slot.
    struct ID: Hashable, Sendable {
        fileprivate let number: UInt64
    }

    /// The time for which a connection must have waited before a further stream replaces it. Streams are so cheap that
    /// they could replace a new connection before its request is read. A flood is not protected from the streams of
    /// other networks.
    private static let leastWait = TimeAmount.seconds(1)

    private struct Waiting {
        let id: ID
        let network: UInt64
        /// The end of `leastWait`, which applies to a stream only if it has a result.
        let protectedUntil: NIODeadline
    }

    private struct Busy {
        let id: ID
        let network: UInt64
    }

    private struct State {
        /// Nil until the connection is registered with the event loop.
        var channels: [ID: (any Channel)?] = [:]
        /// The connections that wait for a request, or for a client to read its response.
        var waiting = EvictionOrder<Waiting>()
        /// The other connections, which have a request in progress.
        var busy = EvictionOrder<Busy>(minCrowdCount: 2)
        var unread = UnreadResponses()
        var nextNumber: UInt64 = 0
        /// The reserved memory in bytes of each connection that has some, and the total.
        var buffers: [ID: (network: UInt64, byteCount: Int)] = [:]
        var bufferedByteCount = 0

        func network(of id: ID) -> UInt64 { ((channels[id] ?? nil) as? BaseChannel)?.origin?.network ?? 0 }

        /// Returns the oldest busy connection of a largest network; nil unless that network has more than `count`.
        func busyConnection(ofNetworkAbove count: Int) -> ID? {
            busy.first.flatMap { busy.count(of: $0.network) > count ? $0.id : nil }
        }

        /// Returns the largest buffer of the network with the most memory, if that has more than a connection's network
        /// would have with further bytes. The time is linear, but each call ends a request.
        func largerBuffer(than id: ID, adding byteCount: Int) -> (id: ID, byteCount: Int)? {
            var totals: [UInt64: Int] = [:]
            let open = buffers.filter { channels[$0.key] != nil }
            for buffer in open.values { totals[buffer.network, default: 0] += buffer.byteCount }
            guard let largest = totals.max(by: { $0.value < $1.value }),
                largest.value > totals[network(of: id), default: 0] + byteCount
            else { return nil }
            return open.lazy.filter { $0.value.network == largest.key }.map { ($0.key, $0.value.byteCount) }
                .max { $0.1 < $1.1 }
        }

        /// Releases the slot of a connection, and returns its channel. Its memory is released separately.
        mutating func remove(_ id: ID) -> (any Channel)? {
            unread.remove(id)
            waiting.remove(number: id.number)
            busy.remove(number: id.number)
            return channels.removeValue(forKey: id) ?? nil
        }
    }

    private let state = Mutex(State())
    private let maxCount: Int
    private let maxBufferedByteCount: Int
    /// Memory in bytes that each connection may use even above the limit, so that ordinary requests continue. For all
    /// connections, it is an eighth of the limit.
    private let guaranteedByteCount: Int

    init(_ settings: HTTPServerSettings) {
        maxCount = settings.maxConnectionCount
        maxBufferedByteCount = settings.maxBufferedByteCount
        guaranteedByteCount = maxBufferedByteCount / 8 / max(1, maxCount)
    }

    // MARK: Connections

    /// Reserves a slot for a new connection. Returns nil if the limit is reached. Called on the server's event loop.
    ///
    /// - Parameter isFurtherStream: Whether the slot is for a stream other than the first of its connection.
    func reserve(from network: UInt64 = 0, isFurtherStream: Bool = false) -> ID? {
        let replaced = state.withLock { state -> (any Channel)? in
            guard state.channels.count >= maxCount else { return nil }
            if let first = state.waiting.first,
                !isFurtherStream || first.protectedUntil <= .now() || state.waiting.hasCrowd && first.network != network
            {
                return state.remove(first.id)
            }
            return state.busyConnection(ofNetworkAbove: state.busy.count(of: network) + 1).flatMap { state.remove($0) }
        }
        replaced?.close(promise: nil)
        return state.withLock { state in
            guard state.channels.count < maxCount else { return nil }
            let id = ID(number: state.nextNumber)
            state.nextNumber += 1
            state.channels[id] = .some(nil)
            return id
        }
    }

    /// Registers the channel of a connection.
    func opened(_ id: ID, _ channel: any Channel) {
        state.withLock { $0.channels[id] = channel }
        setWaiting(id, true)
    }

    /// Notes whether a connection waits for its client from now on.
    ///
    /// - Parameter hasResult: Whether it holds the response to a request that may have changed data.
    func setWaiting(_ id: ID, _ isWaiting: Bool, hasResult: Bool = false) {
        state.withLock { state in
            state.unread.remove(id)
            guard let channel = state.channels[id] else { return }
            let network = state.network(of: id)
            if isWaiting {
                let end = channel is HTTP2Stream && !hasResult ? NIODeadline.distantPast : .now() + Self.leastWait
                state.busy.remove(number: id.number)
                state.waiting.append(
                    Waiting(id: id, network: network, protectedUntil: end), number: id.number, from: network)
            } else {
                state.waiting.remove(number: id.number)
                state.busy.append(Busy(id: id, network: network), number: id.number, from: network)
            }
        }
    }

    /// Makes room for an exchange by closing a busy connection of a larger network, if necessary. Returns false if
    /// there is no room. An exchange can last for days, so an eighth of the slots is reserved for probes and calls.
    func makeRoom(forExchange id: ID?) -> Bool {
        guard let id else { return false }
        var replaced: (any Channel)?
        defer { replaced?.close(promise: nil) }
        return state.withLock { state in
            guard state.channels.count - state.waiting.count > maxCount - maxCount / 8 else { return true }
            let count = state.busy.count(of: state.network(of: id))
            guard let other = state.busyConnection(ofNetworkAbove: count) else { return false }
            replaced = state.remove(other)
            return true
        }
    }

    /// Releases the slot of a connection. Further calls have no effect.
    func release(_ id: ID) { _ = state.withLock { $0.remove(id) != nil } }

    var isEmpty: Bool { state.withLock { $0.channels.isEmpty } }

    var channels: [any Channel] { state.withLock { $0.channels.values.compactMap { $0 } } }

    // MARK: Responses

    /// Closes connections with unread responses until there is memory for another one.
    func makeRoom(forResponse byteCount: Int) {
        guard byteCount > UnreadResponses.longByteCount else { return }
        let channels = state.withLock { state in
            let ids = state.unread.makeRoom(for: byteCount)
            return ids.compactMap { state.channels[$0] ?? nil }
        }
        for channel in channels { channel.close(promise: nil) }
    }

    /// Notes whether a connection holds a long response that its client has not read yet.
    func updateResponse(_ id: ID, of channel: any Channel) {
        state.withLock { state in
            state.unread.remove(id)
            guard !channel.isWritable, state.channels[id] != nil else { return }
            state.unread.insert(id, byteCount: channel.unsentOutputByteCount)
        }
    }

    // MARK: Requests

    /// Reserves memory for a part of a request. Above the limit, it closes requests of networks with more memory
    /// until they have freed as much, or returns false.
    func reserveBuffer(byteCount: Int, for id: ID?) -> Bool {
        guard byteCount > 0, let id else { return byteCount == 0 }
        var replaced: [any Channel] = []
        defer { for channel in replaced { channel.close(promise: nil) } }
        return state.withLock { state in
            let buffer = state.buffers[id] ?? (state.network(of: id), 0)
            let isGuaranteed = buffer.byteCount + byteCount <= guaranteedByteCount
            var missingCount =
                isGuaranteed ? 0 : min(byteCount, state.bufferedByteCount + byteCount - maxBufferedByteCount)
            while missingCount > 0 {
                guard let larger = state.largerBuffer(than: id, adding: byteCount) else { return false }
                missingCount -= larger.byteCount
                if let channel = state.remove(larger.id) { replaced.append(channel) }
            }
            state.buffers[id] = (buffer.network, buffer.byteCount + byteCount)
            state.bufferedByteCount += byteCount
            return true
        }
    }

    func releaseBuffer(byteCount: Int, of id: ID?) {
        guard byteCount > 0, let id else { return }
        state.withLock { state in
            state.bufferedByteCount -= byteCount
            state.buffers[id]?.byteCount -= byteCount
            if state.buffers[id]?.byteCount == 0 { state.buffers[id] = nil }
        }
    }
}

/// A budget for the long responses that the core has not charged, such as metrics. A new one replaces the oldest.
struct UnreadResponses {
    typealias ID = HTTPConnectionTable.ID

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
