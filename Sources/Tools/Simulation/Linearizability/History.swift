package import EtcdMessages

/// The requests and responses of the clients of a cluster, which `LinearizabilityChecker` checks.
/// docs/internals/histories.md describes the format of a recorded history.
package struct History: Equatable, Sendable {
    /// The revision before the first operation. A new store has revision 1.
    package var startRevision: Int64 = 1
    /// The keys at `startRevision`, sorted.
    package var startRecords: [KeyValue] = []
    /// The operations in any order. They must include all writes of keys.
    package var operations: [HistoryOperation] = []
    package var watches: [RecordedWatch] = []

    package init() {}
}

/// The responses to one watch, in order.
package struct RecordedWatch: Equatable, Sendable {
    /// A response, with the time at which it was received if known.
    package struct Response: Equatable, Sendable {
        package var response: WatchResponse
        package var time: UInt64?

        package init(_ response: WatchResponse, at time: UInt64? = nil) {
            self.response = response
            self.time = time
        }
    }

    /// Number of the watch, only for messages.
    package var number: Int
    package var request: WatchCreateRequest
    package var responses: [Response] = []
    /// The client must have received all events up to this revision; nil if this is not known.
    package var completeRevision: Int64?

    package init(number: Int, request: WatchCreateRequest) {
        self.number = number
        self.request = request
    }
}
