internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft

/// Checks that the full log of one process does not grow:
///
/// 1. A leader appends no request once the data that it has not applied or synced reaches twice the limit.
/// 2. A follower accepts no entry while it applies none because of its store, and this data reaches the limit.
struct LogSizeChecker {
    /// The log at the previous check.
    private var last = (index: LogIndex.zero, term: Term.zero)
    /// The last applied entry at the previous check, if applying was paused or a snapshot was being installed.
    private var pausedIndex: LogIndex?

    mutating func check(_ node: Node) throws(SimulationFailure) {
        let (previous, previousPause) = (last, pausedIndex)
        last = (node.state.raft.log.lastIndex, node.state.raft.log.lastTerm)
        pausedIndex =
            node.state.raft.log.isApplyPaused || node.state.raft.log.isInstalling
            ? node.state.raft.log.appliedIndex : nil
        guard last.index > previous.index else { return }
        let log = node.state.raft.log
        let done = max(log.compactedIndex, min(log.appliedIndex, log.syncedIndex))
        guard previous.index > done, log.term(at: previous.index) == previous.term else { return }
        let byteCount = log.entries(after: done, through: previous.index).reduce(0) {
            $0 + ($1.data?.count ?? 0)
        }
        let limit = node.settings.maxPendingLogByteCount
        let isViolated =
            if node.state.raft.role == .leader {
                byteCount / 2 >= limit
                    && log.entries(after: previous.index, through: last.index).contains {
                        $0.term == node.term.rawValue && $0.request != nil
                    }
            } else {
                byteCount >= limit && pausedIndex != nil && pausedIndex == previousPause
            }
        guard !isViolated else {
            throw SimulationFailure("\(node.memberID) extends a log with \(byteCount) pending bytes")
        }
    }
}
