internal import Apply
internal import EtcdMessages
internal import MVCC
internal import Primitives
internal import Store

/// Settings of the automatic space management (docs/space.md). The defaults match etcd.
package struct SpaceSettings: Equatable, Sendable {
    /// `--quota-counts-used-space`.
    package var countsUsedSpace = false
    /// `--quota-reserve-percent`: the part of the quota that only small writes may use.
    package var reservePercent = 0
    /// `--quota-compaction-retention`: number of revisions that a compaction near the quota keeps; 0 for no such compactions.
    package var retainedRevisionCount: Int64 = 0
    /// `--auto-defrag-free-percent`: the free part of the file that starts a defragmentation; 0 for none.
    package var defragmentationPercent = 0
    /// `--auto-disarm-nospace`.
    package var disarmsAlarm = false

    package init() {}
}

/// Warns before the database reaches its quota, and optionally performs an operator's steps: compact, defragment, disarm.
///
/// Each member decides for its own file. Compactions and changes of alarms go through the log like those of a client.
final class SpaceManager: Component {
    private static let second: UInt64 = 1_000_000_000
    /// Percentages of the quota without its reserve: from the first on space is low, and below the second an alarm is cleared.
    private static let lowPercent = 80
    private static let disarmPercent = 90
    /// Free space in bytes that is worth a defragmentation, unless the quota is small.
    private static let minFreeByteCount = 64 << 20

    private let state: NodeState
    private let proposals: Proposals
    private let defragmentation: Defragmentation
    private let settings: SpaceSettings
    /// The quota without its reserve, in bytes.
    private let limit: Int
    /// Earliest times of the next actions, in nanoseconds of the monotonic clock.
    private var nextCheck: UInt64 = 0
    private var nextWarning: UInt64 = 0
    private var nextCompaction: UInt64 = 0
    /// The least free space in bytes since the last defragmentation, which could not remove it, and the time of another attempt.
    private var residue: (byteCount: Int, retryTime: UInt64) = (0, 0)
    private var isProposing = false

    init(_ state: NodeState, proposals: Proposals, defragmentation: Defragmentation) {
        self.state = state
        self.proposals = proposals
        self.defragmentation = defragmentation
        settings = state.settings.space
        limit = Int(state.applier.settings.quota.limitByteCount ?? .max) / 100 * (100 - settings.reservePercent)
    }

    /// Warnings alone need no deadline, because the database grows only in rounds of the loop.
    var nextDeadline: UInt64 { settings == SpaceSettings() ? .max : nextCheck }

    func step() {
        guard state.now >= nextCheck else { return }
        nextCheck = state.now + Self.second
        let byteCount = state.applier.settings.quota.byteCount(of: state.store)
        if byteCount >= limit / 100 * Self.lowPercent {
            warn()
            compact()
        }
        defragment()
        if settings.disarmsAlarm, byteCount < limit / 100 * Self.disarmPercent { disarm() }
    }

    private func warn() {
        guard state.now >= nextWarning else { return }
        nextWarning = state.now + 60 * Self.second
        state.emit(.event(.spaceIsLow))
    }

    private func compact() {
        // Each compaction reads all records.
        if state.mvcc.hasPendingCompaction { nextCompaction = state.now + 5 * Self.second }
        var request = CompactionRequest()
        request.revision = state.mvcc.currentRevision - settings.retainedRevisionCount
        // A large file with much free space does not grow, and a compaction would not make it smaller.
        guard settings.retainedRevisionCount > 0, state.now >= nextCompaction,
            request.revision > max(0, state.mvcc.compactedRevision),
            state.store.sizeInUseByteCount >= limit / 2
        else { return }
        propose(Proposal(.compaction, request), reporting: .compactedForSpace(revision: request.revision))
    }

    private func defragment() {
        guard settings.defragmentationPercent > 0, !defragmentation.isRunning, !state.mvcc.hasPendingCompaction else {
            return
        }
        let free = state.store.sizeByteCount - state.store.sizeInUseByteCount
        residue.byteCount = state.now < residue.retryTime ? min(residue.byteCount, free) : 0
        guard free >= state.store.sizeByteCount / 100 * settings.defragmentationPercent,
            free - residue.byteCount > min(Self.minFreeByteCount, limit / 20)
        else { return }
        residue = (free, state.now + 60 * Self.second)
        defragmentation.begin()
    }

    private func disarm() {
        guard state.applier.alarms.alarms(of: .noSpace).contains(where: { $0.memberID == state.memberID.rawValue })
        else { return }
        var request = AlarmRequest()
        (request.action, request.memberID, request.alarm) = (.deactivate, state.memberID.rawValue, .noSpace)
        propose(Proposal(.alarm, request), reporting: .disarmedNoSpace)
    }

    private func propose(_ proposal: Proposal, reporting event: NodeEvent) {
        guard !isProposing else { return }
        isProposing = true
        proposals.propose(proposal) { [unowned self] result in
            isProposing = false
            if case .success = result { state.emit(.event(event)) }
        }
    }
}
