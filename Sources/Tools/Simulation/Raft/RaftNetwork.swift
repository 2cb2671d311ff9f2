internal import EtcdMessages
internal import HeapModule
internal import Primitives
internal import Raft
internal import SimulatedPlatform

/// State of a member that the simulation keeps in addition to the `RaftHost`.
struct RaftMemberState {
    /// Incarnation: the number of crashes so far. Work scheduled before a crash is ignored after it.
    var life = 0
    /// Duration of a tick on the member's clock, in nanoseconds.
    let tickNanoseconds: UInt64
    var pausedUntil: UInt64 = 0
    var isClockStopped = false
    var hasSlowDisk = false
    var appliesSlowly = false
    var isSyncing = false
    var isApplying = false
    var isInstalling = false
    /// The highest context of this member's completed reads.
    var lastRead: UInt64 = 0

    init(tick: UInt64) {
        tickNanoseconds = tick
    }
}

/// The messages in flight, and the links between members. Each link has one direction.
struct RaftNetwork {
    struct Link {
        /// Number of active faults that cut the link.
        var cuts = 0
        /// Number of active faults that hold back messages on the link.
        var clogs = 0
        var held: [RaftMessage] = []
        var lastArrival: UInt64 = 0
        /// Number of the current stream. Messages of earlier streams are dropped.
        var stream = 0
    }

    private struct Packet {
        var message: RaftMessage
        /// Position of the member that sent the message. It can differ from `message.from`, because a forwarded message
        /// keeps its original sender.
        var sender: Int
        var stream: Int
    }

    let memberCount: Int
    var links: [Link]
    private var packets: [Packet] = []
    private var free: [Int] = []

    init(memberCount: Int) {
        self.memberCount = memberCount
        links = Array(repeating: Link(), count: memberCount * memberCount)
    }

    /// The entries of all messages in flight, except those that a link holds back.
    var entries: [RaftEntry] { packets.flatMap(\.message.entries) }

    func link(from: Int, to: Int) -> Int { from * memberCount + to }

    mutating func put(_ message: RaftMessage, link: Int) -> Int {
        let packet = Packet(message: message, sender: link / memberCount, stream: links[link].stream)
        if let slot = free.popLast() {
            packets[slot] = packet
            return slot
        }
        packets.append(packet)
        return packets.count - 1
    }

    /// Removes a message when it arrives. Returns nil if its stream has been broken since it was sent.
    mutating func take(_ slot: Int) -> (message: RaftMessage, sender: Int)? {
        var packet = Packet(message: RaftMessage(), sender: 0, stream: 0)
        swap(&packet, &packets[slot])
        free.append(slot)
        let link = link(from: packet.sender, to: Int(packet.message.to) - 1)
        return packet.stream == links[link].stream ? (packet.message, packet.sender) : nil
    }
}

extension RaftSimulation {
    func send(_ message: RaftMessage, from sender: Int) {
        let receiver = Int(message.to) - 1
        guard hosts.indices.contains(receiver), receiver != sender else { return }
        let number = network.link(from: sender, to: receiver)
        if network.links[number].clogs > 0 {
            network.links[number].held.append(message)
            return
        }
        if isDisturbed, draw(1000) < settings.lossPerMille {
            traceHash.mix(1)
            if draw(2) == 0 { queue.add(.unreachable, at: soon(settings.moreDelay), member: sender, detail: receiver) }
            return
        }
        schedule(message, on: number, to: receiver)
        // A transport never sends a proposal twice, because it would be applied twice.
        if isDisturbed, message.type != .prop, draw(1000) < settings.doublingPerMille {
            let isLate = settings.lateDelay > 0 && !settings.isOrdered && draw(4) == 0
            schedule(message, on: number, to: receiver, late: isLate ? UInt64(draw(Int(settings.lateDelay))) : 0)
        }
    }

    private func schedule(_ message: RaftMessage, on number: Int, to receiver: Int, late: UInt64 = 0) {
        let more = isDisturbed ? settings.moreDelay : min(settings.moreDelay, settings.tickNanoseconds / 8)
        var arrival = now + settings.leastDelay + UInt64(draw(Int(more))) + late
        // Late copies may depose a leader, so they arrive only during the fault phase.
        guard late == 0 || arrival < faultsEnd else { return }
        if message.type == .snap {
            arrival += UInt64(draw(Int(4 * more)))
        } else if settings.isOrdered {
            arrival = max(arrival, network.links[number].lastArrival)
            network.links[number].lastArrival = arrival
        }
        queue.add(.deliver, at: arrival, member: receiver, detail: network.put(message, link: number))
    }

    func deliver(_ slot: Int) throws(SimulationFailure) {
        guard let (message, sender) = network.take(slot) else { return }
        let receiver = Int(message.to) - 1
        let link = network.links[network.link(from: sender, to: receiver)]
        guard link.cuts == 0, !hosts[receiver].isDown else {
            if draw(4) == 0 { queue.add(.unreachable, at: soon(settings.moreDelay), member: sender, detail: receiver) }
            return
        }
        // A configuration change proposed in the fault phase must not take effect now: the core was chosen without it.
        if !isDisturbed, message.type == .prop, message.entries.contains(where: { $0.type != .normal }) { return }
        let committed = hosts[receiver].raft.log.committedIndex
        try act(receiver, "gets \(message.line)") { $0.does { $0.step(message) } }
        try checker.check(commitOf: hosts[receiver], since: committed, by: message)
    }

    /// Sends the messages held back on a link.
    func release(_ number: Int) {
        let held = network.links[number].held
        network.links[number].held = []
        for message in held { schedule(message, on: number, to: number % network.memberCount) }
    }
}

/// The pending events of a Raft-only simulation, ordered by time. Events with the same time keep their insertion order.
struct RaftEventQueue {
    enum Kind: UInt8 {
        case tick, deliver, sync, apply, install, save, operate, change, transfer, snapshot, fault, repair, restart,
            unreachable
    }

    struct Event: Comparable {
        let time: UInt64
        /// Sequence number. It orders events with the same time, so that runs are reproducible.
        let number: UInt64
        let kind: Kind
        /// Position of the affected member.
        let member: Int
        /// Depends on the kind of event: the member's incarnation (`RaftMemberState.life`), the slot of the delivered
        /// message, the position of a peer, or the number of the fault that ends.
        let detail: Int

        static func < (left: Event, right: Event) -> Bool {
            left.time != right.time ? left.time < right.time : left.number < right.number
        }
    }

    private var events = Heap<Event>()
    private var count: UInt64 = 0

    /// The time of the last scheduled event; 0 if there is none.
    var lastTime: UInt64 { events.max?.time ?? 0 }

    mutating func add(_ kind: Kind, at time: UInt64, member: Int = 0, detail: Int = 0) {
        count += 1
        events.insert(Event(time: time, number: count, kind: kind, member: member, detail: detail))
    }

    /// Removes and returns the first event if its time is not after `end`; otherwise returns nil.
    mutating func next(until end: UInt64) -> Event? {
        guard let first = events.min, first.time <= end else { return nil }
        return events.removeMin()
    }
}
