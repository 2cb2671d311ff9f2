internal import Synchronization

/// Number of completed calls. The load threads update it, and the progress bar reads it.
package final class LoadProgress: Sendable {
    private let done = Atomic<Int>(0)

    package init() {}

    func add(_ count: Int = 1) { done.add(count, ordering: .relaxed) }

    package var count: Int { done.load(ordering: .relaxed) }
}
