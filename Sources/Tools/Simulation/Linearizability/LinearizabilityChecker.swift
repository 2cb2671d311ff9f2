package import EtcdMessages
package import Primitives

/// The result of `LinearizabilityChecker`.
package enum LinearizabilityResult: Equatable, Sendable {
    /// A correct etcd can have sent these responses. The value is one possible explanation.
    case linearizable(Linearization)
    /// No order of the operations explains the responses. The text contains the highest revision that can be explained,
    /// and the contradiction found there.
    case violated(String)
    /// A limit was reached before the result was known.
    case undecided(String)
}

/// An order of the operations that explains a history, as the changes of each revision.
package struct Linearization: Equatable, Sendable {
    /// A change of one key.
    package struct Change: Equatable, Sendable {
        package var revision: Int64
        package var key: Bytes
        /// The new record; nil if the key was deleted.
        package var record: KeyValue?
    }

    /// The highest revision that a client saw.
    package var revision: Int64
    /// The changes, ordered by revision, then by operation.
    package var changes: [Change]
    /// The operations with an unknown outcome that were executed, as indices in the history, in the order of execution.
    package var executedUnknown: [Int]
    /// Number of operations that the search tried.
    package var stepCount: Int
}

/// Checks whether a history is linearizable: whether there is one order of all operations that respects their times and
/// in which etcd sends exactly the recorded responses (Herlihy and Wing 1990).
///
/// The usual algorithm searches for this order (Wing and Gong 1993, with Lowe's cache of states, 2017). Here every
/// response contains the revision that it read or created. The order of all operations with a response is therefore
/// known, and one pass verifies that it respects their times (`RevisionFloors`). Some revisions were created by writes
/// with an unknown outcome. The search assigns such a write to each of these revisions, in their order, and remembers
/// the states from which it cannot continue.
///
/// The history is not partitioned by key, because all keys share the revision. The result is exact unless a limit
/// is reached.
package struct LinearizabilityChecker {
    /// Maximum number of operations to try.
    package var maxStepCount = 20_000_000
    /// Maximum number of remembered states; each takes 24 bytes.
    package var maxRememberedCount = 2_000_000

    package init() {}

    /// Checks the operations of a history. The responses to watches are used as evidence of changes.
    package func check(_ history: History) -> LinearizabilityResult {
        do throws(Mismatch) {
            let index = try HistoryIndex(history)
            var search = LinearizationSearch(history, index, self)
            return search.run()
        } catch {
            return .violated(error.text)
        }
    }
}
