internal import Node
internal import Primitives
internal import Raft
internal import Store

/// Checks the requested shutdown of one process:
///
/// 1. It ends within two request timeouts and five seconds, whatever peers, clients and jobs do.
/// 2. A leader that is connected to another voter serves its clients until it has lost the leadership, or for the
///    request timeout.
/// 3. No stream stays open once new calls are rejected, and no call once the node has stopped. Only renewals continue
///    while other calls are open.
/// 4. Unless the last commit times out, the backend contains all entries that were applied when the last call ended.
struct ShutdownChecker {
    private static let periodNanoseconds: UInt64 = 5_000_000_000
    /// Upper bound of the time between two checks of a member that is not paused.
    private static let maxGapNanoseconds: UInt64 = 1_100_000_000

    /// True if the member was connected to another voter at the request.
    var hasSuccessor = false
    /// Times of the member's clock, in nanoseconds.
    private var request: (time: UInt64, leaderTerm: Term?)?
    private var drain: (time: UInt64, appliedIndex: LogIndex)?
    private var hasOnlyRenewals = false
    private var drainStart: UInt64 = 0
    private var lastCheck: UInt64 = 0
    /// Time since the request, without pauses of the process.
    private var runningNanoseconds: UInt64 = 0
    private var violation: String?

    var isRequested: Bool { request != nil }

    mutating func requested(_ node: Node) {
        guard request == nil else { return }
        request = (node.now, node.state.raft.role == .leader ? node.term : nil)
        lastCheck = node.now
    }

    mutating func drainBegan(_ node: Node) {
        drainStart = node.now
        guard let request, hasSuccessor, !node.isStopped, node.state.raft.role == .leader,
            node.term == request.leaderTerm,
            node.now - request.time < node.settings.requestTimeoutNanoseconds
        else { return }
        violation = "rejects its clients before it has transferred the leadership"
    }

    mutating func stepped(_ node: Node, _ transport: SimulatedTransport) {
        if transport.hasEndlessStreams(exceptRenewals: !hasOnlyRenewals) { violation = "keeps a stream open" }
        if node.isStopped, !transport.openCalls.isEmpty { violation = "keeps a call open after its removal" }
    }

    /// Records that only renewals are left. Returns false if this was already known.
    mutating func onlyRenewalsLeft() -> Bool { !exchange(&hasOnlyRenewals, with: true) }

    /// Records that no call is left. Returns false if this was already known.
    mutating func drained(_ node: Node) -> Bool {
        guard drain == nil else { return false }
        drain = (node.now, node.store.appliedIndex)
        return true
    }

    mutating func ended(_ node: Node) {
        // If the calls ended late, the last commit had already begun.
        guard let drain, drain.time - drainStart < node.settings.requestTimeoutNanoseconds,
            node.now - drain.time < Self.periodNanoseconds, node.store.committedIndex < drain.appliedIndex
        else { return }
        violation = "ends with entry \(node.store.committedIndex) in the backend, but had applied \(drain.appliedIndex)"
    }

    /// Throws if a rule was violated since the last call.
    mutating func check(_ node: Node, name: String) throws(SimulationFailure) {
        if let violation { throw SimulationFailure("shutdown: \(name) \(violation)") }
        guard request != nil else { return }
        runningNanoseconds += min(node.now - lastCheck, Self.maxGapNanoseconds)
        lastCheck = node.now
        // Each of the three phases can end with a late check.
        let limit = 2 * node.settings.requestTimeoutNanoseconds + Self.periodNanoseconds + 3 * Self.maxGapNanoseconds
        guard runningNanoseconds <= limit else { throw SimulationFailure("shutdown: \(name) does not end") }
    }
}
