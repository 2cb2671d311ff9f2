/// A rarely executed branch that simulations must cover. If a long run never reaches one, this is an error in the
/// simulation.
///
/// All marks are listed here, so that a report can include those that were never reached.
package enum CoverageMark: Int, CaseIterable, Sendable {
    /// The hint in a follower's rejection saved the leader from probing entry by entry.
    case raftRejectHintUsed
    /// A rejection was ignored, because the follower has accepted later entries since.
    case raftOldRejectionIgnored
    /// A follower in state `replicate` was unreachable, so the leader probes it again.
    case raftUnreachableProbed
    /// Sending a snapshot failed, and the leader probes the follower again.
    case raftSnapshotFailed
    /// A vote request was ignored because there is an active leader.
    case raftVoteIgnoredInLease
    /// A pre-vote request was ignored because there is an active leader.
    case raftPreVoteIgnoredInLease
    /// A leader of an earlier term was informed of the current term.
    case raftOldLeaderNotified
    /// A pre-vote request of an earlier term was rejected.
    case raftOldPreVoteRejected
    /// An append started before this member's committed index.
    case raftAppendBehindCommit
    /// A proposal was rejected or dropped, because too many entries were not yet applied or synced.
    case raftLogFull
    /// A follower ignored an append, because too many entries waited for its store.
    case raftAppendIgnoredWhileFull
    /// Uncommitted entries of an earlier leader were replaced.
    case raftEntriesReplaced
    /// A candidate learned from a rejection which entries are committed.
    case raftCommitUpdatedByRejection
    /// A snapshot was ignored, because its entry is already committed here or its configuration does not contain this
    /// member.
    case raftSnapshotIgnored
    /// A snapshot was not installed, because the log already contains its entry.
    case raftSnapshotInLog
    /// A quorum rejected a candidate.
    case raftElectionLost
    /// A member did not campaign, because a committed configuration change was not applied yet.
    case raftCampaignPostponed
    /// A member voted again for the same candidate.
    case raftVoteRepeated
    /// A leadership transfer caused another member to campaign.
    case raftTransferElection
    /// A leader stepped down because it lost contact with a quorum.
    case raftQuorumLost
    /// A quorum has an entry of an earlier term. This alone does not commit the entry.
    case raftEarlierTermNotCommitted
    /// A proposal was rejected during a leadership transfer.
    case raftProposalDuringTransfer
    /// A peer's proposal was held during a leadership transfer, and then passed to the leader.
    case raftProposalHandedOver
    /// A forwarded configuration change was not permitted, and was replaced by an empty entry.
    case raftForwardedChangeEmptied
    /// A proposal was forwarded again, because the receiving member was no longer the leader.
    case raftProposalForwardedAgain
    /// A read index request was forwarded again, because the receiving member was no longer the leader.
    case raftReadForwardedAgain
    /// A removed leader stepped down after a quorum knew that its removal is committed.
    case raftRemovedLeaderSteppedDown
    /// A received snapshot contained nothing new.
    case nodeSnapshotOutdated
    /// A snapshot was received while another one was being installed.
    case nodeSnapshotQueued
    /// Raft no longer needed a snapshot when it was ready to install.
    case nodeSnapshotNotNeeded
    /// The installation of a snapshot waited for a running commit of the replaced backend.
    case nodeInstallationWaitsForCommit
    /// A backend was replaced during its defragmentation.
    case nodeInstalledDuringDefragmentation
    /// A restart completed the installation of a snapshot that a crash interrupted after the log and before the backend
    /// was replaced.
    case nodeInstallationCompletedAtStart
    /// A restart removed an unused file that was received with a snapshot.
    case nodeReceivedFileRemovedAtStart
    /// A crash directly after the creation of the log lost its first entries. They were written again.
    case nodeFirstEntriesLost
    /// The backend was ahead of the commit index in the log, because the log's last state was not synced.
    case nodeCommitLost
    /// A read index was requested again, because there was no response.
    case nodeReadIndexRetried
    /// Pending reads failed because the leader changed.
    case nodeReadsFailedAtLeaderChange
    /// A read-only transaction waited for a large transaction after its first job.
    case nodeLongTxnWaited
    /// A long range waited without its view, and started again.
    case nodeLongRangeRestarted
    /// A long range released its view after its first job, because too many ranges were waiting.
    case nodeLongRangeUnpinned
    /// A former leader stopped revoking leases.
    case nodeLeaseClockStopped
    /// A renewal arrived after its lease had expired.
    case nodeRenewalTooLate
    /// A renewal did not wait for committed entries.
    case nodeRenewalOvertookEntries
    /// A renewal was completed before an earlier renewal of its stream.
    case renewalCompletedEarly
    /// Revoking an expired lease failed and was retried.
    case nodeRevocationRetried
    /// An expired lease was not revoked, because a revocation of it waited in the log.
    case nodeRevocationPostponed
    /// A leader renewed a lease on the basis of an earlier read index.
    case nodeRenewalWithoutReadIndex
    /// A renewal waited for the next confirmation of the leadership.
    case nodeRenewalAwaitedConfirmation
    /// A request to the leader was repeated, because the leader gave no usable response.
    case nodeLeaderRequestRetried
    /// A request to the leader was cancelled, because a much later one had succeeded.
    case nodeLeaderRequestLost
    /// A request to the leader was cancelled, because its client had gone.
    case nodeLeaderRequestAbandoned
    /// A request to the leader exceeded the limit, to show whether the earlier ones are lost.
    case nodeLeaderProbed
    /// Requests began to skip the leader's first URL, because too many waited for its failures.
    case peerDetourBegan
    /// A member became the leader while its own request to the leader was pending.
    case nodeBecameLeaderDuringRequest
    /// A proposal waited for a leader.
    case nodeProposalHeld
    /// Another leader's entry replaced an entry whose decoded request this member had kept.
    case nodeAppendedRequestReplaced
    /// A client waited until a compaction was committed to the backend.
    case nodeCompactionWaited
    /// A backlog of compactions was advanced between two entries.
    case nodeCompactionKeptPace
    /// A compaction paused until its removals were committed.
    case nodeCompactionAwaitedCommit
    /// Requests were rejected, because too many committed entries were not applied.
    case nodeTooManyRequests
    /// Committed entries waited, because the uncommitted changes of the backend used too much memory.
    case nodeApplyPaused
    /// Committed entries waited for the next round, because the earlier ones took too long.
    case nodeApplyInterrupted
    /// A start committed the backend between two entries, because its changes used too much memory.
    case nodeReplayCommitted
    /// A proposal was rejected, because the pending proposals used too much memory.
    case nodeProposalPoolFull
    /// Two members were sent the same snapshot.
    case nodeSnapshotFileShared
    /// A snapshot was not sent, because the follower no longer needed it or this member was no longer the leader.
    case nodeSnapshotNotSent
    /// A peer request was rejected with status 404: the member or the lease does not exist.
    case peerRequestNotFound
    /// A peer request was rejected with status 412: the member is no learner, or is not ready for its promotion.
    case peerRequestPreconditionFailed
    /// A peer request failed with status 500, for example because this member is no longer the leader.
    case peerRequestFailed
    /// A compaction was requested before the previous one was finished.
    case mvccCompactionQueued
    /// A compaction at the current revision removed the whole history.
    case mvccCompactedAtCurrentRevision
    /// A compaction needed more than one slice.
    case mvccCompactionInSlices
    /// A restart continued a compaction that a crash had interrupted.
    case mvccCompactionContinued
    /// A start used an index file that belonged to the state of the database.
    case mvccIndexLoaded
    /// A start applied later changes to an index file.
    case mvccIndexUpdated
    /// The index was built from several batches of records.
    case mvccIndexBatchInserted
    /// A start ignored an intact index file that did not match the records.
    case mvccIndexRejected
    /// The statistics of a prefix used the sums of a subtree without recent writes.
    case statisticsSkippedSubtree
    /// A revision left the window of the write rates.
    case statisticsSampleExpired
    /// A sorted range dropped the candidates beyond its limit.
    case mvccCandidatesDropped
    /// A compaction passed the revision of a long range between two of its jobs.
    case mvccPinnedRangeCompacted
    /// The response to a long range continued in a new buffer.
    case mvccResponseSegmentBegan
    /// A watch was created with a start revision before the compacted one.
    case watchCompactedAtCreation
    /// A compaction removed revisions that a watcher still had to read.
    case watchCompactedDuringCatchUp
    /// The event log dropped events that a watcher had not sent yet.
    case watchFellBehind
    /// The events of one revision were too large for the event log.
    case watchRevisionExceededLog
    /// A stream was full during a history scan.
    case watchBlockedInScan
    /// A revision from history was too large to be held.
    case watchRevisionDeferred
    /// A proxy replaced the watchers of a key for the rest of a revision.
    case watchersGrouped
    /// A queued progress notification was dropped, because a watcher fell behind.
    case watchProgressDropped
    /// Events of a watcher waited, because a progress notification with an earlier revision was queued.
    case watchEventsWaitedForProgress
    /// A watcher had more events than fit in one message.
    case watchNeededSeveralMessages
    /// A watcher had more events in the log than it stores sequence numbers.
    case watchLogSearched
    /// A new leader used the remaining time to live of a checkpoint.
    case leaseCheckpointUsed
    /// The remainder of an interrupted write was removed from the end of a log.
    case walTornTailRemoved
    /// A crash left the entries of a batch without the state that follows them.
    case walBatchInterrupted
    /// A log contained entries that a snapshot had replaced.
    case walEntriesBeforeSnapshotDropped
    /// A log was read from a position before a snapshot that the member had installed.
    case walSnapshotMissing
    /// A log was read in which later entries replace earlier ones.
    case walEntriesReplaced
    /// Log segments were removed after a snapshot.
    case walSegmentsReleased
    /// A preallocated log segment remained from before a crash.
    case walPreallocatedSegmentRemained
    /// One of the two meta pages was torn, and the other one was used.
    case boltOneMetaTorn
    /// The page checksums of a file were missing or outdated, and were computed again.
    case boltChecksumsRecomputed
    /// Two pages with little content were merged.
    case boltPagesMerged
    /// A bucket became small enough to be stored inline in its parent's page.
    case boltBucketStoredInline
    /// A defragmentation cleared a range of pages, because there was no contiguous space for a large node.
    case boltPageRangeCleared
    /// A defragmentation truncated the file.
    case boltFileTruncated
    /// A request exceeded the quota: it was executed, but its response was an error.
    case applyOutOfSpace
    /// A lease with attached keys was revoked.
    case applyLeaseWithKeysRevoked
    /// A snapshot file was not recorded in the log: it was older, or its record was lost.
    case snapshotFileUnrecorded
    /// A restart removed incomplete snapshot files left by a crash.
    case snapshotLeftoversRemoved
    /// The size of the applied entries, and not their number, required a snapshot record.
    case snapshotRecordedForSize
    /// A request waited, because its lane had no room.
    case admissionQueued
    /// A full queue accepted a request, because its client had less than an equal share.
    case admissionQueuedBelowShare
    /// A request displaced a waiting request of a larger client.
    case admissionDisplaced
    /// A request was rejected, because its client had filled the queue.
    case admissionRejected
    /// A large request that needs no admission was rejected, because its method had reached its limit.
    case unadmittedRequestRejected
    /// A request above the quota was rejected at once, because too many others waited for the alarm.
    case quotaRejectedBeforeAlarm
    /// A deletion was rejected, because its keys would need too much memory.
    case largeDeletionRejected
    /// A response was rejected, because it alone would need too much memory.
    case responseTooLarge
    /// A response was rejected, because others had used up the budget.
    case responseRejected
    /// A write was executed, but its response had too many records.
    case responseOmitted
    /// A stream waited for the budget.
    case responseStreamWaited
    /// A response gave its client nearly the whole budget.
    case responseExceededShare
    /// A response that its client had not read was dropped.
    case responseDiscarded
    /// A response had pinned its view for too long.
    case responseLoanExpired
    /// A member without data was rejected, because it had served in the cluster before.
    case bootstrapRejectedLostMember
    /// A request to the registry of a new cluster was repeated.
    case bootstrapRegistryRetried
    /// The registry had compacted the revision at which a watch was to continue.
    case bootstrapRegistryCompacted
    /// A call passed through the JSON gateway.
    case gatewayCallOpened
    /// A command for a front end waited for a message in flight.
    case frontEndCommandPostponed
    /// A front end paused a stream until the core had received its messages.
    case frontEndPausedReads
    /// A member compacted its history, because space was low.
    case spaceCompacted
    /// A member defragmented its backend on its own.
    case spaceDefragmented
    /// A member cleared its own NOSPACE alarm.
    case spaceDisarmed
    /// A leader continued its shutdown although no other member had taken over.
    case shutdownTransferTimedOut
    /// A shutdown continued although calls were still in progress.
    case shutdownDrainTimedOut
    /// A shutdown ended before the last commit to the backend.
    case shutdownCommitTimedOut
}

/// Records that a rare branch was executed. In builds without the trait `Simulation`, this compiles to nothing.
@inline(__always) package func reached(_ mark: CoverageMark) {
    #if Simulation
    unsafe Coverage.counts[mark.rawValue] += 1
    #endif
}

#if Simulation
/// Number of executions of each branch in this process.
package enum Coverage {
    // Safe because the simulation has a single thread.
    nonisolated(unsafe) package static var counts = [Int](repeating: 0, count: CoverageMark.allCases.count)
}
#endif
