internal import Apply
internal import ClientAPI
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import SimulatedPlatform

/// Clusters that reach their backend quota, and their recovery: compact, defragment every member, disarm the alarms.
extension ClusterSimulation {
    /// The next step of the recovery from a lack of space.
    enum SpaceRemedy {
        /// Delete all keys, because the current values alone are too large.
        case delete
        case compact
        /// Defragment these members, by position.
        case defragment([Int])
        case disarm
    }

    /// Executes the next step of the recovery from a lack of space, if there is one.
    func remedySpace() throws(SimulationFailure) {
        nextRemedy = now + 500_000_000
        guard committed.alarms.hasNoSpace || remedy != nil else { return }
        guard let index = usableHosts.first(where: { hosts[$0].member?.node.state.raft.role == .leader }),
            let member = hosts[index].member
        else { return }
        // If the last recovery did not help for long, the current values are too large.
        let isTooMuch = remedyEnd.map { now < $0 + 5_000_000_000 } ?? false
        let step = remedy ?? (isTooMuch ? .delete : .compact)
        trace.add("space", [now], "\(step)")
        hosts[index].wake(now: now)
        switch step {
        case .delete:
            var request = DeleteRangeRequest()
            (request.key, request.rangeEnd) = ([0], [0])
            _ = try requestAsOperator(.deleteRange(request), index, patience: settings.patienceNanoseconds)
            remedy = .compact
        case .compact:
            var request = CompactionRequest()
            request.revision = committed.model.revision
            request.physical = true
            _ = try requestAsOperator(.compact(request), index, patience: settings.patienceNanoseconds)
            remedy = .defragment(hosts.indices.filter { !hosts[$0].isRemoved })
        case .defragment(let indexes):
            guard let next = indexes.first else {
                remedy = .disarm
                return
            }
            remedy = .defragment(Array(indexes.dropFirst()))
            if usableHosts.contains(next), let member = hosts[next].member {
                // A learner does not support the request, but defragments its file at the start.
                if member.node.isLearner {
                    end(next, .keepAll)
                    hosts[next].restartTime = now
                    break
                }
                let token = takeToken()
                purposes[token] = .maintenance
                hosts[next].wake(now: now)
                member.call(.defragment, DefragmentRequest(), token)
                try drain(next)
            }
        case .disarm:
            for alarm in committed.alarms.all where alarm.alarm == .noSpace {
                var request = AlarmRequest()
                (request.action, request.memberID, request.alarm) = (.deactivate, alarm.memberID, alarm.alarm)
                let token = takeToken()
                purposes[token] = .memberChange
                member.call(.alarm, request, token)
            }
            outcome.alarmCount += 1
            try drain(index)
            remedy = nil
            remedyEnd = now
        }
    }

    /// Client number of the operator, who recovers space and sends the requests of the final checks.
    var operatorClient: Int { -2 }

    /// Sends a request of the operator to a member.
    func requestAsOperator(
        _ request: WorkloadRequest, _ index: Int, patience: UInt64, as sender: CallSender = .administrator
    ) throws(SimulationFailure) -> CallNumber {
        let pendingCall = ClusterHistory.Pending(
            token: takeToken(), client: operatorClient, host: index, request: request, call: now,
            deadline: now + patience, sender: sender, start: logStart(at: index))
        trace.add(
            "call", [now, pendingCall.token.rawValue, UInt64(index)],
            "\(pendingCall.token.rawValue) \(hosts[index].name) \(request)"
        )
        clients.requested(pendingCall)
        try deliver(pendingCall)
        return pendingCall.token
    }
}
