internal import EtcdMessages
internal import Primitives

/// A client that sends several renewals and the end of its requests without waiting for responses.
///
/// The workload chooses the first renewal. Further renewals use nonexistent leases, and only test the order.
struct PipelinedRenewals {
    private let ids: [Int64]
    private var responseCount = 0

    /// Number of renewals that exceeds both the window of a stream and the read-ahead of a front end.
    private static let longCount: UInt64 = 160

    /// Creates the client of a call. One in four calls has further renewals, and one in 64 has many.
    init(after request: Bytes, _ number: CallNumber) {
        guard let first = try? LeaseKeepAliveRequest(decoding: request) else { unreachable("the request is a renewal") }
        let shortCount = number.rawValue.isMultiple(of: 4) ? number.rawValue % 9 : 0
        let count = number.rawValue.isMultiple(of: 64) ? Self.longCount : shortCount
        ids = [first.id] + (0..<count).map { Int64.min + Int64($0) }
    }

    var requests: [Bytes] {
        ids.map { id in
            var request = LeaseKeepAliveRequest()
            request.id = id
            return request.encoded()
        }
    }

    /// True if the client has received the response to the first renewal.
    var hasResult: Bool { responseCount > 0 }
    var isComplete: Bool { responseCount == ids.count }

    /// Counts a response, and returns whether it belongs to the next renewal.
    mutating func receive(_ response: Bytes) -> Bool {
        defer { responseCount += 1 }
        return responseCount < ids.count && (try? LeaseKeepAliveResponse(decoding: response))?.id == ids[responseCount]
    }
}
