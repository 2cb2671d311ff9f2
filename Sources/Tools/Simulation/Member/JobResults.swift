internal import Node
internal import Synchronization

/// Results for a node, which can be added on any thread.
final class JobResults: Sendable {
    private let results = Mutex<[JobResult]>([])

    func add(_ result: JobResult) { results.withLock { $0.append(result) } }

    /// Passes all results to the node. Returns false if there were none.
    func deliver(to node: Node) -> Bool {
        let taken = results.withLock { exchange(&$0, with: []) }
        for result in taken { node.complete(result) }
        return !taken.isEmpty
    }
}
