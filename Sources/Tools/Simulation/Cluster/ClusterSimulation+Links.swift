internal import Environment
internal import Node
internal import Primitives
internal import Replica
internal import SimulatedPlatform

/// Less common faults of the network and of clocks. `ClusterSimulation+Faults.swift` contains the others.
extension ClusterSimulation {
    /// Arranges the members in a ring, in which each can communicate only with its two neighbours. Every member then
    /// belongs to a majority, and no two members see the same majority.
    func ring() {
        let ids = hosts.filter { !$0.isRemoved && $0.id != .none }.map(\.id.rawValue)
        guard ids.count > 3 else { return }
        var links: [Link] = []
        for (index, id) in ids.enumerated() {
            let others = ids.indices.filter { other in
                let distance = (other + ids.count - index) % ids.count
                return distance > 1 && distance < ids.count - 1
            }
            links += network.partition([id], from: others.map { ids[$0] })
        }
        repairLater(links)
    }

    /// Stops half of the links one by one in random order, then restarts them one by one in another order. The packets
    /// sent in the meantime are delivered afterwards (swizzle-clogging, as in FoundationDB).
    func swizzle() {
        let ids = hosts.filter { !$0.isRemoved && $0.id != .none }.map(\.id.rawValue)
        var links: [Link] = []
        for from in ids {
            for to in ids where from != to && chance.below(2) == 0 { links.append(Link(from: from, to: to)) }
        }
        guard !links.isEmpty else { return }
        links.shuffle(using: &chance)
        let ends = links.indices.shuffled(using: &chance)
        // Between the two halves, all selected links are stopped for a short time.
        let step = duration / UInt64(2 * links.count)
        for (number, link) in links.enumerated() {
            let end = now + step * UInt64(links.count + 1 + ends[number])
            repairs.append((now + step * UInt64(number), .clog(link, until: end)))
        }
    }

    /// Breaks the streams of some links. All packets in flight are lost in both directions, both ends are notified, and
    /// then they reconnect.
    func breakStreams() throws(SimulationFailure) {
        for _ in 0..<1 + chance.below(3) {
            guard let link = aLink else { return }
            let back = Link(from: link.to, to: link.from)
            for direction in [link, back] {
                network.loseFlights(on: direction)
                guard connections.remove(direction) != nil, let index = host(of: direction.from) else { continue }
                guard !hosts[index].isPaused(at: now) else { continue }
                hosts[index].wake(now: now)
                hosts[index].member?.handle(.peer(.disconnected(MemberID(direction.to))))
                try drain(index)
            }
        }
        connect()
    }

    /// Changes the clock rate of a machine.
    func changeClockRate() {
        guard let index = usableHosts.isEmpty ? nil : usableHosts[chance.below(usableHosts.count)] else { return }
        let drift = settings.clockDriftThousandths
        hosts[index].setClockRate(UInt64(1000 - drift + chance.below(2 * drift + 1)), now: now)
    }
}
