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
    /// `--quota-compaction-retention`: number of revisions that a compaction near the quota keeps; 0 for no such
    /// compactions.
    package var retainedRevisionCount: Int64 = 0
    /// `--auto-defrag-free-percent`: the free part of the file that starts a defragmentation; 0 for none.
    package var defragmentationPercent = 0
    /// `--auto-disarm-nospace`.
    package var disarmsAlarm = false

    package init() {}
}

/// Warns before the database reaches its quota, and optionally performs an operator's steps: compact, defragment,
/// disarm.
///
/// Each member decides for its own file. Compactions and changes of alarms go through the log like those of a client.
final class SpaceManager: Component {
    /// Free space that a defragmentation could not remove. It does not count until the next attempt is due.
    private struct Residue {
        /// The least free space since that defragmentation began.
        var byteCount: Int
        /// In nanoseconds of the monotonic clock.
        let startTime: UInt64
    }

    private static let checkIntervalNanoseconds: UInt64 = 1_000_000_000
    private static let warningIntervalNanoseconds: UInt64 = 60_000_000_000
    /// Pause after a compaction, each of which reads all records.
    private static let compactionPauseNanoseconds: UInt64 = 5_000_000_000
    private static let defragmentationRetryNanoseconds: UInt64 = 60_000_000_000
    /// The same while writes are rejected. The free pages may only have been held for a reader.
    private static let urgentRetryNanoseconds: UInt64 = 2_000_000_000

    // Percentages of the quota without its reserve.
    /// From this size on, space is low.
    private static let lowPercent = 80
    /// Below this size, an alarm is cleared.
    private static let disarmPercent = 90
    /// A file with less space in use does not grow, and a compaction would not make it smaller.
    private static let minCompactedPercent = 50
    /// Free space that is worth a defragmentation: this percentage, or this number of bytes if it is less.
    private static let minFreePercent = 5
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
    private var residue: Residue?
    /// The event that reports the success of the proposal in flight; nil if there is none.
    private var proposed: NodeEvent?

    init(_ state: NodeState, proposals: Proposals, defragmentation: Defragmentation) {
        self.state = state
        self.proposals = proposals
        self.defragmentation = defragmentation
        settings = state.settings.space
        assertAlways((0..<100).contains(settings.reservePercent), "the reserve is a part of the quota")
        limit = Int(state.applier.settings.quota.limitByteCount ?? .max) / 100 * (100 - settings.reservePercent)
    }

    /// Warnings alone need no deadline, because the database grows only in rounds of the loop.
    var nextDeadline: UInt64 { settings == SpaceSettings() ? .max : nextCheck }

    func step() {
        guard state.now >= nextCheck else { return }
        nextCheck = state.now + Self.checkIntervalNanoseconds
        let usedByteCount = state.applier.settings.quota.byteCount(of: state.store)
        if usedByteCount >= byteCount(percent: Self.lowPercent) {
            warn()
            compact()
        }
        defragment()
        if usedByteCount < byteCount(percent: Self.disarmPercent) { disarm() }
    }

    private func byteCount(percent: Int) -> Int { limit / 100 * percent }

    // MARK: Remedies

    private func warn() {
        guard state.now >= nextWarning else { return }
        nextWarning = state.now + Self.warningIntervalNanoseconds
        state.emit(.event(.spaceIsLow))
    }

    private func compact() {
        guard settings.retainedRevisionCount > 0, !Canary.spaceNeverCompacted.isChosen else { return }
        if state.mvcc.hasPendingCompaction { nextCompaction = state.now + Self.compactionPauseNanoseconds }
        var request = CompactionRequest()
        request.revision = state.mvcc.currentRevision - settings.retainedRevisionCount
        guard state.now >= nextCompaction, request.revision > max(0, state.mvcc.compactedRevision),
            state.store.sizeInUseByteCount >= byteCount(percent: Self.minCompactedPercent)
        else { return }
        reached(.spaceCompacted)
        propose(Proposal(.compaction, request), reporting: .compactedForSpace(revision: request.revision))
    }

    private func defragment() {
        guard settings.defragmentationPercent > 0, !defragmentation.isRunning, !state.mvcc.hasPendingCompaction else {
            return
        }
        let freeByteCount = state.store.sizeByteCount - state.store.sizeInUseByteCount
        if let old = residue {
            residue?.byteCount = min(old.byteCount, freeByteCount)
            let pause = hasAlarm ? Self.urgentRetryNanoseconds : Self.defragmentationRetryNanoseconds
            if state.now >= old.startTime + pause { residue = nil }
        }
        let worthwhileByteCount = min(Self.minFreeByteCount, byteCount(percent: Self.minFreePercent))
        guard freeByteCount >= state.store.sizeByteCount / 100 * settings.defragmentationPercent,
            freeByteCount - (residue?.byteCount ?? 0) > worthwhileByteCount
        else { return }
        reached(.spaceDefragmented)
        residue = Residue(byteCount: freeByteCount, startTime: state.now)
        defragmentation.begin()
    }

    private var hasAlarm: Bool {
        state.applier.alarms.alarms(of: .noSpace).contains { $0.memberID == state.memberID.rawValue }
    }

    private func disarm() {
        guard settings.disarmsAlarm, hasAlarm, !Canary.spaceNeverDisarmed.isChosen else { return }
        reached(.spaceDisarmed)
        var request = AlarmRequest()
        request.action = .deactivate
        request.memberID = state.memberID.rawValue
        request.alarm = .noSpace
        propose(Proposal(.alarm, request), reporting: .disarmedNoSpace)
    }

    /// Proposes a remedy unless another one is in flight. A later check repeats a remedy that is still necessary.
    private func propose(_ proposal: Proposal, reporting event: NodeEvent) {
        guard proposed == nil else { return }
        proposed = event
        proposals.propose(proposal) { [unowned self] result in
            guard let event = proposed.take() else { unreachable("a proposal is completed once") }
            if case .success = result { state.emit(.event(event)) }
        }
    }
}
