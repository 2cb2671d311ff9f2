/// Limits that etcd's users rely on. For limits that an operator can change, these are the defaults.
package enum Limits {
    /// Approximate memory of a queued message in bytes, in addition to its length.
    package static let messageOverheadByteCount = 48
    /// Estimated memory in bytes of a call, without its message.
    package static let callByteCount = 4096
    /// Maximum size in bytes of a small request, such as that of a lease or a lock. Limits on memory reject larger
    /// requests first.
    package static let smallRequestByteCount = 1 << 10
    /// Maximum size of a proposal in bytes (`--max-request-bytes`).
    package static let maxRequestByteCount = 1_572_864
    /// Maximum number of bytes by which a gRPC message may exceed `maxRequestByteCount` (etcd v3.6
    /// `server/etcdserver/api/v3rpc/grpc.go`).
    package static let gRPCOverheadByteCount = 512 * 1024
    /// Maximum number of compares, and of operations in one branch, of a transaction (`--max-txn-ops`).
    package static let maxTxnOperations = 128
    /// Maximum nesting depth of messages in a client's request, including the request itself. It limits the recursion
    /// of protobuf-c; etcd has no such limit.
    ///
    /// It permits every transaction that etcd accepts by default. For a nested transaction, etcd subtracts the
    /// operations of the outer one from `maxTxnOperations` (v3.6 `server/etcdserver/api/v3rpc/key.go`). The deepest
    /// request therefore consists of 128 nested transactions and an empty one, with two messages each. Log entries can
    /// be deeper (`FlatTxn`).
    package static let maxMessageDepth = 2 * maxTxnOperations + 2
    /// Maximum time to live of a lease in seconds.
    package static let maxLeaseTTLSeconds: Int64 = 9_000_000_000
    /// Maximum number of committed entries that are not applied yet. Above it, proposals are rejected.
    package static let maxApplyLag: UInt64 = 5000
    /// Maximum time in nanoseconds that a request waits for its log entry: 5 s plus two election timeouts of 1 s.
    package static let requestTimeoutNanoseconds: UInt64 = 7_000_000_000
}
