internal import Node
internal import Primitives

/// Start times and summaries of the requests in progress, indexed by the slot of their call, so that a request needs no
/// allocation.
struct RequestJournal {
    private struct Entry {
        /// Nil until a unary call uses the slot.
        var generation: UInt32?
        var method = EtcdMethod.range
        var start: UInt64 = 0
        var byteCount = 0
        var summary = RequestSummary()
    }

    private var entries: [Entry] = []
    private var sampler = RequestSampler()

    /// Records the start of a call.
    ///
    /// - Parameter now: Time in nanoseconds on CLOCK_MONOTONIC.
    mutating func begin(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan, now: UInt64) {
        let slot = call.arrayIndex
        while entries.count <= slot { entries.append(Entry()) }
        entries[slot].generation = call.generation
        entries[slot].method = method
        entries[slot].start = now
        entries[slot].byteCount = message.byteCount
        entries[slot].summary.assign(message, of: method)
    }

    /// Returns the start time of a call, or nil if its slot now belongs to another call.
    func start(_ call: CallID) -> UInt64? {
        guard case let slot = call.arrayIndex, slot < entries.count, entries[slot].generation == call.generation else {
            return nil
        }
        return entries[slot].start
    }

    /// Returns the text of a request. `start` must not return nil for the call.
    func text(_ call: CallID) -> String {
        let entry = entries[call.arrayIndex]
        return RequestText.text(entry.method, entry.summary)
    }

    /// Returns the statistics of a call; nil if too many calls are reported. `start` must not return nil for the call.
    ///
    /// - Parameters:
    ///   - now: End of the call, in nanoseconds on CLOCK_MONOTONIC.
    ///   - response: The encoded response without its header; nil for an error.
    ///   - headerByteCount: Size of the header.
    mutating func stats(
        _ call: CallID, peer: @autoclosure () -> String, now: UInt64, response: Bytes?, headerByteCount: Int
    ) -> RequestStats? {
        var entry = entries[call.arrayIndex]
        switch sampler.decide(summaryByteCount: entry.summary.bytes.count, now: now) {
        case .skip: return nil
        case .reportWithoutText: entry.summary.removeBytes()
        case .report: break
        }
        var stats = RequestStats(method: entry.method, peer: peer(), nanoseconds: now - entry.start)
        stats.setContent(
            entry.method, byteCount: entry.byteCount, entry.summary, response: response,
            headerByteCount: headerByteCount)
        return stats
    }
}

/// Limits the time that the loop spends on the statistics of requests. Thousands of requests can end together, for
/// example at a change of the leader, and the text of each can take milliseconds.
///
/// The numbers of requests are those of etcd's logger (v3.6 `client/pkg/logutil/zap.go`), which has no limit on text.
struct RequestSampler {
    enum Decision { case report, reportWithoutText, skip }

    /// Number of requests that are reported in each second. Of the further requests, one in this number is reported.
    static let maxCount = 100
    /// Total size in bytes of the summaries that are converted to text in each second.
    static let maxSummaryByteCount = 32 << 10

    /// End of the current second, in nanoseconds on CLOCK_MONOTONIC.
    private let periodEnd: UInt64
    private var count = 0
    private var byteCount = 0

    init(periodEnd: UInt64 = 0) {
        self.periodEnd = periodEnd
    }

    /// Counts a request that qualifies for a report.
    mutating func decide(summaryByteCount: Int, now: UInt64) -> Decision {
        if now >= periodEnd { self = RequestSampler(periodEnd: now + 1_000_000_000) }
        count += 1
        guard count <= Self.maxCount || count.isMultiple(of: Self.maxCount) else { return .skip }
        guard byteCount + summaryByteCount <= Self.maxSummaryByteCount else { return .reportWithoutText }
        byteCount += summaryByteCount
        return .report
    }
}

/// The part of a request that can be logged: its encoded message without the contents of values.
///
/// The lengths in the message are unchanged, so `RequestText` can print the size of a removed value.
struct RequestSummary {
    /// Operations in one branch of a transaction.
    struct Branch: Equatable {
        var operationCount = 0
        /// Size of the encoded operations.
        var byteCount = 0
    }

    /// The message without the contents of values, truncated to `maxByteCount` bytes.
    private(set) var bytes = Bytes()
    /// False if something other than values is missing.
    private(set) var isComplete = true
    private(set) var success = Branch()
    private(set) var failure = Branch()

    static let maxByteCount = 4096
    /// Maximum depth of nested transactions. The summary ends at deeper ones.
    static let maxDepth = 16

    /// The types of messages and fields that must be distinguished to find values.
    private enum Part {
        case txn, compare, operation, put, value, other

        /// Returns the type of a field's content.
        func content(of field: UInt64) -> Part {
            switch (self, field) {
            case (.txn, 1): .compare
            case (.txn, 2), (.txn, 3), (.operation, 4): self == .txn ? .operation : .txn
            case (.operation, 2): .put
            case (.compare, 7), (.put, 2): .value
            default: .other
            }
        }
    }

    init() {}

    /// Replaces the summary by that of another request. It reuses the buffer, so most requests need no allocation.
    mutating func assign(_ message: RawSpan, of method: EtcdMethod) {
        bytes.removeAll(keepingCapacity: true)
        isComplete = true
        success = Branch()
        failure = Branch()
        let part: Part
        switch method {
        case .range, .deleteRange: part = .other
        case .put: part = .put
        case .txn: part = .txn
        default: return
        }
        unsafe message.withUnsafeBytes { source in
            var copiedEnd = 0
            if unsafe part == .other || removeValues(source, 0..<source.count, part, 0, &copiedEnd) {
                unsafe append(source, copiedEnd..<source.count)
            } else {
                isComplete = false
            }
        }
    }

    /// Keeps only the counts.
    mutating func removeBytes() {
        bytes = []
        isComplete = false
    }

    /// Copies a message up to the end of its last value.
    ///
    /// - Parameter copiedEnd: End of the bytes that were copied or removed so far.
    /// - Returns: False if the message is malformed or too deep; the rest of it must then not be copied.
    private mutating func removeValues(
        _ source: UnsafeRawBufferPointer, _ range: Range<Int>, _ part: Part, _ depth: Int, _ copiedEnd: inout Int
    ) -> Bool {
        let whole = unsafe source.bytes
        let message = whole.extracting(first: range.upperBound)
        var position = range.lowerBound
        while position < range.upperBound {
            guard let tag = message.varint(at: &position) else { return false }
            if tag & 7 == 0 {
                guard message.varint(at: &position) != nil else { return false }
                continue
            }
            guard tag & 7 == 2, let length = message.varint(at: &position),
                length <= UInt64(range.upperBound - position)
            else { return false }
            let end = position + Int(length)
            let content = part.content(of: tag >> 3)
            switch content {
            case .other: break
            case .value:
                unsafe append(source, copiedEnd..<position)
                copiedEnd = end
            default:
                if depth == 0 { count(tag >> 3, byteCount: Int(length)) }
                guard depth < Self.maxDepth,
                    unsafe removeValues(source, position..<end, content, depth + 1, &copiedEnd)
                else { return false }
            }
            position = end
        }
        return true
    }

    /// Counts an operation of a transaction. Other fields are ignored.
    private mutating func count(_ field: UInt64, byteCount: Int) {
        switch field {
        case 2:
            success.operationCount += 1
            success.byteCount += byteCount
        case 3:
            failure.operationCount += 1
            failure.byteCount += byteCount
        default: break
        }
    }

    private mutating func append(_ source: UnsafeRawBufferPointer, _ range: Range<Int>) {
        let end = min(range.upperBound, range.lowerBound + Self.maxByteCount - bytes.count)
        if end < range.upperBound { isComplete = false }
        if end > range.lowerBound {
            unsafe bytes.append(contentsOf: UnsafeRawBufferPointer(rebasing: source[range.lowerBound..<end]))
        }
    }
}

/// Statistics of a request for the log line `request stats` (etcd v3.6 `server/etcdserver/api/v3rpc/interceptor.go`,
/// `logUnaryRequestStats`).
package struct RequestStats: Sendable, Equatable {
    /// Path of the method; etcd logs it as the response type.
    package var method: String
    /// Address of the client, `host:port`; `@` for a Unix socket.
    package var remote: String
    package var nanoseconds: UInt64
    /// Number of operations as etcd counts them: 1 for a put, 0 for other single operations, and the size of the
    /// executed branch for a transaction. Like all other counts, it is -1 for requests outside the KV service.
    package var requestCount = -1
    package var requestByteCount = -1
    /// Number of keys that were found or deleted.
    package var responseCount = -1
    /// Size of the response; 0 for an error.
    package var responseByteCount = -1
    /// The request as text, with keys but without values.
    package var content = ""

    /// Creates statistics without the counts of KV requests.
    ///
    /// - Parameter peer: The client's address as the gRPC core formats it, such as `ipv4:127.0.0.1:49152`.
    init(method: EtcdMethod, peer: String, nanoseconds: UInt64) {
        self.method = method.path
        remote = ClientAddress(peer: peer).text
        self.nanoseconds = nanoseconds
    }

    /// Sets the counts of a request to the KV service.
    ///
    /// - Parameters:
    ///   - byteCount: Size of the request's message.
    ///   - response: The encoded response without its header; nil for an error.
    ///   - headerByteCount: Size of the header.
    mutating func setContent(
        _ method: EtcdMethod, byteCount: Int, _ summary: RequestSummary, response: Bytes?, headerByteCount: Int
    ) {
        switch method {
        case .range, .deleteRange:
            requestCount = 0
            responseCount = Int(response.map { Self.number(inField: method == .range ? 4 : 2, of: $0) } ?? 0)
        case .put:
            requestCount = 1
            responseCount = 0
        case .txn:
            responseCount = 0
            responseByteCount = 0
            requestCount = 0
            requestByteCount = 0
            // etcd counts the operations of the branch that was executed, so the counts are 0 for an error.
            guard let response else { return }
            let branch = Self.number(inField: 2, of: response) == 1 ? summary.success : summary.failure
            requestCount = branch.operationCount
            requestByteCount = branch.byteCount
        default: return
        }
        if method != .txn { requestByteCount = byteCount }
        responseByteCount = response.map { $0.count + headerByteCount } ?? 0
        content = RequestText.text(method, summary)
    }

    /// Returns a number in an encoded response, or 0 if the field is missing.
    private static func number(inField number: UInt64, of message: Bytes) -> UInt64 {
        var position = 0
        while let tag = message.varint(at: &position), let value = message.varint(at: &position) {
            if tag == number << 3 { return value }
            if tag & 7 == 2 { position += Int(value) }
        }
        return 0
    }
}
