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
    private struct Element {
        let index: LogIndex
        let data: Bytes
        let request: LoggedRequest
    }

    /// Maximum number of requests. Further entries are decoded again.
    static var maxCount: Int { 1024 }
    /// Maximum memory in bytes of a request. The cost of a larger one is mostly that of its copies.
    static var maxRequestByteCount: Int { 2 << 10 }

    /// Invariant: the indexes are strictly ascending.
    private var elements = Deque<Element>()

    var count: Int { elements.count }

    /// Keeps a request that changes keys, unless it exceeds a limit.
    ///
    /// - Parameter data: The entry's data, which encodes the operation and the header.
    mutating func append(_ operation: RaftOperation, header: RequestHeader, data: Bytes, at index: LogIndex) {
        // Another leader has truncated the log since this member appended these entries.
        while let last = elements.last?.index, last >= index { elements.removeLast() }
        let structureByteCount: Int
        switch operation {
        case .put, .deleteRange: structureByteCount = 0
        case .txn(let request): structureByteCount = request.structureByteCount
        default: return
        }
        guard elements.count < Self.maxCount, data.count + structureByteCount <= Self.maxRequestByteCount else {
            return
        }
        elements.append(Element(index: index, data: data, request: LoggedRequest(operation, header: header)))
    }

    /// Removes the requests up to a committed entry. Returns the entry's request; nil if it must be decoded.
    mutating func take(for entry: RaftEntry) -> LoggedRequest? {
        while !elements.isEmpty, elements[0].index.rawValue <= entry.index {
            let element = elements.removeFirst()
            guard element.index.rawValue == entry.index else { continue }
            if element.data == entry.data || Canary.replacedRequestsApplied.isChosen { return element.request }
            reached(.nodeAppendedRequestReplaced)
        }
        return nil
    }
}
