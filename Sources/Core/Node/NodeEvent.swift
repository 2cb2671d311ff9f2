package import Apply
package import Environment
package import MVCC
package import Primitives
package import RaftStorage
package import Store

/// An event that the shell writes to the log of the process.
package enum NodeEvent: Equatable, Sendable {
    /// An entry or a range took longer than `NodeMeasurements.slowApplyNanoseconds`.
    case slowRequest(SlowRequest)
    /// An entry contains no request that this member can decode. Other members may have executed it.
    case entrySkipped(LogIndex, EtcdError)
    /// The leader starts to compare the hashes of the last compactions with those of the other members.
    case startedCompactionCheck
    /// The comparison ended after this number of compactions.
    case finishedCompactionCheck(count: Int)
    /// Less space is free than `--bootstrap-defrag-threshold-megabytes`, so the start does not defragment the store.
    case skippedDefragmentation
    case defragmentation(DefragmentationReport)
    /// A snapshot from the leader was rejected for this reason.
    case snapshotRejected(String)
    /// A snapshot from the leader was installed. Contains the index of its last entry.
    case snapshotInstalled(LogIndex)
    /// The key index could not be saved for this reason.
    case indexNotSaved(String)
    /// The database is close to its quota.
    case spaceIsLow
    case compactedForSpace(revision: Int64)
    /// This member has cleared its NOSPACE alarm.
    case disarmedNoSpace
    /// A backup has failed for this reason, and is repeated later.
    case backupFailed(String)
    /// A snapshot with this revision was added to the backups.
    case backupStarted(revision: Int64)
    /// A request about users or roles succeeded.
    case userChange(UserChange)
    /// A client sent a wrong password for this user.
    case invalidPassword(user: Bytes)
    /// Clients sent unknown or expired tokens. Contains their number since the last such event.
    case invalidTokens(count: Int)
}

/// Progress of a defragmentation.
package struct DefragmentationReport: Equatable, Sendable {
    /// 0 at the start, 100 at the end.
    package var percent: Int
    /// Number of bytes moved so far.
    package var byteCount: Int
    /// Time since the start, in nanoseconds.
    package var nanoseconds: UInt64
}

/// A request that took long to apply or, for a range, to read.
package struct SlowRequest: Equatable, Sendable {
    /// The work that was slow.
    package enum Request: Equatable, Sendable {
        /// The encoded `InternalRaftRequest` of an entry.
        case entry(Bytes)
        /// The range of a client's call.
        case range(RequestToken)
    }

    /// Figures of the response. The response itself is not held, so that sending it needs no copy.
    package struct Response: Equatable, Sendable {
        package var revision: Int64
        /// Size without the header.
        package var byteCount: Int
        /// Number of keys in the response to a range.
        package var keyCount: Int64 = 0
    }

    package var request: Request
    package var nanoseconds: UInt64
    package var response: Result<Response, EtcdError>
}

/// The reason why a member cannot start, or must stop.
package enum NodeError: Error, CustomStringConvertible {
    case disk(DiskError)
    case log(WALError)
    case store(StoreError)
    case mvcc(MVCCError)
    case apply(ApplyError)
    case snapshot(SnapshotError)
    /// This member is older than the cluster. Both versions consist of major and minor only.
    case olderThanCluster(server: EtcdVersion, cluster: EtcdVersion)
    /// Parts of the data directory contradict each other. The text describes the contradiction.
    case inconsistent(String)
    /// The keys of this member differ from those of the other members.
    case corrupt(MemberID)
    /// A snapshot of etcd 3.5 contains keys of the v2 API, which would be lost.
    case clientV2Data
    /// The log ends at `lastIndex`, but this member acknowledged entries up to `through`, and the leader has committed
    /// them.
    case acknowledgedEntriesLost(through: LogIndex, lastIndex: LogIndex)
    /// This member was permanently removed from the cluster.
    case removed

    package var description: String {
        switch self {
        case .disk(let error): "\(error)"
        case .log(let error): "\(error)"
        case .store(let error): "\(error)"
        case .mvcc(let error): "\(error)"
        case .apply(let error): "\(error)"
        case .snapshot(let error): "\(error)"
        case .olderThanCluster(let server, let cluster):
            "invalid downgrade; server version is lower than determined cluster version "
                + "(current-server-version: \(server), determined-cluster-version: \(cluster.major).\(cluster.minor))"
        case .inconsistent(let text): "inconsistent data directory: \(text)"
        case .corrupt(let member): "\(member) found data inconsistency with peers"
        case .clientV2Data:
            "detected disallowed custom content in v2store for stage --v2-deprecation=write-only: the last snapshot contains keys "
                + "of the v2 API"
        case .acknowledgedEntriesLost(let index, let lastIndex):
            "the log ends at entry \(lastIndex), but this member has acknowledged entries up to \(index): the data directory was "
                + "replaced by an older one or has lost data. Remove the member from the cluster, and add it again with an "
                + "empty data directory"
        case .removed: "the member has been permanently removed from the cluster"
        }
    }

    /// Wraps an error of a backend commit.
    package init(_ error: BoltError) {
        self = .store(StoreError(error))
    }
}
