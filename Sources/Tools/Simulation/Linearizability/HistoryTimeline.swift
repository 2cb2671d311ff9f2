internal import EtcdMessages
internal import Primitives

/// The keys at every revision so far. Stores all changes, and one state that `seek` moves to a revision.
///
/// Most responses concern the latest revisions, so the distance is usually short.
struct HistoryTimeline {
    /// Invariant: The state contains exactly the changes before `position`.
    private(set) var state: HistoryState
    /// All changes, in order.
    private var changes: [HistoryState.Change] = []
    /// For each revision after the first, the number of changes up to and including it.
    private var ends: [Int] = []
    private var position = 0
    private let startRevision: Int64

    init(startRevision: Int64) {
        self.startRevision = startRevision
        state = HistoryState(revision: startRevision, records: [], isHashed: false)
    }

    /// The latest revision.
    var revision: Int64 { startRevision + Int64(ends.count) }

    /// Adds the next revision, with the new record of each changed key.
    mutating func append(_ next: [(key: Bytes, record: KeyValue?)]) {
        seek(to: revision)
        for (key, record) in next {
            changes.append(
                HistoryState.Change(revision: revision + 1, key: key, before: state.record(key), after: record))
            state.set(key, record)
        }
        ends.append(changes.count)
        position = changes.count
        state.revision = revision
    }

    /// Returns the changes of a revision.
    func changes(at revision: Int64) -> ArraySlice<HistoryState.Change> {
        changes[end(of: revision - 1)..<end(of: revision)]
    }

    /// Moves the state to a revision between the first and the latest.
    mutating func seek(to revision: Int64) {
        let target = end(of: revision)
        while position < target {
            state.set(changes[position].key, changes[position].after)
            position += 1
        }
        while position > target {
            position -= 1
            state.set(changes[position].key, changes[position].before)
        }
        state.revision = revision
    }

    /// Applies an operation at the current revision, compares its response with the expected one, and undoes its
    /// changes.
    ///
    /// - Returns: The changes, in order.
    mutating func dryRun(
        _ request: HistoryOperation.Request, expecting response: HistoryOperation.Response
    ) throws(Mismatch) -> [HistoryState.Change] {
        let revision = state.revision
        defer { state.rollBack(to: 0, revision: revision) }
        _ = try state.apply(request, expecting: response)
        return state.journal
    }

    private func end(of revision: Int64) -> Int {
        revision <= startRevision ? 0 : ends[Int(revision - startRevision) - 1]
    }
}
