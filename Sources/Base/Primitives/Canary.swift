/// A known bug that the simulator enables to prove that its checks detect it.
///
/// A canary takes one line at its place in the core, such as `if Canary.votesIgnoreLogs.isChosen { return true }`. Only
/// builds with the trait `Simulation` can enable canaries. In all other builds, `isChosen` is a constant, and the
/// optimizer removes the line. A few canaries are in the simulated shell.
///
/// `CanaryHunt` defines the minimum number of seeds that must detect each canary. "etcd" followed by a number refers to
/// the etcd issue in which etcd had the same bug. "Rule" refers to the ordering rules in `docs/architecture.md`.
@usableFromInline package enum Canary: CaseIterable, Sendable {
    // MARK: Responses and the log

    /// A leader counts its own entries and responds to its client before the entries are synced (rule 2; etcd 14370).
    case respondsBeforeSync
    /// Responses to votes and appends are sent before the corresponding state and entries are synced (rule 1).
    case messagesBeforeSync
    /// The same for followers, injected in the simulated shell.
    case followersRespondEarly
    /// A leader's shell reports a batch as synced before it is written (rule 2).
    case leadersCommitEarly
    /// The shell continues after syncing the log failed (rule 5).
    case syncErrorsAreIgnored
    /// The directory is not synced after a new log segment was created, so the segment can disappear.
    case lostDirectorySync
    /// Request IDs start at the current time, as in etcd. A member whose clock was set back assigns the same IDs again.
    case requestNumbersReused

    // MARK: Raft

    /// A leader that has transferred its leadership passes the proposals of its peers on twice.
    case handoverRepeatsProposals
    /// A vote is sent before it is synced, so the member can vote for another candidate after a crash (rule 1).
    case votesBeforeSync
    /// A candidate requests votes before its own vote is synced (rule 1).
    case campaignsBeforeSync
    /// Members vote for candidates that lack committed entries.
    case votesIgnoreLogs
    /// A leader treats entries of earlier terms as committed once a quorum has them (thesis, section 3.6.2).
    case earlierTermsCommitted
    /// In a joint configuration, a majority of the incoming voters is sufficient.
    case outgoingVotersIgnored
    /// A leader appends proposals however many of its entries are not applied yet.
    case logExceedsLimit
    /// A follower accepts entries however many of them wait for its store.
    case pausedFollowersGrow

    // MARK: The backend

    /// The effects of an entry are committed to the backend before its index, in a separate transaction (rule 3; etcd
    /// 13514).
    case indexOutsideTransaction
    /// The committed entries that a full backend could not take are never applied.
    case pausedEntriesSkipped
    /// Raft's configuration is not stored together with the entry that changes it (rule 3; similar to etcd 11651, where
    /// this happened to permissions).
    case configurationNotStored
    /// Each member applies the addition of a learner with its own `--max-learners`, as in etcd.
    case learnerLimitsDiffer
    /// The last voter confirms a removal before its commit index is synced, and could not lead after a restart.
    case removalConfirmedEarly
    /// The meta page is written before the pages that it refers to are synced (similar to etcd 14685, where this
    /// happened to a copy that replaced the file).
    case metaBeforePages
    /// A commit succeeds on a full disk, and data that was not written counts as written (rule 5).
    case fullDisksIgnored
    /// A defragmentation truncates the file before the meta page that no longer needs the end of the file is synced.
    case truncationBeforeMeta
    /// Pages are reused although readers of an older state still need them.
    case readPagesReused
    /// A page is verified only at its first use, so that a copy of later damage receives a valid checksum.
    case damageCopied
    /// The shell starts a member with an outdated backend file (rule 7).
    case storesOutdated

    // MARK: Compaction

    /// After a restart, the current revision is that of the newest remaining record. It decreases if a compaction
    /// removed the newest record, which is a deletion at the compacted revision (etcd 17780).
    case revisionBackAfterCompaction
    /// A compaction removes a deletion at the compacted revision, so watchers that start there never receive it (etcd
    /// 18089).
    case deletionLostAtCompaction
    /// A compaction interrupted by a crash is not continued.
    case compactionForgotten
    /// A start uses the index file as it is, although the database has changed since it was saved.
    case staleIndexTrusted
    /// Only the member that sends the response executes the failure branch of a transaction (rule 4).
    case applyDependsOnRequester
    /// A former leader applies its own request in place of the entry that has replaced it (rule 4).
    case replacedRequestsApplied

    // MARK: Reads

    /// A leader responds to reads without confirming its leadership with a quorum (rule 8).
    case readIndexWithoutQuorum
    /// A new leader responds to reads before an entry of its own term is committed (etcd 7331).
    case readIndexBeforeOwnEntry
    /// All read index requests have the same ID, so that a late response to one request is accepted for the next (etcd
    /// 20418).
    case readIndexNumberReused
    /// The shell executes every read as a serializable one (rule 8).
    case readsAreNotConfirmed
    /// A read of one key returns its current record instead of that at the requested revision.
    case lookUpsIgnoreHistory
    /// A compare of a range in a read-only transaction ignores the keys after its first slice.
    case compareEndsWithSlice
    /// A long range continues with the current index after a compaction has passed its revision.
    case rangesUseCompactedIndex

    // MARK: Watches

    /// A watcher whose next revision is the compacted one continues after it.
    case watcherSkippedAtCompaction
    /// A slow watcher continues after the compacted revision instead of being canceled (etcd 17529).
    case watcherOutlivesCompaction
    /// Streams hold revisions of any size from history.
    case heldEventsExceedLimit
    /// A watcher continues after a revision that was too large to be held.
    case deferredRevisionSkipped
    /// The watchers of a group do not receive the events of their proxy.
    case groupedWatchersMissEvents
    /// Watchers receive progress notifications while they still read history (rule 9; etcd 15220).
    case progressOvertakesEvents
    /// A slow watcher sends events that are newer than a progress notification behind them (rule 9).
    case eventsOvertakeProgress
    /// A watch with a future start revision receives earlier events (etcd 20221).
    case futureWatchSendsEarly
    /// Watchers do not receive the changes contained in a snapshot from the leader (etcd 8411).
    case watchersSkipInstalledChanges
    /// Watchers receive events again after a snapshot from the leader was installed (etcd 15271).
    case watchersRepeatInstalledChanges

    // MARK: Leases

    /// A member that lost leadership without noticing revokes leases through the new leader (rule 8; etcd 15247).
    case leaseRevokeByStaleLeader
    /// The same, injected in the simulated shell.
    case staleLeadersRevokeLeases
    /// A renewal succeeds although the lease has expired and is being revoked (etcd 20590).
    case expiredLeaseRenewed
    /// A leader renews leases however long ago a quorum has confirmed it, for example after a pause.
    case confirmationsNeverExpire
    /// A restart loses the checkpointed time to live of a lease (etcd 13491, 17132).
    case leaseCheckpointLost
    /// A follower lists the keys of a lease before it has applied all committed entries.
    case leaseKeysOutdated
    /// A stream sends the responses to renewals in the order of their completion.
    case renewalsOvertake
    /// A leader revokes a lease that its waiting entries revoke and grant again.
    case waitingRevocationsIgnored
    /// A client receives a lock although another one has it.
    case locksShared
    /// A call that is cancelled during its put deletes its key, with which another call may own the lock.
    case cancellationUnlocks

    // MARK: Forwarded requests

    /// Lost requests to the leader block the others until their timeout.
    case lostAttemptsStay
    /// Requests to a slow leader count as lost, and are repeated on new connections.
    case slowAttemptsRepeated
    /// Requests to the leader keep their connections after their clients have gone.
    case abandonedAttemptsStay
    /// After a timeout at the leader's first URL, an outdated URL decides that a lease does not exist.
    case rejectionOverridesTimeout
    /// One error at the leader's first URL sends all requests to the next one.
    case rareErrorsBeginDetours
    /// After errors at a leader's first URL, requests begin at an outdated URL that reports all leases as missing.
    case rejectionsBeginDetours
    /// Requests continue to use a leader's second URL after the first one works again.
    case detoursNeverEnd
    /// The renewals of all clients wait behind the many requests of one.
    case forwardingIgnoresTurns
    /// A client with many leases has as few renewals as each of many other clients.
    case forwardingIgnoresAge

    // MARK: Users

    /// Members do not update the combined permissions of a user when a role changes.
    case permissionsOutdated
    /// The permission for the first key of a lease suffices for all its keys.
    case leaseKeysUnchecked
    /// An entry is permitted although users or roles have changed since it was proposed.
    case authRevisionIgnored

    // MARK: Snapshots

    /// A client's snapshot lacks entries that are applied, but not committed to the backend (rule 11).
    case snapshotLacksApplied
    /// The log records a snapshot with data that is not committed to the backend yet (rules 6 and 11).
    case snapshotAheadOfStore
    /// The log releases segments after a snapshot, although no synced state shows that the snapshot's entry is
    /// committed (rule 6; etcd 10219).
    case snapshotWithoutState
    /// A snapshot is used before the directory entries of its files are durable.
    case snapshotNameNotSynced
    /// A received snapshot is used without verifying its checksum.
    case receivedFilesUnchecked
    /// A member that has lost its backend applies entries that a snapshot from the leader had replaced.
    case replacedEntriesApplied
    /// The shell removes log segments before the snapshot that covers them is recorded (rule 6).
    case segmentsRemovedEarly
    /// The shell sends a backend file that is older than the snapshot it belongs to (rule 11).
    case snapshotsOutdated

    // MARK: Overload, space and statistics

    /// The cost of a request that has ended still counts, so its lane fills up.
    case admissionKeepsCharges
    /// A member accepts proposals of clients, however much memory the pending proposals use.
    case proposalsExceedLimit
    /// A member proposes a deletion of any number of keys.
    case deletionsExceedLimit
    /// Any number of calls wait for a lock, however long its name is.
    case waitingLocksExceedLimit
    /// Any number of requests wait for the NOSPACE alarm, although their calls were cancelled.
    case alarmKeepsAllRequests
    /// A queue that one client has filled also rejects the others.
    case fullQueueRejectsAll
    /// Long ranges continue in the order of their arrival, regardless of their clients.
    case rangesIgnoreTurns
    /// Any number of long ranges keep their views while they wait.
    case waitingRangesKeepViews
    /// A member that manages its space does not compact its history.
    case spaceNeverCompacted
    /// A member that has recovered its space keeps its NOSPACE alarm.
    case spaceNeverDisarmed
    /// The size of a prefix includes records that were replaced or deleted.
    case usageKeepsReplacedRecords

    // MARK: Responses to clients

    /// A unary response is sent although the budget has no room for it.
    case responsesExceedBudget
    /// Streams build messages although the budget is used up.
    case streamsExceedBudget
    /// A range stream reads its next chunk while the transport holds a short one, and the budget counts neither.
    case shortChunksReadAhead
    /// The records that a job has read for a range stream are not charged until its next slice.
    case chunksOfJobsUncharged
    /// The unary responses of one client can use the whole budget.
    case responsesIgnoreShares
    /// The streams of one client can use the whole budget.
    case streamsIgnoreShares
    /// Responses that a client does not read are never replaced, so they exclude those of other clients.
    case unreadResponsesStay
    /// A write whose response does not fit reports that it was not executed.
    case executedWritesRejected
    /// The view of a response with lent records is released before the response is sent.
    case lentViewsReleasedEarly
    /// The view of a response with lent records keeps the memory tables until the response is sent.
    case lentViewsKeepTables
    /// The gateway does not report that a connection has accepted a message, so the stream stalls.
    case gatewayStreamsStall
    /// A front end's transport never resumes a stream that was paused.
    case frontEndsStayPaused

    // MARK: Calls and probes

    /// A stream that the member ends keeps a message that waits for its token, which later runs as a unary call.
    case earlyMessagesOutliveCalls
    /// Probes are served only once the member is ready, so a supervisor kills a member without a quorum.
    case probesWaitForQuorum

    // MARK: Bootstrap

    /// An initial member that has lost its data founds the cluster again, and so forgets its votes and entries.
    case lostMembersFoundAgain
    /// The same for a member that joins with its old ID.
    case lostMembersJoinAgain
    /// A late registration displaces an earlier one, so the members of a new cluster disagree about it.
    case registrationOrderIgnored
    /// After a failed watch, a waiting member reads the current registrations, and so misses a deleted one.
    case registryReadAfterFailure
    /// The same after a compaction, although the registry still has the deleted one.
    case registryHistorySkipped

    // MARK: Shutdown

    /// A leader ends without transferring its leadership, so the cluster needs an election.
    case shutdownKeepsLeadership
    /// Watches stay open during a shutdown, so their clients do not move to another member.
    case shutdownKeepsStreams
    /// Leases expire while the leader's shutdown refuses the connections of their clients.
    case shutdownExpiresLeases
    /// A removed member keeps calls open that it can no longer complete.
    case removalKeepsCalls
    /// A member ends before its applied entries are committed to the backend.
    case shutdownSkipsCommit
    /// A member waits for its last commit without a deadline.
    case shutdownWaitsForDisk

    #if Simulation
    /// The enabled canary, if any.
    // Safe because the simulation has a single thread. Exclusivity checks are off because this is read after every
    // event.
    @exclusivity(unchecked) @usableFromInline nonisolated(unsafe) static var chosen: Canary?

    @inlinable @inline(__always) package var isChosen: Bool {
        guard let chosen = unsafe Canary.chosen else { return false }
        return chosen == self
    }

    /// Enables a canary before the first member starts. Returns false in a build that cannot enable canaries.
    package static func choose(_ canary: Canary) -> Bool {
        unsafe chosen = canary
        return true
    }
    #else
    @inlinable @inline(__always) package var isChosen: Bool { false }

    package static func choose(_ canary: Canary) -> Bool { false }
    #endif
}
