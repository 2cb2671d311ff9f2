internal import Node
internal import Primitives

/// Ends a member in order: after a shutdown request, its removal from the cluster, or a failure.
///
/// ```
///  notBegun ──request──> transferring ──> draining ──> endingRenewals ──> committing ──> finished
///      └─────────────removal─────────────────^               └──────removal or failure──────^
/// ```
/// Each phase has a deadline, so that no peer, client or job can delay the end for long. A phase that times out loses
/// no acknowledged write: changes that the backend lacks are in the log.
final class Shutdown {
    /// Deadlines are in nanoseconds of the monotonic clock.
    private enum Phase {
        case notBegun
        /// A leader hands over to another voter, so that the cluster needs no election. Clients are still served.
        case transferring(deadline: UInt64)
        /// New calls are rejected, and endless streams are ended. Other calls in progress may finish. Meanwhile, the
        /// streams that renew leases continue, because their clients may know no other member.
        case draining(deadline: UInt64)
        /// These streams are ended, too.
        case endingRenewals(deadline: UInt64)
        /// This number of freezes, the commit index, the key index and the backups are written.
        case committing(freezeCount: Int, deadline: UInt64)
        case finished
    }

    /// Time in nanoseconds for the last writes, and for the last responses of a removed member.
    private static let timeoutNanoseconds: UInt64 = 5_000_000_000
    /// Time in nanoseconds for closing the connections of renewals. It is much shorter than any lease.
    private static let closingNanoseconds: UInt64 = 250_000_000

    private let node: Node
    private var phase = Phase.notBegun
    /// The reason why the node has stopped; nil while it runs.
    private(set) var error: NodeError?

    init(node: Node) {
        self.node = node
    }

    var hasBegun: Bool { if case .notBegun = phase { false } else { true } }

    /// True if streams must end. Streams that were in flight when the draining began can arrive in any later round.
    var endsStreams: Bool {
        switch phase {
        case .notBegun, .transferring: false
        case .draining, .endingRenewals, .committing, .finished: !Canary.shutdownKeepsStreams.isChosen
        }
    }

    /// True if the streams that renew leases are exempt from `endsStreams`.
    var keepsRenewals: Bool { if case .draining = phase { error == nil } else { false } }

    /// True if all calls must end. A removed member sends only the responses that its transport already has.
    var endsCalls: Bool {
        if case .removed = error { !Canary.removalKeepsCalls.isChosen } else { false }
    }

    /// Time at which `advance` has work if no event arrives before, in nanoseconds of the monotonic clock.
    var nextDeadline: UInt64 {
        switch phase {
        case .notBegun: .max
        case .transferring(let deadline), .draining(let deadline), .endingRenewals(let deadline): deadline
        case .committing(_, let deadline): deadline
        case .finished: 0
        }
    }

    // MARK: Events

    /// Begins the shutdown. Further requests have no effect.
    func request() {
        guard !hasBegun else { return }
        if !Canary.shutdownKeepsLeadership.isChosen { node.leadership.transferBeforeShutdown() }
        phase = .transferring(deadline: node.now + node.settings.requestTimeoutNanoseconds)
    }

    /// Handles the end of the last call that does not renew leases. Does nothing after the draining has timed out.
    func onlyRenewalsLeft() {
        guard case .draining(let deadline) = phase else { return }
        phase = .endingRenewals(deadline: min(deadline, node.now + Self.closingNanoseconds))
    }

    /// Handles the end of the last call and connection of a client. Does nothing after the draining has timed out.
    func clientsDrained() {
        switch phase {
        case .draining, .endingRenewals: phase = .endingRenewals(deadline: 0)
        case .notBegun, .transferring, .committing, .finished: break
        }
    }

    func nodeStopped(_ error: NodeError) {
        assertAlways(self.error == nil, "a node stops once")
        self.error = error
    }

    // MARK: Phases

    /// Enters the next phase if the current one is complete or has timed out.
    ///
    /// - Returns: True if the phase has changed. The node can then have new work.
    func advance(in environment: any ReplicaEnvironment) -> Bool {
        switch phase {
        case .notBegun:
            guard error != nil else { return false }
            drain(in: environment)
        case .transferring(let deadline):
            guard !node.leadership.isTransferring || error != nil || node.now >= deadline else { return false }
            if node.now >= deadline { reached(.shutdownTransferTimedOut) }
            drain(in: environment)
        case .draining(let deadline), .endingRenewals(let deadline):
            guard hasFailed || node.now >= deadline else { return false }
            if !hasFailed, deadline > 0 { reached(.shutdownDrainTimedOut) }
            if error == nil { commit() } else { finish(in: environment) }
        case .committing(let freezeCount, let deadline):
            guard isWritten(freezeCount: freezeCount) || error != nil || node.now >= deadline else { return false }
            if node.now >= deadline { reached(.shutdownCommitTimedOut) }
            finish(in: environment)
        case .finished: return false
        }
        return true
    }

    /// True if the node has stopped for another reason than its removal. The process then ends without waiting for
    /// clients.
    private var hasFailed: Bool {
        switch error {
        case nil, .removed: false
        default: true
        }
    }

    private func isWritten(freezeCount: Int) -> Bool {
        if Canary.shutdownSkipsCommit.isChosen { return true }
        return node.backend.isCommitted(freezeCount: freezeCount) && !node.indexCheckpoints.isWaiting
            && node.backups?.isFinished != false && !node.isSyncingCommitIndex
    }

    private func drain(in environment: any ReplicaEnvironment) {
        // As in etcd. After five seconds, more Go clients would miss the restart between two of their dials.
        let timeout = error == nil ? node.settings.requestTimeoutNanoseconds : Self.timeoutNanoseconds
        phase = .draining(deadline: node.now + timeout)
        if !Canary.shutdownExpiresLeases.isChosen { node.leases.stopExpiry() }
        environment.drainClients()
    }

    private func commit() {
        let deadline = Canary.shutdownWaitsForDisk.isChosen ? .max : node.now + Self.timeoutNanoseconds
        phase = .committing(freezeCount: node.backend.freeze(), deadline: deadline)
        node.syncCommitIndex()
        node.indexCheckpoints.begin()
        node.backups?.finish()
    }

    private func finish(in environment: any ReplicaEnvironment) {
        phase = .finished
        environment.replicaStopped(error)
    }
}
