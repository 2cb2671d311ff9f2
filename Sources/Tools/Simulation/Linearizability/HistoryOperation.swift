package import EtcdMessages
internal import Primitives

/// An operation of a client: its request, its time and its outcome.
package struct HistoryOperation: Equatable, Sendable {
    /// The request.
    package enum Request: Equatable, Sendable {
        case put(PutRequest)
        case deleteRange(DeleteRangeRequest)
        case range(RangeRequest)
        case txn(TxnRequest)
        /// Revokes a lease and deletes the keys attached to it.
        case leaseRevoke(LeaseRevokeRequest)
        case compact(CompactionRequest)
    }

    /// The response. Its case has the same name as that of the request.
    package enum Response: Equatable, Sendable {
        case put(PutResponse)
        case deleteRange(DeleteRangeResponse)
        case range(RangeResponse)
        case txn(TxnResponse)
        case leaseRevoke(LeaseRevokeResponse)
        case compact(CompactionResponse)
    }

    /// The outcome, as far as the client knows.
    package enum Outcome: Equatable, Sendable {
        /// The operation was executed, and its response arrived at this time.
        case completed(Response, at: UInt64)
        /// The operation may have been executed, or may still be executed at any time.
        case unknown
        /// The operation was not executed and will not be.
        case failed
    }

    /// Number of the client, only for messages.
    package var client: Int
    /// Time of the call in nanoseconds. All clients use the same clock.
    package var call: UInt64
    package var request: Request
    package var outcome: Outcome

    package init(client: Int, call: UInt64, _ request: Request, _ outcome: Outcome) {
        self.client = client
        self.call = call
        self.request = request
        self.outcome = outcome
    }
}

extension HistoryOperation {
    /// The response; nil if there is none.
    var response: Response? {
        if case .completed(let response, _) = outcome { response } else { nil }
    }

    /// The revision in the response's header; nil without a response.
    var revision: Int64? { response.map { $0.header?.revision ?? 0 } }

    /// True if the response may show a state that is not the latest.
    var isSerializable: Bool {
        switch request {
        case .range(let range): range.serializable
        case .txn(let txn): txn.isSerializable
        case .put, .deleteRange, .leaseRevoke, .compact: false
        }
    }

    /// A description for messages.
    var text: String {
        let name =
            switch request {
            case .put(let request): "Put of \(request.key.text)"
            case .deleteRange(let request): "DeleteRange of \(Self.interval(request.key, request.rangeEnd))"
            case .range(let request): "Range of \(Self.interval(request.key, request.rangeEnd))"
            case .txn: "Txn"
            case .leaseRevoke(let request): "LeaseRevoke of \(request.id)"
            case .compact(let request): "Compact of \(request.revision)"
            }
        return switch outcome {
        case .completed(_, let time): "client \(client)'s \(name) (\(call) to \(time), revision \(revision ?? 0))"
        case .unknown: "client \(client)'s \(name) (from \(call), outcome unknown)"
        case .failed: "client \(client)'s \(name) (from \(call), failed)"
        }
    }

    private static func interval(_ key: [UInt8], _ end: [UInt8]) -> String {
        end.isEmpty ? key.text : "[\(key.text), \(end.text))"
    }
}

extension HistoryOperation.Request {
    /// The name of the method and the encoded message, as in a recorded history.
    var encoded: (name: String, message: Bytes) {
        switch self {
        case .put(let request): ("Put", request.encoded())
        case .deleteRange(let request): ("DeleteRange", request.encoded())
        case .range(let request): ("Range", request.encoded())
        case .txn(let request): ("Txn", request.encoded())
        case .leaseRevoke(let request): ("LeaseRevoke", request.encoded())
        case .compact(let request): ("Compact", request.encoded())
        }
    }
}

extension HistoryOperation.Response {
    var encoded: Bytes {
        switch self {
        case .put(let response): response.encoded()
        case .deleteRange(let response): response.encoded()
        case .range(let response): response.encoded()
        case .txn(let response): response.encoded()
        case .leaseRevoke(let response): response.encoded()
        case .compact(let response): response.encoded()
        }
    }

    var header: ResponseHeader? {
        switch self {
        case .put(let response): response.header
        case .deleteRange(let response): response.header
        case .range(let response): response.header
        case .txn(let response): response.header
        case .leaseRevoke(let response): response.header
        case .compact(let response): response.header
        }
    }

    /// True if the response reports a change of keys; nil if it does not contain this information.
    var changesKeys: Bool? {
        switch self {
        case .put: true
        case .deleteRange(let response): response.deleted > 0
        case .range, .compact: false
        case .txn(let response): response.changesKeys
        case .leaseRevoke: nil
        }
    }
}

extension TxnResponse {
    fileprivate var changesKeys: Bool {
        responses.contains { operation in
            switch operation.response {
            case .put: true
            case .deleteRange(let response): response.deleted > 0
            case .txn(let response): response.changesKeys
            case .range, nil: false
            }
        }
    }
}

extension TxnRequest {
    /// True if all operations are serializable ranges (etcd v3.6 `txn.IsTxnSerializable`).
    fileprivate var isSerializable: Bool {
        (success + failure).allSatisfy { operation in
            switch operation.request {
            case .range(let range): range.serializable
            case .txn(let txn): txn.isSerializable
            case .put, .deleteRange, nil: false
            }
        }
    }
}
