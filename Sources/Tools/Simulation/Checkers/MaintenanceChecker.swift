internal import EtcdMessages
internal import Node
internal import Primitives
internal import SimulatedPlatform

/// Checks requested defragmentations and snapshots. A defragmentation must complete. A snapshot must be a complete
/// file, contain everything that was applied before the request, and match a state that existed.
struct MaintenanceChecker {
    private struct Snapshot {
        /// The revision known to be applied when the snapshot was requested.
        var leastRevision: Int64
        /// The history when the snapshot was opened; nil before that.
        var history: ClientHistory?
    }

    private var defragmentations: [CallNumber] = []
    private var snapshots: [CallNumber: Snapshot] = [:]
    private(set) var defragmentationCount = 0
    private(set) var snapshotCount = 0

    var awaitedCount: Int { defragmentations.count + snapshots.count }

    mutating func defragmentationStarted(_ token: CallNumber) {
        defragmentations.append(token)
    }

    mutating func snapshotStarted(_ token: CallNumber, _ history: ClientHistory) {
        snapshots[token] = Snapshot(leastRevision: history.model.revision)
    }

    /// Checks a response if it belongs to a defragmentation or ends a snapshot early; otherwise returns false.
    mutating func completed(_ token: CallNumber, _ result: Result<EncodedResponse, EtcdError>, disk: SimulatedDisk)
        throws(SimulationFailure) -> Bool
    {
        if snapshots.removeValue(forKey: token) != nil {
            guard case .failure = result, !disk.takeTriggeredFaults().isEmpty else {
                throw SimulationFailure("a snapshot ends without a fault of the disk: \(result)")
            }
            return true
        }
        guard let position = defragmentations.firstIndex(of: token) else { return false }
        defragmentations.remove(at: position)
        defragmentationCount += 1
        guard case .success(.withoutHeader) = result else {
            throw SimulationFailure("unexpected result of a defragmentation: \(result)")
        }
        return true
    }

    /// Records that a snapshot was opened. This saves the current history, because past states are discarded while the
    /// snapshot is read.
    mutating func opened(_ token: CallNumber, _ history: ClientHistory) {
        snapshots[token]?.history = history
    }

    /// Checks a snapshot that was read completely.
    mutating func read(_ token: CallNumber, _ bytes: Bytes) throws(SimulationFailure) {
        guard let snapshot = snapshots.removeValue(forKey: token), var history = snapshot.history else {
            throw SimulationFailure("a snapshot without a request")
        }
        snapshotCount += 1
        let state = try RecoveredState(snapshot: bytes)
        try history.check(state, leastRevision: snapshot.leastRevision)
    }

    mutating func crashed() {
        defragmentations = []
        snapshots = [:]
    }
}
