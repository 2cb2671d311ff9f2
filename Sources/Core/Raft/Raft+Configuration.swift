package import EtcdMessages
package import Primitives

/// Configuration changes. They take effect when they are applied (etcd raft v3.6 `raft.go`, `switchToConfig`).
extension Raft {
    /// Adopts the configuration that results from an applied change. The host calls this right after
    /// `applied(through:)` for the entry of the change.
    package mutating func adopt(_ configuration: ConfState) {
        self.configuration = configuration
        tracker.adopt(configuration, next: log.lastIndex)
        updateIsAlone()
        guard role == .leader else { return }
        if let leadTransferee, !tracker.isVoter(leadTransferee) { abortTransfer() }
        // With fewer voters, the existing acknowledgements may be a quorum.
        advanceCommit()
        confirmReads()
        hasPendingAppends = true
        if tracker.isVoter(id) {
            departureIndex = nil
            leaveJointConfigurationIfPossible()
        } else if departureIndex == nil {
            departureIndex = log.appliedIndex
            sendHeartbeats()
        }
    }

    /// Steps down a leader that is no longer a voter, once a quorum of the voters knows that this configuration change
    /// is committed (thesis, section 4.2.2). If it stepped down earlier, the other members would still need its vote,
    /// and it might reject all of them because its log is the longest. The leader tells the voter with the longest log
    /// to campaign.
    mutating func stepDownIfDepartureIsConfirmed() {
        guard departureIndex != nil, tracker.agreed({ $0.hasConfirmedDeparture ? 1 : 0 }) == 1 else { return }
        reached(.raftRemovedLeaderSteppedDown)
        let successors = tracker.members.filter { $0.isVoter && $0.hasConfirmedDeparture }
        if let heir = successors.max(by: { $0.progress.match < $1.progress.match }) {
            effects.messages.append(message(.timeoutNow, to: heir.id))
        }
        becomeFollower(in: term, of: .none)
    }

    /// Reports that the committed entries up to and including `index` are applied.
    package mutating func applied(through index: LogIndex) {
        log.markApplied(through: index)
        // A configuration change takes effect in `adopt`, which also checks whether to leave a joint configuration.
        if configuration.autoLeave, log.type(at: index) == .normal { leaveJointConfigurationIfPossible() }
    }

    /// Reports that the remaining committed entries cannot be applied now. They are returned again after
    /// `resumeApplying`. Replication and elections continue.
    package mutating func pauseApplying() { log.pauseApplying() }

    /// Ends a pause, if there is one. Raft also pauses by itself after each part of a long backlog.
    package mutating func resumeApplying() { log.isApplyPaused = false }

    /// Leaves a joint configuration that was entered with automatic leave (thesis, section 4.3).
    mutating func leaveJointConfigurationIfPossible() {
        guard role == .leader, configuration.autoLeave, !configuration.votersOutgoing.isEmpty, leadTransferee == nil,
            lastConfigurationIndex <= log.appliedIndex
        else { return }
        _ = append(.confChangeV2, nil)
    }

    /// Discards the entries up to and including `index`. Members that still need one of them get a snapshot. Entries
    /// that are not yet synced on this member are kept.
    ///
    /// - Precondition: The entries are applied.
    package mutating func compactLog(through index: LogIndex) {
        log.compact(through: index)
    }
}
