internal import DequeModule
internal import HTTPMessages
internal import Primitives

/// The events of the gateway that wait for their turn in the loop. A request can be expensive, for example because of
/// the signature of its token, and thousands can end in one packet.
package struct GatewayQueue {
    /// Memory in bytes above which no further input of clients is added.
    static let maxByteCount = 64 << 20
    /// Memory in bytes that is assumed for a request in addition to its fields and messages. It limits their number to
    /// 4,096.
    static let requestByteCount = 16 << 10

    private var events = Deque<(event: GatewayEvent, byteCount: Int)>()
    private var byteCount = 0

    package init() {}

    package var isEmpty: Bool { events.isEmpty }

    /// Adds an event. If its input does not fit, its call fails instead.
    package mutating func append(_ event: GatewayEvent) {
        let isFull = byteCount >= Self.maxByteCount
        switch event {
        case .opened(let request) where isFull: request.fail(.overloaded, hasSent: false)
        case .received(let number, _) where isFull: events.append((.dropped(number), 0))
        default:
            let eventByteCount = Self.byteCount(of: event)
            events.append((event, eventByteCount))
            byteCount += eventByteCount
        }
    }

    /// Removes and returns the oldest event; nil if there is none.
    package mutating func next() -> GatewayEvent? {
        guard let first = events.popFirst() else { return nil }
        byteCount -= first.byteCount
        return first.event
    }

    private static func byteCount(of event: GatewayEvent) -> Int {
        switch event {
        case .opened(let request):
            let fields = request.exchange.request.fields.reduce(0) { $0 + $1.name.utf8.count + $1.value.utf8.count }
            return requestByteCount + fields + GatewayTransport.byteCount(of: request.messages)
        case .received(_, let messages): return GatewayTransport.byteCount(of: messages)
        case .halfClosed, .dropped, .accepted, .closed, .resumed, .released: return 0
        }
    }
}
