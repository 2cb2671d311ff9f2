internal import Synchronization

/// Runs blocking lookups, each key on its own thread, so that a lookup without a response delays no other key. Callers
/// with the same key share the lookup in progress.
package final class SharedLookups<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// Receives the result on any thread; nil if there are too many lookups, or the system has no thread for another
    /// one.
    package typealias Completion = @Sendable (Value?) -> Void

    private enum Admission {
        case first, joined, rejected
    }

    private let waiters = Mutex<[Key: [Completion]]>([:])
    private let maxKeyCount: Int
    private let maxWaiterCount: Int

    /// - Parameters:
    ///   - maxKeyCount: Maximum number of lookups in progress, and thus of threads.
    ///   - maxWaiterCount: Maximum number of callers that share one lookup.
    package init(maxKeyCount: Int, maxWaiterCount: Int) {
        self.maxKeyCount = maxKeyCount
        self.maxWaiterCount = maxWaiterCount
    }

    /// Starts a lookup, unless one for the same key is in progress.
    package func run(_ key: Key, lookup: @escaping @Sendable () -> Value, completion: @escaping Completion) {
        let admission = waiters.withLock { waiters -> Admission in
            let count = waiters[key]?.count ?? 0
            guard count == 0 ? waiters.count < maxKeyCount : count < maxWaiterCount else { return .rejected }
            waiters[key, default: []].append(completion)
            return count == 0 ? .first : .joined
        }
        switch admission {
        case .first: if createThread(name: "lookup", { self.complete(key, lookup()) }) != 0 { complete(key, nil) }
        case .joined: break
        case .rejected: completion(nil)
        }
    }

    private func complete(_ key: Key, _ value: Value?) {
        for waiter in waiters.withLock({ $0.removeValue(forKey: key) }) ?? [] { waiter(value) }
    }
}
