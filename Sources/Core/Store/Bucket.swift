package import Primitives

/// The ten top-level buckets of an etcd file, in the order of their names, which is also their order in the file (etcd
/// v3.6 `server/storage/schema/bucket.go`).
package enum Bucket: UInt8, CaseIterable, Sendable {
    case alarm, auth, authRoles, authUsers, cluster, key, lease, members, membersRemoved, meta

    /// The bucket's name in the file.
    package var name: Bytes { Self.names[Int(rawValue)] }

    private static let names: [Bytes] = [
        "alarm", "auth", "authRoles", "authUsers", "cluster", "key", "lease", "members", "members_removed", "meta",
    ].map { Bytes(text: $0) }
}

/// Keys of the `meta` bucket.
package enum MetaKey {
    /// Index of the last entry whose effects are in the file: 8 bytes, big-endian.
    package static let consistentIndex = Bytes(text: "consistent_index")
    /// The term of that entry: 8 bytes, big-endian (etcd 3.5 and later).
    package static let term = Bytes(text: "term")
    /// Revision of the last requested compaction: 17 bytes.
    package static let scheduledCompactRevision = Bytes(text: "scheduledCompactRev")
    /// Revision of the last completed compaction: 17 bytes.
    package static let finishedCompactRevision = Bytes(text: "finishedCompactRev")
    /// JSON of the Raft configuration at `consistentIndex` (etcd 3.5 and later).
    package static let confState = Bytes(text: "confState")
    /// The etcd version of the file's schema, such as `3.6.0` (etcd 3.6 and later).
    package static let storageVersion = Bytes(text: "storageVersion")
}
