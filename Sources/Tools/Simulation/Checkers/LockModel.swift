internal import EtcdMessages
internal import Primitives

/// The owners of locks and elections according to the committed log.
///
/// Each client that wants a lock creates a key with the name of the lock as its prefix. The client with the oldest key
/// owns the lock.
struct LockModel {
    private struct Ownership {
        var createRevision: Int64
        /// The last revision at which the key was the oldest; `.max` if it still is.
        var lastRevision = Int64.max
        /// True if there was an older key when this one was created.
        var hasWaited: Bool
    }

    /// The common prefix of all names of locks and elections.
    static let namePrefix = Bytes(text: "lock-")

    /// The keys of each lock or election, from the oldest to the newest.
    private var queues: [Bytes: [(key: Bytes, createRevision: Int64)]] = [:]
    /// The latest ownership of each key.
    private var owners: [Bytes: Ownership] = [:]

    /// Records the changes of a revision.
    mutating func changed(_ changes: [(key: Bytes, record: KeyValue?)], at revision: Int64) {
        for (key, record) in changes where key.starts(with: Self.namePrefix) {
            let name = Bytes(key.prefix { $0 != UInt8(ascii: "/") })
            let previous = queues[name]?.first?.key
            if record?.createRevision != revision, record != nil { continue }
            queues[name, default: []].removeAll { $0.key == key }
            if record != nil { queues[name, default: []].append((key, revision)) }
            let owner = queues[name]?.first
            if previous == owner?.key, previous != key { continue }
            if let previous { owners[previous]?.lastRevision = revision - 1 }
            guard let owner else { continue }
            owners[owner.key] = Ownership(
                createRevision: owner.createRevision, hasWaited: owner.createRevision < revision)
        }
    }

    /// Returns whether the client with this key owned its lock at this revision or later.
    func wasOwner(_ key: Bytes, since revision: Int64) -> Bool {
        owners[key].map { $0.lastRevision >= revision } ?? false
    }

    /// Returns the create revision of an existing key that has always been the oldest; nil for other keys.
    func createRevision(ofUncontended key: Bytes) -> Int64? {
        guard let owner = owners[key], owner.lastRevision == .max, !owner.hasWaited else { return nil }
        return owner.createRevision
    }
}
