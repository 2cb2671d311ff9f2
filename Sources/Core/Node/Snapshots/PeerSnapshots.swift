internal import Apply
internal import EtcdMessages
package import Primitives
internal import Raft
internal import RaftStorage
internal import Store

/// Sends snapshots to members that need entries which Raft's log no longer contains: freeze, commit, pin, send
/// (ordering rule 11). Requests and commits continue meanwhile. Each member receives at most one at a time. Several
/// members can share a file.
package final class PeerSnapshots: Component {
    private struct Waiting {
        var member: MemberID
        /// Number of freezes of the store that must be committed first.
        var freezeCount: Int
        /// Index of the last entry that the snapshot will contain.
        var index: LogIndex
    }

    /// A pinned file, and the contents of its message.
    private struct Pinned {
        var snapshot: StoreSnapshot
        var contents: RaftSnapshot
        var readerCount = 0

        var index: LogIndex { LogIndex(contents.metadata.index) }
    }

    private struct Transfer {
        var token: RequestToken
        var member: MemberID
        /// Term of the leader that started the transfer.
        var term: Term
        var index: LogIndex
    }

    private let state: NodeState
    private let backend: Backend
    private var waiting: [Waiting] = []
    private var transfers: [Transfer] = []
    private var pinned: [Pinned] = []
    /// Last entries of the snapshots sent recently, and the times until which the log keeps the following entries.
    private var recent: [(index: LogIndex, end: UInt64)] = []
    private var lastNumber: UInt64 = 0

    /// Time after a transfer in which the log keeps the entries that its receiver needs next, in nanoseconds (etcd v3.6
    /// `server/etcdserver/server.go`, `releaseDelayAfterSnapshot`).
    private static let retentionNanoseconds: UInt64 = 30_000_000_000

    init(_ state: NodeState, backend: Backend) {
        self.state = state
        self.backend = backend
    }

    /// Number of snapshots that are being sent.
    package var transferCount: Int { transfers.count }

    /// The index up to which the log may be compacted without affecting receivers of snapshots; nil if there are none.
    var neededIndex: LogIndex? {
        if waiting.isEmpty && transfers.isEmpty && recent.isEmpty { return nil }
        recent.removeAll { $0.end <= state.now }
        return (waiting.map(\.index) + transfers.map(\.index) + recent.map(\.index)).min()
    }

    /// Schedules snapshots for members.
    func request(for members: [MemberID]) {
        guard !members.isEmpty else { return }
        let freezeCount = backend.freeze()
        waiting.removeAll { members.contains($0.member) }
        waiting += members.map { Waiting(member: $0, freezeCount: freezeCount, index: state.store.appliedIndex) }
    }

    /// Sends the scheduled snapshots whose contents are committed to the file.
    func step() {
        while let member = takeReady() {
            guard state.isLeader, state.raft.progress(of: member)?.state == .snapshot else {
                reached(.nodeSnapshotNotSent)
                continue
            }
            do throws(StoreError) {
                try send(to: member)
            } catch {
                return state.stop(.store(error))
            }
        }
    }

    /// Removes and returns the next member whose snapshot is committed to the file, and that is not already receiving
    /// one; nil if there is none.
    private func takeReady() -> MemberID? {
        let index = waiting.firstIndex { candidate in
            backend.isCommitted(freezeCount: candidate.freezeCount)
                && !transfers.contains { $0.member == candidate.member }
        }
        return index.map { waiting.remove(at: $0).member }
    }

    private func send(to member: MemberID) throws(StoreError) {
        let compactedIndex = state.raft.log.compactedIndex
        // A file that is already being sent is sufficient if the receiver can continue from it with the log.
        if !pinned.contains(where: { $0.index >= compactedIndex }) {
            guard state.store.committedIndex >= compactedIndex else {
                // The log was compacted beyond the file, because commits are slow. The receiver could not continue from
                // this snapshot.
                return request(for: [member])
            }
            try pin()
        } else {
            reached(.nodeSnapshotFileShared)
        }
        guard let file = pinned.lastIndex(where: { $0.index >= compactedIndex }) else {
            unreachable("the pinned file contains all compacted entries")
        }
        pinned[file].readerCount += 1
        lastNumber += 1
        let transfer = Transfer(
            token: RequestToken(.member, lastNumber), member: member, term: state.raft.term, index: pinned[file].index)
        transfers.append(transfer)
        var message = RaftMessage()
        message.type = .snap
        message.from = state.memberID.rawValue
        message.to = member.rawValue
        message.term = state.raft.term.rawValue
        message.snapshot = pinned[file].contents
        state.emit(.sendSnapshot(to: member, message, pinned[file].snapshot, transfer.token))
    }

    private func pin() throws(StoreError) {
        let snapshot = try state.store.openSnapshot()
        do throws(StoreError) {
            pinned.append(Pinned(snapshot: snapshot, contents: try SnapshotContents(snapshot.view).raftSnapshot))
        } catch {
            state.store.release(snapshot)
            throw error
        }
    }

    /// Handles the end of a transfer: releases the snapshot's pages and informs Raft.
    package func sent(_ token: RequestToken, to member: MemberID, succeeded: Bool) {
        guard let index = transfers.firstIndex(where: { $0.token == token }) else { return }
        let transfer = transfers.remove(at: index)
        assertAlways(transfer.member == member, "a snapshot is sent to one member")
        recent.append((transfer.index, state.now + Self.retentionNanoseconds))
        guard let file = pinned.firstIndex(where: { $0.index == transfer.index }) else {
            unreachable("a file in transfer is pinned")
        }
        pinned[file].readerCount -= 1
        if pinned[file].readerCount == 0 { state.store.release(pinned.remove(at: file).snapshot) }
        // A transfer of an earlier term does not affect the progress in this term.
        if state.isLeader(in: transfer.term) { state.raft.reportSnapshot(to: member, succeeded: succeeded) }
    }
}
