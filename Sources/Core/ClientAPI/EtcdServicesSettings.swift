internal import Apply
internal import EtcdMessages
internal import Primitives

/// Settings of the gRPC services.
package struct EtcdServicesSettings: Sendable {
    /// `--max-txn-ops`.
    package var maxTxnOperationCount = Limits.maxTxnOperations
    /// Quota in bytes that is in effect (`--quota-backend-bytes`), for `Status`.
    package var quotaByteCount: Int64 = 2_147_483_648
    /// Whether a client without a token is the user with the common name of its certificate (`--client-cert-auth`).
    package var acceptsCommonNames = false

    /// Time in nanoseconds above which unary requests are reported.
    package var reportedRequestNanoseconds: UInt64 = 300_000_000
    /// Receives the statistics of a limited number of these requests (`RequestSampler`), on the loop's thread.
    package var reportRequest: @Sendable (RequestStats) -> Void = { _ in }
    /// Total cost in bytes of the lists in progress, above which further ones wait (`Admission`).
    package var capacityByteCount = 256 << 20
    /// Total size in bytes of a method's large requests that need no admission (`UnadmittedRequests`).
    package var maxUnadmittedByteCount = 32 << 20
    /// Time in nanoseconds after which a tick executes no further request of a queue. A cheap flood can fill a queue
    /// with expensive requests, which would otherwise delay the heartbeats.
    package var queueTurnNanoseconds: UInt64 = 4_000_000
    /// Receives the client of a request that was rejected because of overload, and the number of all such requests.
    package var reportOverload: @Sendable (String, Int) -> Void = { _, _ in }
    /// The audit log; nil for none.
    package var audit: AuditOutput?

    package init() {}
}
