internal import EtcdMessages
internal import Primitives

/// Messages of calls whose token was created by a log entry that this member has not applied yet. They wait for the
/// entry (etcd v3.6 `server/auth/simple_token.go`, `isValidSimpleToken`).
///
/// A client that authenticates with one member and continues with another needs no second token. etcd waits until the
/// client cancels the call, even if the index in the token is invented. Here the wait is limited, also for all messages
/// of a stream together.
struct EarlyMessages {
    struct Message {
        var call: CallID
        var method: EtcdMethod
        var bytes: Bytes
        /// Index of the entry that created the token.
        var index: LogIndex
        /// Time in nanoseconds of the monotonic clock.
        var deadline: UInt64
    }

    /// The messages in the order of their deadlines.
    private var messages: [Message] = []
    /// The calls of the messages. Each has one message, because a stream is paused while its message waits.
    private var calls: Set<CallID> = []
    /// The calls whose message has waited until its deadline.
    private var overdueCalls: Set<CallID> = []
    /// The lowest log index that a message waits for.
    private var leastIndex = LogIndex(.max)
    private var byteCount = 0

    /// Maximum number and size in bytes of waiting messages.
    private static let maxCount = 1000
    private static let maxByteCount = 16 << 20

    /// Adds a message.
    ///
    /// - Returns: False if there are too many, or if the call has already waited too long.
    mutating func add(_ message: Message) -> Bool {
        if overdueCalls.contains(message.call) { return false }
        guard messages.count < Self.maxCount, byteCount + message.bytes.count <= Self.maxByteCount else { return false }
        assertAlways(calls.insert(message.call).inserted, "a call has one waiting message")
        messages.append(message)
        leastIndex = min(leastIndex, message.index)
        byteCount += message.bytes.count
        return true
    }

    func contains(_ call: CallID) -> Bool { calls.contains(call) }

    /// Removes the message of a call that has ended.
    mutating func remove(_ call: CallID) {
        if !overdueCalls.isEmpty { overdueCalls.remove(call) }
        if contains(call) { _ = take { $0.call == call } }
    }

    /// Removes and returns the first message whose entry is applied, or that has waited too long.
    mutating func takeReady(appliedIndex: LogIndex, now: UInt64) -> Message? {
        guard nextDeadline(appliedIndex: appliedIndex) <= now else { return nil }
        let message = take { $0.index <= appliedIndex || $0.deadline <= now }
        if let message, message.deadline <= now { overdueCalls.insert(message.call) }
        return message
    }

    private mutating func take(_ isTaken: (Message) -> Bool) -> Message? {
        guard let position = messages.firstIndex(where: isTaken) else { return nil }
        let message = messages.remove(at: position)
        calls.remove(message.call)
        leastIndex = messages.lazy.map(\.index).min() ?? LogIndex(.max)
        byteCount -= message.bytes.count
        return message
    }

    /// Time of the next call of `takeReady` that is necessary.
    func nextDeadline(appliedIndex: LogIndex) -> UInt64 {
        leastIndex <= appliedIndex ? 0 : messages.first?.deadline ?? .max
    }
}
