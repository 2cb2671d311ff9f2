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
