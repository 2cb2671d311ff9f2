internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives

extension EtcdServices {
    /// Maximum number of waiting requests that are executed per round of the loop.
    private static let maxAdmittedCount = 256

    /// Returns true if a KV request or a request with a password may be executed now. Otherwise it is dispatched again
    /// when it is admitted.
    func admit(
        _ method: EtcdMethod, _ message: RawSpan, reading byteCount: Int = 0, isReadOnlyTxn: Bool = false,
        _ token: RequestToken
    ) throws(EtcdError) -> Bool {
        let call = CallID(token)
        return try admission.admit(
            call, method, message, byteCount: byteCount, isReadOnlyTxn: isReadOnlyTxn, now: node.now
        ) { identity(of: call) }
    }

    func executeWaitingRequests() {
        guard admission.waitingCount > 0 else { return }
        while let call = admission.nextExpired(now: node.now) { fail(call, .overloaded) }
        for _ in 0..<Self.maxAdmittedCount {
            guard let request = admission.next() else { return }
            unsafe execute(request.method, request.message.span.bytes, request.call)
        }
    }

    /// Returns the name under which a client receives its share.
    private func identity(of call: CallID) -> String {
        if case .user(let name, _) = responder.sender(of: call), !name.isEmpty { return "user \(name.text)" }
        if let name = responder.certificateName(of: call), !name.isEmpty { return "certificate \(name.text)" }
        let address = RequestStats.address(ofPeer: responder.transport(of: call).peer(call) ?? "")
        return "address \(address[..<(address.lastIndex(of: ":") ?? address.endIndex)])"
    }

    /// Returns the estimate for the compares and the more expensive branch.
    func estimatedByteCount(of request: TxnRequest) -> Int {
        func sum(_ operations: [RequestOp]) -> Int {
            operations.reduce(0) { total, operation in
                switch operation.request {
                case .range(let range): total + node.mvcc.estimatedByteCount(of: range)
                case .deleteRange(let deletion): total + node.mvcc.estimatedByteCount(of: deletion)
                case .txn(let txn): total + estimatedByteCount(of: txn)
                default: total
                }
            }
        }
        let compared = request.compare.reduce(0) { $0 + node.mvcc.estimatedByteCount(from: $1.key, to: $1.rangeEnd) }
        return compared + max(sum(request.success), sum(request.failure))
    }
}

extension TxnRequest {
    /// Memory in bytes of the compares and operations, including nested ones, without their keys and values.
    var structureByteCount: Int {
        func sum(_ operations: [RequestOp]) -> Int {
            operations.reduce(operations.count * MemoryLayout<RequestOp>.stride) { total, operation in
                if case .txn(let nested) = operation.request { total + nested.structureByteCount } else { total }
            }
        }
        return compare.count * MemoryLayout<Compare>.stride + sum(success) + sum(failure)
    }
}
