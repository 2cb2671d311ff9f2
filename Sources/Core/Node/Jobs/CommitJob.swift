internal import Primitives
internal import Store

/// A commit to the backend, for the store thread.
package struct CommitJob: Sendable {
    private var committer: BoltCommitter

    init(_ committer: BoltCommitter) {
        self.committer = committer
    }

    /// Runs the whole commit.
    ///
    /// - Parameter stopwatch: Returns nanoseconds since an arbitrary start.
    package mutating func run(stopwatch: () -> UInt64 = { 0 }) -> JobResult {
        do throws(BoltError) {
            let start = stopwatch()
            // The first step builds the pages, the others write them.
            if let outcome = try committer.step() { return .committed(outcome, CommitTiming()) }
            let planned = stopwatch()
            let outcome = try committer.run()
            let timing = CommitTiming(planNanoseconds: planned &- start, writeNanoseconds: stopwatch() &- planned)
            return .committed(outcome, timing)
        } catch {
            return .failed(NodeError(error))
        }
    }

    /// Runs the commit up to its next disk operation, so that a simulation can interrupt it there. Returns nil if the
    /// commit is not complete.
    package mutating func step() -> JobResult? {
        do throws(BoltError) {
            return try committer.step().map { .committed($0, CommitTiming()) }
        } catch {
            return .failed(NodeError(error))
        }
    }
}
