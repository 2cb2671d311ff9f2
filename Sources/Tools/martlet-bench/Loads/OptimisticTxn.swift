package import EtcdMessages
package import Primitives

/// The typical transaction of Kubernetes: changes a key if it has not been modified since it was read, and otherwise
/// reads it.
extension TxnRequest {
    /// The operation that is performed if the comparison succeeds.
    package enum Change {
        case put(Bytes, value: Bytes, lease: Int64 = 0)
        case delete(Bytes)
    }

    /// Returns an optimistic transaction for a key.
    ///
    /// - Parameters:
    ///   - expectedRevision: Revision that is compared with the key's mod revision. For a key that does not exist, the
    ///     mod revision is 0.
    ///   - comparison: Operator of the comparison.
    package static func optimistic(
        key: Bytes, expectedRevision: Int64, comparison: CompareResult = .equal, then change: Change
    ) -> TxnRequest {
        var compare = Compare()
        compare.key = key
        compare.target = .mod
        compare.result = comparison
        compare.targetUnion = .modRevision(expectedRevision)
        var operation = RequestOp()
        switch change {
        case .put(let key, let value, let lease):
            var put = PutRequest()
            put.key = key
            put.value = value
            put.lease = lease
            operation.request = .put(put)
        case .delete(let key):
            var delete = DeleteRangeRequest()
            delete.key = key
            operation.request = .deleteRange(delete)
        }
        var range = RangeRequest()
        range.key = key
        var otherwise = RequestOp()
        otherwise.request = .range(range)
        var request = TxnRequest()
        request.compare = [compare]
        request.success = [operation]
        request.failure = [otherwise]
        return request
    }
}
