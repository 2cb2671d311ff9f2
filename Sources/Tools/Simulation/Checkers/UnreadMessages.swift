internal import DequeModule
internal import Primitives

/// The large messages that a transport holds for slow clients. The rules:
///
/// * Their memory stays within the member's budget, plus one message of a stream.
/// * Lent records do not change until the transport releases them.
///
/// A client receives its result at once, so that the checkers of results need no notion of a slow reader.
struct UnreadMessages {
    private struct Message {
        let call: CallID
        let charge: ResponseCharge
        let byteCount: Int
        /// The bytes of a message on a stream, which other streams can share.
        var shared: Bytes?
        /// A body with lent records, and a copy from the time at which it was sent.
        var lent: (body: LargeBody, copy: Bytes)?
    }

    private var messages = Deque<Message>()
    private var longestStreamByteCount = 0
    private var hasChangedRecords = false

    var isEmpty: Bool { messages.isEmpty }
    var lastCall: CallID? { messages.last?.call }
    /// Number of messages with lent records. Each pins a view.
    var lentCount: Int { messages.count { $0.lent != nil } }

    /// Holds a message of the gateway.
    mutating func add(_ charge: ResponseCharge, byteCount: Int, isStream: Bool, of call: CallID) {
        messages.append(Message(call: call, charge: charge, byteCount: byteCount))
        if isStream { longestStreamByteCount = max(longestStreamByteCount, byteCount) }
    }

    /// Holds a message of the gRPC transport, and returns its bytes.
    mutating func add(_ body: LargeBody, isStream: Bool, of call: CallID) -> Bytes {
        add(body.charge, byteCount: body.bytes.memoryByteCount, isStream: isStream, of: call)
        let copy = body.joined()
        if isStream { messages[messages.count - 1].shared = copy }
        if body.bytes.lentByteCount > 0 { messages[messages.count - 1].lent = (body, copy) }
        return copy
    }

    /// Releases the messages that the clients of these calls read now.
    mutating func read(where isRead: (CallID) -> Bool) {
        for message in messages where isRead(message.call) {
            if let (body, copy) = message.lent, body.joined() != copy { hasChangedRecords = true }
        }
        messages.removeAll { isRead($0.call) }
    }

    func check(maxByteCount: Int) throws(SimulationFailure) {
        if hasChangedRecords { throw SimulationFailure("the records of a response changed before they were sent") }
        guard messages.reduce(0, { $0 + $1.byteCount }) > maxByteCount else { return }
        var (byteCount, counted): (Int, [Bytes]) = (0, [])
        for message in messages {
            if let bytes = message.shared {
                if counted.contains(where: bytes.sharesStorage) { continue }
                counted.append(bytes)
            }
            byteCount += message.byteCount
        }
        guard byteCount <= maxByteCount + longestStreamByteCount else {
            throw SimulationFailure("unread responses use \(byteCount) bytes, with a budget of \(maxByteCount)")
        }
    }
}
