/// Limits the requests that a member accepts while it has no leader.
///
/// Such a request can wait in the node until its timeout, and `Admission` counts only some methods. The limit therefore
/// applies to the requests of each period of this length.
struct LeaderlessRequests {
    /// Total size of the requests of one period in bytes, above which only small ones are accepted.
    static let maxByteCount = 32 << 20
    private static let smallByteCount = 1 << 10

    private let timeoutNanoseconds: UInt64
    /// End of the current period, in nanoseconds of the monotonic clock.
    private var periodEnd: UInt64 = 0
    private var byteCount = 0

    init(timeoutNanoseconds: UInt64) {
        self.timeoutNanoseconds = timeoutNanoseconds
    }

    /// Counts a request, and returns whether it may wait.
    mutating func admit(byteCount requestByteCount: Int, now: UInt64) -> Bool {
        if now >= periodEnd {
            periodEnd = now + timeoutNanoseconds
            byteCount = 0
        }
        guard requestByteCount <= Self.smallByteCount || byteCount < Self.maxByteCount else { return false }
        byteCount += requestByteCount
        return true
    }
}
