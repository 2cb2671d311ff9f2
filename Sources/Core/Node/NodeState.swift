package import Apply
internal import Auth
internal import EtcdMessages
package import MVCC
package import Primitives
package import Raft
package import Store

/// The state that the components of a member share.
package final class NodeState {
    package let settings: NodeSettings
    package let memberID: MemberID
    package let clusterID: ClusterID
    /// The etcd version that the member presents to clients and peers. All version-dependent behavior uses it.
    package private(set) var etcdVersion: EtcdVersion
    private let initialEtcdVersion: EtcdVersion

    package internal(set) var raft: Raft
    /// Entries and state that are being written to the log.
    let log: LogPipeline
    /// The store and its in-memory state. A snapshot from the leader replaces them (`SnapshotInstaller`).
    package internal(set) var applier: Applier
    package let measurements = NodeMeasurements()
    private(set) lazy var responses = ResponseBudget(self)
    /// See `Node.nameClients`.
    var clientName: (RequestToken) -> String = { _ in "" }
    /// See `Node.nameConnections`.
    var connectionName: (RequestToken) -> String = { _ in "" }
    var requestIDs: RequestIDGenerator
    /// Time of the last `Node.tick`, in nanoseconds of the monotonic clock. Never decreases.
    package internal(set) var now: UInt64
    /// Whether this member is a learner, which has no vote.
    package internal(set) var isLearner: Bool
    /// Whether the member has stopped. It then processes no events and sends no responses.
    package private(set) var isStopped = false
    private(set) var effects: [NodeEffect] = []
    /// Length in bytes of the responses to the lock manager among `effects`. `ResponseBudget` does not count them.
    private(set) var lockResponseByteCount = 0
    /// Unix time at which `now` was 0, in nanoseconds.
    private var unixNanosecondsAtZero: Int64

    init(
        settings: NodeSettings, memberID: MemberID, clusterID: ClusterID, etcdVersion: EtcdVersion, raft: Raft,
        applier: Applier, requestIDs: RequestIDGenerator, now: UInt64, unixNanoseconds: Int64
    ) {
        self.settings = settings
        self.memberID = memberID
        self.clusterID = clusterID
        self.etcdVersion = etcdVersion
        initialEtcdVersion = etcdVersion
        self.raft = raft
        self.applier = applier
        self.requestIDs = requestIDs
        self.now = now
        log = LogPipeline(hardState: raft.savedHardState)
        isLearner = applier.cluster.member(memberID)?.isLearner ?? false
        unixNanosecondsAtZero = unixNanoseconds &- Int64(truncatingIfNeeded: now)
        updateEtcdVersion()
    }

    /// Adapts the presented version, unless it is configured, to an upgrade that the member did not know at its start.
    /// Also passes its behavior to the current store.
    func updateEtcdVersion() {
        etcdVersion = settings.etcdVersion ?? max(initialEtcdVersion, .presented(beside: applier.cluster.version))
        mvcc.settings.keysOnlyIncludesLease = etcdVersion < .etcd37
        mvcc.settings.checksLeaseBeforeKey = etcdVersion >= .etcd37
    }

    package var store: Store { applier.store }
    package var mvcc: MVCCStore { applier.mvcc }
    package var hasLeader: Bool { raft.leader != .none }
    var isLeader: Bool { if case .leader = raft.role { true } else { false } }

    /// Whether this member has applied an entry of the current term. A leader then knows all committed entries.
    var hasAppliedEntryOfTerm: Bool { raft.log.term(at: raft.log.appliedIndex) == raft.term }

    func isLeader(in term: Term) -> Bool { isLeader && raft.term == term }

    /// Unix time, computed from the time since the last `setUnixTime`.
    var unixNanoseconds: Int64 { unixNanosecondsAtZero &+ Int64(truncatingIfNeeded: now) }
    var unixSeconds: Int64 { unixNanoseconds / 1_000_000_000 }

    func setUnixTime(nanoseconds: Int64) {
        unixNanosecondsAtZero = nanoseconds &- Int64(truncatingIfNeeded: now)
    }

    /// Deadline of a request that arrives now, in nanoseconds of the monotonic clock.
    var requestDeadline: UInt64 { now + settings.requestTimeoutNanoseconds }

    /// Checks that the sender of a request has all permissions that the request needs. Always succeeds while
    /// authentication is disabled.
    func check(
        _ request: @autoclosure () -> AuthorizedRequest, at checkpoint: AuthCheckpoint = .execution, _ sender: Sender
    ) throws(EtcdError) {
        let auth = applier.auth
        guard auth.isEnabled else { return }
        try auth.check(request(), at: checkpoint, try auth.credentials(of: sender), leases: applier.leases)
    }

    // MARK: Effects

    /// Adds an effect for the shell. Does nothing once the member has stopped.
    func emit(_ effect: NodeEffect) {
        if !isStopped { effects.append(effect) }
    }

    func respond(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>, isWrite: Bool = false) {
        if case .success(let response) = result {
            if responses.isLarge(byteCount: response.body.count, token) {
                return responses.respond(token, response, isWrite: isWrite)
            }
            if token.requester == .lock { lockResponseByteCount += response.body.count }
        }
        emit(.respond(token, result))
    }

    /// Responds with a message and the current revision.
    func respond(_ token: RequestToken, _ message: some EtcdMessage) {
        respond(token, .success(EncodedResponse(revision: mvcc.currentRevision, body: message.encoded())))
    }

    func reject(_ token: RequestToken, _ error: EtcdError) {
        emit(.respond(token, .failure(error)))
    }

    /// Stops the member. Pending effects are dropped, because their responses may not be true.
    func stop(_ error: NodeError) {
        guard !isStopped else { return }
        isStopped = true
        effects = [.stop(error)]
    }

    /// Removes and returns all effects, in the order in which they must be executed.
    func takeEffects() -> [NodeEffect] {
        if effects.isEmpty { return [] }
        lockResponseByteCount = 0
        // The returned array keeps the buffer. `removeAll(keepingCapacity:)` would allocate another one, mostly for
        // nothing.
        defer { effects = [] }
        return effects
    }
}

/// An activity of a member, such as leases or compactions. It owns its state, and shares `NodeState` with the others.
///
/// `Node.init` lists all components. In each round, `Node` first calls `tick` if a deadline has passed, and then
/// `step`. A component never waits: it starts a job or sends a message, and continues when the result arrives.
protocol Component: AnyObject {
    /// Time at which `tick` or `step` has work again if no event arrives before, in nanoseconds of the monotonic clock.
    /// Any time in the past means at once, `.max` never. A missing deadline delays the work until the next event.
    var nextDeadline: UInt64 { get }

    /// Handles the passage of time, such as timeouts. Called after a wait once any component's deadline has passed.
    func tick()

    /// Does the work that events, the passage of time or earlier components have made possible.
    func step()

    /// Drops a request that has ended, without a response. Ignores an unknown token.
    func cancel(_ token: RequestToken)

    /// Handles a new leader, or a new term of the same leader. Called before `step`.
    func leaderChanged()

    /// Handles the replacement of the store by a snapshot from the leader.
    func storeReplaced()
}

extension Component {
    var nextDeadline: UInt64 { .max }
    func tick() {}
    func step() {}
    func cancel(_ token: RequestToken) {}
    func leaderChanged() {}
    func storeReplaced() {}
}
