internal import NIOCore

/// A budget for the long responses that wait for their clients.
struct UnreadResponses {
    typealias ID = HTTPConnectionTable.ID

    /// Size in bytes above which a response counts.
    static let longByteCount = 16 << 10

    private let maxByteCount: Int
    private let readTime: (_ byteCount: Int) -> TimeAmount
    private var responses: [ID: (byteCount: Int, deadline: NIODeadline)] = [:]
    private var byteCount = 0

    /// - Parameter readTime: Returns the time after which a response can be replaced by a new one.
    init(maxByteCount: Int, readTime: @escaping (_ byteCount: Int) -> TimeAmount) {
        self.maxByteCount = maxByteCount
        self.readTime = readTime
    }

    /// Returns whether there is room for a response. A single response may exceed the limit.
    func fits(_ count: Int) -> Bool { byteCount == 0 || byteCount + count <= maxByteCount }

    /// Removes overdue responses until a new one fits, and returns their connections.
    mutating func makeRoom(for count: Int, now: NIODeadline) -> [ID] {
        if fits(count) { return [] }
        var removed: [ID] = []
        for (id, _) in responses.filter({ $0.value.deadline <= now }).sorted(by: {
            $0.value.deadline < $1.value.deadline
        }) {
            remove(id)
            removed.append(id)
            if fits(count) { break }
        }
        return removed
    }

    mutating func insert(_ id: ID, byteCount count: Int, now: NIODeadline) {
        remove(id)
        responses[id] = (count, now + readTime(count))
        byteCount += count
    }

    mutating func remove(_ id: ID) { byteCount -= responses.removeValue(forKey: id)?.byteCount ?? 0 }
}
