internal import EtcdMessages
package import Primitives

/// Followers: appends, heartbeats and snapshots from the leader (thesis, sections 3.5 and 5; etcd raft v3.6 `raft.go`).
extension Raft {
    mutating func receiveAppend(_ append: RaftMessage) {
        // Empty appends get no response either: each rejection would make the leader send the same entries again.
        if log.isApplyPaused || log.isInstalling, log.pendingByteCount >= settings.maxPendingByteCount {
            reached(.raftAppendIgnoredWhileFull)
            guard Canary.pausedFollowersGrow.isChosen else { return }
        }
        let leader = MemberID(append.from)
        let previous = LogIndex(append.index)
        guard previous >= log.committedIndex else {
            reached(.raftAppendBehindCommit)
            acceptAppend(from: leader, through: log.committedIndex)
            return
        }
        guard log.term(at: previous) == Term(append.logTerm) else {
            rejectAppend(append)
            return
        }
        let known = append.entries.prefix { log.term(at: LogIndex($0.index)) == Term($0.term) }.count
        if known < append.entries.count {
            // A correct leader never contradicts committed entries or its own earlier appends. Such an append gets no
            // response.
            guard LogIndex(append.entries[known].index) > max(log.committedIndex, acceptedIndex) else { return }
            if LogIndex(append.entries[known].index) <= log.lastIndex { reached(.raftEntriesReplaced) }
            log.replace(with: append.entries[known...])
        }
        let last = LogIndex(append.index + UInt64(append.entries.count))
        log.commit(through: max(log.committedIndex, min(LogIndex(append.commit), last)))
        acceptAppend(from: leader, through: last)
    }

    /// Acknowledges the leader's entries up to and including `index`, once they are synced. Acknowledgements of one
    /// round are merged into the newest.
    private mutating func acceptAppend(from leader: MemberID, through index: LogIndex) {
        acceptedIndex = max(acceptedIndex, index)
        var response = message(.appResp, to: leader)
        response.index = index.rawValue
        if let position = effects.messagesAfterSync.indices.last {
            let last = effects.messagesAfterSync[position]
            if last.type == .appResp, !last.reject, last.to == response.to, last.term == response.term {
                effects.messagesAfterSync[position].index = max(last.index, response.index)
                return
            }
        }
        effects.messagesAfterSync.append(response)
    }

    /// Rejects an append and tells the leader the last position where the logs may agree. This member's entries of a
    /// later term than the entry before the append cannot match, so the leader can skip them (thesis, section 3.5; etcd
    /// raft v3.5 `findConflictByTerm`).
    private mutating func rejectAppend(_ append: RaftMessage) {
        let hint = log.lastIndex(
            before: min(LogIndex(append.index), log.lastIndex), ofTermAtMost: Term(append.logTerm))
        var response = message(.appResp, to: MemberID(append.from))
        response.reject = true
        response.index = append.index
        response.rejectHint = hint.index.rawValue
        response.logTerm = hint.term.rawValue
        effects.messagesAfterSync.append(response)
    }

    /// Responds to a heartbeat. Its commit index covers only entries that this member has acknowledged in the same
    /// term, and acknowledged entries are synced. A log that ends before it has therefore lost entries, as after a
    /// restore of the data directory from a backup (etcd raft v3.6 `log.go`, `commitTo`, panics: "tocommit is out of
    /// range").
    mutating func receiveHeartbeat(_ heartbeat: RaftMessage) {
        let commit = LogIndex(heartbeat.commit)
        guard commit <= log.lastIndex else {
            effects.lostIndex = commit
            return
        }
        if commit > log.committedIndex { log.commit(through: commit) }
        var response = message(.heartbeatResp, to: MemberID(heartbeat.from))
        response.context = heartbeat.context
        // The response contains no statement about the log. It therefore need not wait for a sync, and neither do
        // reads.
        effects.messages.append(response)
    }

    /// Adopts the commit index in a vote rejection if this log contains the same entry at that index.
    mutating func updateCommit(from rejection: RaftMessage) {
        let commit = LogIndex(rejection.commit)
        guard role != .leader, commit > log.committedIndex, log.term(at: commit) == Term(rejection.logTerm) else {
            return
        }
        reached(.raftCommitUpdatedByRejection)
        log.commit(through: commit)
    }

    /// Accepts a snapshot, unless the log already contains its last entry.
    mutating func receiveSnapshot(_ message: RaftMessage) {
        guard let metadata = message.snapshot?.metadata else { return }
        let leader = MemberID(message.from)
        let (index, term) = (LogIndex(metadata.index), Term(metadata.term))
        guard index > log.committedIndex, metadata.confState.hasMember(id) else {
            reached(.raftSnapshotIgnored)
            acceptAppend(from: leader, through: log.committedIndex)
            return
        }
        if log.term(at: index) == term {
            reached(.raftSnapshotInLog)
            log.commit(through: index)
            acceptAppend(from: leader, through: log.committedIndex)
            return
        }
        guard index > acceptedIndex else { return }
        log.reset(to: index, term: term)
        effects.snapshot = metadata
        configuration = metadata.confState
        tracker.adopt(configuration, next: log.lastIndex)
        updateIsAlone()
        acceptAppend(from: leader, through: log.lastIndex)
    }

    /// Reports that the store has installed the accepted snapshot. Later entries can now be applied.
    package mutating func snapshotInstalled(index: LogIndex) {
        log.markInstalled(through: index)
    }
}
