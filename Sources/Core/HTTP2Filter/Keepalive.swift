/// The rules for pings in both directions (gRFC A8). Times are in nanoseconds on a monotonic clock.
struct Keepalive {
    /// The action at a deadline.
    enum Action {
        case ping, close
    }

    /// Number of early pings that a client may send between two responses.
    private static var maxStrikeCount: Int { 2 }
    /// Minimum time between two pings of a client without calls.
    private static var idleMinNanoseconds: UInt64 { 7_200_000_000_000 }

    private var lastInput: UInt64
    /// Time of the server's ping; nil if input has arrived since.
    private var pingTime: UInt64?
    private var lastClientPing: UInt64?
    private var strikeCount = 0

    init(now: UInt64) {
        lastInput = now
    }

    mutating func receivedInput(now: UInt64) {
        lastInput = now
        pingTime = nil
    }

    /// Permits the next ping. Clients measure the bandwidth with a ping per response.
    mutating func sentResponse() {
        lastClientPing = nil
        strikeCount = 0
    }

    /// Counts a ping of the client. Returns false if the client has sent too many.
    mutating func admitPing(now: UInt64, hasCalls: Bool, _ settings: FilterSettings) -> Bool {
        let interval = hasCalls ? settings.keepaliveMinNanoseconds : Self.idleMinNanoseconds
        if let lastClientPing, now - lastClientPing < interval { strikeCount += 1 }
        lastClientPing = now
        return strikeCount <= Self.maxStrikeCount
    }

    func deadline(_ settings: FilterSettings) -> UInt64 {
        pingTime.map { $0 + settings.keepaliveTimeoutNanoseconds } ?? lastInput + settings.keepaliveIntervalNanoseconds
    }

    /// Returns the action for a deadline that has passed.
    mutating func expire(now: UInt64) -> Action {
        guard pingTime == nil else { return .close }
        pingTime = now
        return .ping
    }
}
