internal import Edge
internal import NIOCore
internal import Synchronization

/// The resources that the connections of a server share: connection slots, and memory for requests and for unread responses.
///
/// A closed connection keeps its slot while its request is still in the core. Otherwise, clients could overload the core
/// by sending requests and disconnecting. If all slots are in use, a new connection replaces the one that has waited longest for
/// its client, so that idle connections exclude neither probes nor peers.
final class HTTPConnectionTable: Sendable {
    /// Identifies a connection as long as it has a slot.
    struct ID: Hashable, Sendable {
        fileprivate let number: UInt64
    }

    private struct State {
        /// Nil until the connection is registered with the event loop.
        var channels: [ID: (any Channel)?] = [:]
        /// The connections that wait for a request, or for a client to read its response.
        var waiting = ArrivalOrder<ID>()
        /// The connections that hold a long response, and its size in bytes.
        var unread = ArrivalOrder<ID>()
        var unreadByteCounts: [ID: Int] = [:]
        var unreadByteCount = 0
        var nextNumber: UInt64 = 0
        var bufferedByteCount = 0

        mutating func forgetResponse(of id: ID) {
            guard let byteCount = unreadByteCounts.removeValue(forKey: id) else { return }
            unread.remove(number: id.number)
            unreadByteCount -= byteCount
        }
    }

    private let state = Mutex(State())
    private let maxCount: Int
    private let maxUnreadByteCount: Int
    private let maxBufferedByteCount: Int
    /// Memory in bytes that each connection may use even above the limit, so that ordinary requests continue. For all connections,
    /// it is an eighth of the limit.
    private let guaranteedByteCount: Int

    init(_ settings: HTTPServerSettings) {
        maxCount = settings.maxConnectionCount
        maxUnreadByteCount = settings.maxUnreadByteCount
        maxBufferedByteCount = settings.maxBufferedByteCount
        guaranteedByteCount = maxBufferedByteCount / 8 / max(1, maxCount)
    }

    // MARK: Connections

    /// Reserves a slot for a new connection. Returns nil if the limit is reached. Called on the server's event loop.
    func reserve() -> ID? {
        let replaced = state.withLock { state -> (any Channel)? in
            guard state.channels.count >= maxCount, let oldest = state.waiting.oldest else { return nil }
            state.waiting.remove(number: oldest.number)
            return state.channels.removeValue(forKey: oldest) ?? nil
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
    func setWaiting(_ id: ID, _ isWaiting: Bool) {
        state.withLock { state in
            state.forgetResponse(of: id)
            if isWaiting, state.channels[id] != nil {
                state.waiting.append(id, number: id.number)
            } else {
                state.waiting.remove(number: id.number)
            }
        }
    }

    /// Whether an exchange may begin. It can last for days, so an eighth of the slots is reserved for probes and other calls.
    var admitsExchange: Bool {
        state.withLock { $0.channels.count - $0.waiting.count <= maxCount - maxCount / 8 }
    }

    /// Releases the slot of a connection. Further calls have no effect.
    func release(_ id: ID) {
        state.withLock { state in
            state.forgetResponse(of: id)
            state.waiting.remove(number: id.number)
            _ = state.channels.removeValue(forKey: id)
        }
    }

    var isEmpty: Bool { state.withLock { $0.channels.isEmpty } }

    var channels: [any Channel] { state.withLock { $0.channels.values.compactMap { $0 } } }

    // MARK: Responses

    /// Notes whether a connection holds a long response that its client has not read yet. Above the limit, the connections with the
    /// oldest ones are closed.
    func updateResponse(_ id: ID, of channel: any Channel) {
        let closed = state.withLock { state -> [any Channel] in
            state.forgetResponse(of: id)
            guard !channel.isWritable, state.channels[id] != nil else { return [] }
            state.unread.append(id, number: id.number)
            state.unreadByteCounts[id] = channel.unsentOutputByteCount
            state.unreadByteCount += channel.unsentOutputByteCount
            var closed: [any Channel] = []
            while state.unreadByteCount > maxUnreadByteCount, let oldest = state.unread.oldest, oldest != id {
                state.forgetResponse(of: oldest)
                if case let channel?? = state.channels[oldest] { closed.append(channel) }
            }
            return closed
        }
        for channel in closed { channel.close(promise: nil) }
    }

    // MARK: Requests

    /// Reserves memory for a part of a request. Returns false if all requests together exceed the limit.
    ///
    /// - Parameter heldByteCount: The memory that the connection has already reserved.
    func reserveBuffer(byteCount: Int, heldByteCount: Int) -> Bool {
        state.withLock { state in
            guard
                heldByteCount + byteCount <= guaranteedByteCount
                    || state.bufferedByteCount + byteCount <= maxBufferedByteCount
            else { return false }
            state.bufferedByteCount += byteCount
            return true
        }
    }

    func releaseBuffer(byteCount: Int) {
        state.withLock { $0.bufferedByteCount -= byteCount }
    }
}
