package import EtcdMessages
package import Primitives

/// Proposals: appended to the log by the leader, forwarded to the leader by followers.
extension Raft {
    /// Proposes an entry.
    ///
    /// - Returns: The index of the entry, or nil if the proposal was forwarded to the leader. The entry is not yet
    ///   committed and may be lost.
    package mutating func propose(type: RaftEntryType, data: Bytes?) throws(ProposalError) -> LogIndex? {
        guard hasRoom(for: type, data) else { throw .logFull }
        switch role {
        case .leader:
            guard leadTransferee == nil, departureIndex == nil else {
                reached(.raftProposalDuringTransfer)
                throw .transferInProgress
            }
            guard type == .normal || admitsConfigurationChange(type, data) else { throw .configurationChangePending }
            return append(type, data)
        case .follower where leader != .none:
            forward(type, data)
            return nil
        default:
            throw .noLeader
        }
    }

    /// Returns whether the log may grow by a proposal. A configuration change always has room: it can replace the
    /// member that holds up the others. `mutating` to avoid a copy of the whole `Raft` value.
    private mutating func hasRoom(for type: RaftEntryType, _ data: Bytes?) -> Bool {
        let factor = data?.count ?? 0 > Limits.smallRequestByteCount ? 1 : 2
        if type != .normal || log.pendingByteCount / factor < settings.maxPendingByteCount { return true }
        reached(.raftLogFull)
        return Canary.logExceedsLimit.isChosen
    }

    /// Whether a configuration change can be proposed now: this member leads, it has applied the previous change, and
    /// the configuration is not joint.
    package var canChangeConfiguration: Bool {
        role == .leader && lastConfigurationIndex <= log.appliedIndex && configuration.votersOutgoing.isEmpty
    }

    private func admitsConfigurationChange(_ type: RaftEntryType, _ data: Bytes?) -> Bool {
        guard lastConfigurationIndex <= log.appliedIndex, let change = ConfChangeV2(type: type, data: data) else {
            return false
        }
        // In a joint configuration, the only valid change is to leave it. Otherwise leaving is invalid.
        return change.leavesJoint == !configuration.votersOutgoing.isEmpty
    }

    mutating func append(_ type: RaftEntryType, _ data: Bytes?) -> LogIndex {
        let index = log.append(term: term, type: type, data: data)
        if type != .normal { lastConfigurationIndex = index }
        hasPendingAppends = true
        return index
    }

    /// Forwards a proposal to the leader. Proposals of one round share a message up to the maximum message size.
    private mutating func forward(_ type: RaftEntryType, _ data: Bytes?) {
        var entry = RaftEntry()
        entry.type = type
        entry.data = data
        let byteCount = entry.encodedByteCount
        if let last = effects.messages.indices.last, effects.messages[last].type == .prop,
            effects.messages[last].from == id.rawValue, effects.messages[last].to == leader.rawValue,
            forwardedByteCount + byteCount <= settings.maxMessageByteCount
        {
            effects.messages[last].entries.append(entry)
            forwardedByteCount += byteCount
            return
        }
        var proposal = message(.prop, to: leader)
        proposal.term = 0
        proposal.entries = [entry]
        effects.messages.append(proposal)
        forwardedByteCount = byteCount
    }

    /// Handles proposals that a peer forwarded. As in etcd, a configuration change that is not possible now becomes an
    /// empty entry, and its proposer is not notified (etcd raft v3.6 `raft.go`, `stepLeader`).
    mutating func receiveProposals(_ proposals: RaftMessage) {
        finishHandoverIfPossible()
        if handover != nil {
            handover?.hold(proposals.entries, maxByteCount: settings.maxMessageByteCount)
            return
        }
        switch role {
        case .leader:
            guard leadTransferee == nil, departureIndex == nil else { return }
            for entry in proposals.entries where hasRoom(for: entry.type, entry.data) {
                if entry.type == .normal || admitsConfigurationChange(entry.type, entry.data) {
                    _ = append(entry.type, entry.data)
                } else {
                    reached(.raftForwardedChangeEmptied)
                    _ = append(.normal, nil)
                }
            }
        case .follower where leader != .none && leader.rawValue != proposals.from:
            var forwarded = proposals
            forwarded.to = leader.rawValue
            effects.messages.append(forwarded)
            reached(.raftProposalForwardedAgain)
            // Prevents `forward` from adding this member's own proposals to the message.
            forwardedByteCount = settings.maxMessageByteCount
        default:
            break
        }
    }
}

/// The proposals that peers have forwarded during a leadership transfer. The protocol cannot reject them. etcd drops
/// them, so that their clients wait for the request timeout. For Raft, holding them is only a delay in the network.
struct Handover {
    /// Ticks until the proposals are dropped, because their clients give up. A suspended process does not tick.
    var remainingTicks: Int
    private(set) var proposals: [Bytes?] = []
    /// Approximate memory of the proposals in bytes.
    private(set) var byteCount = 0

    /// Adds proposals until they reach a size. Drops the others, and configuration changes.
    mutating func hold(_ entries: [RaftEntry], maxByteCount: Int) {
        for entry in entries where entry.type == .normal && byteCount < maxByteCount {
            proposals.append(entry.data)
            byteCount += RaftLog.entryOverheadByteCount + (entry.data?.count ?? 0)
        }
    }
}

extension Raft {
    /// Forwards the held proposals to the new leader, or appends them if the transfer has failed.
    mutating func finishHandoverIfPossible() {
        guard leadTransferee == nil, leader != .none, let finished = handover.take() else { return }
        for data in finished.proposals {
            reached(.raftProposalHandedOver)
            _ = try? propose(type: .normal, data: data)
            if Canary.handoverRepeatsProposals.isChosen { _ = try? propose(type: .normal, data: data) }
        }
    }

    mutating func tickHandover() {
        finishHandoverIfPossible()
        handover?.remainingTicks -= 1
        if handover?.remainingTicks == 0 { handover = nil }
    }
}
