internal import Apply
internal import DequeModule
internal import EtcdMessages
internal import MVCC
internal import Primitives

/// The decoded requests of small entries that this member has appended as the leader, until they are applied.
///
/// Decoding an entry again takes a tenth of a put's instructions. A request is used only for an entry with exactly the
/// bytes that encode it, so the result still depends only on the log (ordering rule 4). The fuzzer `messages` checks
/// that encoding and decoding preserve a message.
struct AppendedRequests {
    /// Maximum number of requests. Further entries are decoded again.
    static var maxCount: Int { 1024 }
    /// Maximum memory in bytes of a request. The cost of a larger one is mostly that of its copies.
    static var maxRequestByteCount: Int { 2 << 10 }

    /// The strictly ascending index of each element. It is separate, because reading an element would copy it.
    private var indexes = Deque<LogIndex>()
    private var elements = Deque<(data: Bytes, request: LoggedRequest)>()

    var count: Int { indexes.count }

    /// Keeps a request that changes keys, unless it exceeds a limit.
    ///
    /// - Parameter data: The entry's data, which encodes the operation and the header.
    mutating func append(_ operation: RaftOperation, header: RequestHeader, data: Bytes, at index: LogIndex) {
        // Another leader has truncated the log since this member appended these entries.
        while let last = indexes.last, last >= index {
            indexes.removeLast()
            elements.removeLast()
        }
        let structureByteCount: Int
        switch operation {
        case .put, .deleteRange: structureByteCount = 0
        case .txn(let request): structureByteCount = request.structureByteCount
        default: return
        }
        guard count < Self.maxCount, data.count + structureByteCount <= Self.maxRequestByteCount else { return }
        indexes.append(index)
        elements.append((data, LoggedRequest(operation, header: header)))
    }

    /// Removes the requests up to a committed entry. Returns the entry's request; nil if it must be decoded.
    mutating func take(for entry: RaftEntry) -> LoggedRequest? {
        while let index = indexes.first, index.rawValue <= entry.index {
            indexes.removeFirst()
            guard let (data, request) = elements.popFirst(), index.rawValue == entry.index else { continue }
            if data == entry.data || Canary.replacedRequestsApplied.isChosen { return request }
            reached(.nodeAppendedRequestReplaced)
        }
        return nil
    }
}
