internal import Apply
internal import EtcdMessages
internal import Primitives
internal import Raft
internal import Store

/// Removes free pages from the backend file in slices, one with each commit. Requests continue meanwhile.
package final class Defragmentation: Component {
    private let state: NodeState
    private let backend: Backend
    /// Clients that wait for the end.
    private var waiters: [RequestToken] = []
    /// Times of the start and of the last report, in nanoseconds of the monotonic clock.
    private var start: UInt64 = 0
    private var lastReport: UInt64 = 0
    /// Number of bytes moved so far.
    private var byteCount = 0

    /// Time between two slices if there is nothing else to commit, in nanoseconds. The log uses the same disk.
    private static let sliceInterval: UInt64 = 5_000_000
    private static let reportInterval: UInt64 = 1_000_000_000

    init(_ state: NodeState, backend: Backend) {
        self.state = state
        self.backend = backend
    }

    package var isRunning: Bool { backend.nextDefragmentationSlice != nil }

    /// Defragments the file. The client receives a response at the end. Requests that arrive meanwhile share the same
    /// run.
    ///
    /// Pages pinned by readers of older states cannot be moved, and limit how far the file can shrink.
    package func run(_ token: RequestToken) {
        waiters.append(token)
        begin()
    }

    /// Starts a defragmentation at the start of the process if the file has enough free space (etcd v3.6
    /// `server/storage/backend.go`, `maybeDefragBackend`). Unlike in etcd, clients do not have to wait for its end.
    func beginIfWorthwhile() {
        let threshold = state.settings.bootstrapDefragmentationByteCount
        guard threshold > 0 else { return }
        if state.store.sizeByteCount - state.store.sizeInUseByteCount >= threshold {
            begin()
        } else {
            state.emit(.event(.skippedDefragmentation))
        }
    }

    func begin() {
        guard !isRunning else { return }
        // Commit pending deletions too, so that their pages become free.
        backend.freeze()
        state.store.beginDefragmentation()
        backend.nextDefragmentationSlice = state.now
        start = state.now
        byteCount = 0
        state.measurements.defragmentationBegan()
        report(percent: 0)
    }

    /// Updates the progress after a commit, which may have included a slice, or the last one.
    func committed() {
        guard isRunning else { return }
        if let progress = state.store.defragmentationProgress {
            byteCount = progress.movedByteCount
            backend.nextDefragmentationSlice = state.now + Self.sliceInterval
            if state.now - lastReport >= Self.reportInterval { report(percent: progress.percent) }
            return
        }
        backend.nextDefragmentationSlice = nil
        state.measurements.defragmentationEnded()
        report(percent: 100)
        let tokens = waiters
        waiters = []
        for token in tokens { state.respond(token, .success(.withoutHeader)) }
    }

    private func report(percent: Int) {
        lastReport = state.now
        let progress = DefragmentationReport(
            percent: percent, byteCount: byteCount, nanoseconds: state.now - start)
        state.emit(.event(.defragmentation(progress)))
    }

    /// Continues with the new file.
    func storeReplaced() {
        guard isRunning else { return }
        reached(.nodeInstalledDuringDefragmentation)
        state.store.beginDefragmentation()
    }
}
