/// Identifies a completed operation to the core: the slot and the kind of event.
///
/// ```
/// bit 63          32 31           4 3       0
/// | generation      | slot index   | event   |      never 0, which would be a null pointer
/// ```
struct CompletionTag {
    enum Event: UInt {
        /// A new call has arrived in the slot.
        case request = 1
        /// The last message and the status have been sent.
        case finish = 2
        /// The call has ended.
        case close = 3
        /// A message has arrived, or the stream has ended.
        case read = 4
        /// A message has been sent.
        case send = 5
        /// Another thread has woken a client.
        case wake = 6
        /// All connections and calls of the server have ended.
        case shutdown = 7
    }

    let rawValue: UInt

    /// Maximum number of slots.
    static let maxSlotCount = 1 << 28

    init(rawValue: UInt) { self.rawValue = rawValue }

    init(_ event: Event, slot: Int = 0, generation: UInt32 = 0) {
        rawValue = UInt(generation) << 32 | UInt(slot) << 4 | event.rawValue
    }

    var event: Event? { Event(rawValue: rawValue & 0xf) }
    var slot: Int { Int(rawValue >> 4 & 0xfff_ffff) }
    var generation: UInt32 { UInt32(truncatingIfNeeded: rawValue >> 32) }

    /// The tag as the core's pointer, which is never dereferenced.
    var pointer: UnsafeMutableRawPointer? { unsafe UnsafeMutableRawPointer(bitPattern: rawValue) }
}
