internal import Node
internal import Replica
internal import Synchronization

/// Results for a node, which can be added on any thread.
final class JobResults: Sendable {
    private let results = Mutex<[JobResult]>([])

    func add(_ result: JobResult) { results.withLock { $0.append(result) } }

    /// Passes all results to the member. Returns false if there were none.
    func deliver(to replica: Replica) -> Bool {
        let taken = results.withLock { exchange(&$0, with: []) }
        for result in taken { replica.handle(.completed(result)) }
        return !taken.isEmpty
    }
}
