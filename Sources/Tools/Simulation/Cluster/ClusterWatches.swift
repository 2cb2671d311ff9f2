internal import Node
internal import Primitives

/// Watch clients of a cluster. All of them are connected to the same member; if it fails, they continue at another one.
struct ClusterWatches {
    var clients: WatchClients
    /// Time of the next action of one of the clients.
    var nextTime: UInt64
    /// Position of the host to which the clients are connected; nil if they have no connection.
    var host: Int?
}

extension ClusterSimulation {
    /// Lets one of the watch clients execute an action.
    func watch(_ index: Int) throws(SimulationFailure) {
        watches[index].nextTime = now + UInt64(1 + choices.below(20)) * settings.watchNanoseconds / 20
        if let host = watches[index].host, hosts[host].isUp {
            guard !hosts[host].isPaused(at: now), let member = hosts[host].member else { return }
            hosts[host].wake(now: now)
            // `WatchClients` ignores the streams of all other clients.
            try notifyStreams(of: member, at: host)
            let action = try watches[index].clients.act(on: member, takeToken: takeToken)
            if action == WatchClients.idle { return }
            member.step()
            trace.add("watch", [now, UInt64(watches[index].clients.eventCount)], "\(hosts[host].name): \(action)")
            try drain(host)
            // Sometimes the clients switch to another member, which may be behind.
            if choices.below(150) == 0 {
                watches[index].clients.disconnect(member)
                member.step()
                try drain(host)
                watches[index].host = nil
            }
        } else if let host = usableHosts.isEmpty ? nil : usableHosts[choices.below(usableHosts.count)],
            let member = hosts[host].member, !member.node.isLearner, member.acceptsCalls, member.isReady
        {
            // Like the server, a member serves watches only once it is ready. Until then, a joining member may not know
            // that it is a learner.
            watches[index].host = host
            hosts[host].wake(now: now)
            watches[index].clients.reconnect(member, takeToken: takeToken)
            member.step()
            trace.add("watch", [now, UInt64(host)], "reconnect to \(hosts[host].name)")
            try drain(host)
        }
    }

    /// Positions of the members that are running and not paused.
    var usableHosts: [Int] {
        hosts.indices.filter { hosts[$0].isUp && !hosts[$0].isPaused(at: now) }
    }
}
