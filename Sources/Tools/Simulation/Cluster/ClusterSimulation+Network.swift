internal import Apply
internal import Environment
internal import EtcdMessages
internal import HTTPMessages
internal import Node
internal import Primitives
internal import RaftStorage
internal import Replica
internal import SimulatedPlatform
internal import Store

/// Traffic between members: Raft messages, snapshots and peer requests, and notifications of lost packets.
extension ClusterSimulation {
    typealias Link = SimulatedNetwork<ClusterPacket>.Link

    func host(of id: UInt64) -> Int? { hosts.firstIndex { $0.id.rawValue == id && !$0.isRemoved } }

    // MARK: Sending

    func send(_ outgoing: SimulatedMember.Outgoing, from host: SimulatedHost) throws(SimulationFailure) {
        for message in outgoing.messages {
            // A duplicated proposal would be applied twice.
            launch(
                ClusterPacket(content: .message(message)), from: host, to: message.to, mayRepeat: message.type != .prop)
        }
        for (to, message, snapshot, token) in outgoing.snapshots {
            try send(snapshot, message, token, from: host, to: to)
        }
        for request in outgoing.requests {
            launch(
                ClusterPacket(content: .request(request), process: host.startCount), from: host,
                to: request.to.rawValue, mayRepeat: false)
        }
    }

    private func send(
        _ snapshot: StoreSnapshot, _ message: RaftMessage, _ token: RequestToken, from host: SimulatedHost, to: MemberID
    ) throws(SimulationFailure) {
        var bytes = Bytes()
        do throws(StoreError) {
            bytes = try snapshot.read(offset: 0, count: snapshot.byteCount)
        } catch {
            guard host.damage != nil || host.expectsStop else {
                throw SimulationFailure("a snapshot for \(to) cannot be read: \(error)")
            }
            host.member?.handle(.peer(.snapshotSent(token, to, succeeded: false)))
            return
        }
        if firstSnapshot == nil { firstSnapshot = bytes }
        if Canary.snapshotsOutdated.isChosen, let firstSnapshot { bytes = firstSnapshot }
        outcome.installationCount += 1
        let packet = ClusterPacket(content: .snapshot(message, bytes, token), process: host.startCount)
        launch(packet, from: host, to: to.rawValue, byteCount: bytes.count, mayRepeat: false)
    }

    private func launch(
        _ packet: ClusterPacket, from host: SimulatedHost, to: UInt64, byteCount: Int = 0, mayRepeat: Bool
    ) {
        let link = Link(from: host.id.rawValue, to: to)
        trace.add(
            "send", [now, link.from, link.to], packet, "\(host.name) to \(MemberID(to)): \(packet.text)")
        if !network.send(packet, on: link, now: now, byteCount: byteCount, mayRepeat: mayRepeat) {
            lose(packet, on: link)
        }
    }

    private func lose(_ packet: ClusterPacket, on link: Link) {
        losses.append((now + 5_000_000, packet, link))
    }

    /// Notifies senders of lost packets.
    func reportLosses() throws(SimulationFailure) {
        while let first = losses.first, first.time <= now {
            losses.removeFirst()
            try lost(first.packet, on: first.link)
        }
    }

    private func lost(_ packet: ClusterPacket, on link: Link) throws(SimulationFailure) {
        switch packet.content {
        case .message:
            // A transport notices a broken connection, but not every lost packet.
            guard network.isCut(link) || chance.below(10) == 0 else { return }
            try notify(link.from, of: .unreachable(MemberID(link.to)))
        case .snapshot(_, _, let token):
            try notify(link.from, packet.process, of: .snapshotSent(token, MemberID(link.to), succeeded: false))
        case .request(let request):
            try notify(
                link.from, packet.process, of: .responded(request.number, .failure(.unreachable("request lost"))))
        case .response(let request, _):
            try notify(link.to, packet.process, of: .responded(request.number, .failure(.unreachable("response lost"))))
        }
    }

    /// Passes an event to a member, if it is running.
    ///
    /// - Parameter process: The process for which the event is meant; nil for any. The event is dropped if the member
    ///   has restarted since.
    private func notify(_ id: UInt64, _ process: Int? = nil, of event: PeerEvent) throws(SimulationFailure) {
        guard let index = host(of: id), let member = hosts[index].member,
            process ?? hosts[index].startCount == hosts[index].startCount
        else { return }
        hosts[index].wake(now: now)
        member.handle(.peer(event))
        try drain(index)
    }

    // MARK: Receiving

    func arrive(_ arrival: SimulatedNetwork<ClusterPacket>.Arrival) throws(SimulationFailure) {
        guard !arrival.isLost, let index = host(of: arrival.link.to), hosts[index].isUp else {
            lose(arrival.packet, on: arrival.link)
            return
        }
        if hosts[index].isPaused(at: now) {
            hosts[index].held.append(.arrival(arrival))
            return
        }
        trace.add(
            "arrive", [now, UInt64(index)], arrival.packet,
            "\(hosts[index].name) from \(MemberID(arrival.link.from)): \(arrival.packet.text)")
        hosts[index].wake(now: now)
        try take(arrival, at: index)
        try drain(index)
    }

    private func take(
        _ arrival: SimulatedNetwork<ClusterPacket>.Arrival, at index: Int
    ) throws(SimulationFailure) {
        guard let member = hosts[index].member else { return }
        let sender = MemberID(arrival.link.from)
        // Peers that know of a removal reject the removed member, which then stops.
        guard !member.node.applier.cluster.isRemoved(sender) else {
            if let from = hosts.firstIndex(where: { $0.id == sender }), let removed = hosts[from].member {
                removed.handle(.peer(.removed))
                try drain(from)
            }
            return
        }
        switch arrival.packet.content {
        case .message(let message): member.handle(.peer(.messages([message], byteCount: 0)))
        case .snapshot(let message, let bytes, let token):
            let isKept = try receive(message, bytes, at: index)
            try notify(
                arrival.link.from, arrival.packet.process,
                of: .snapshotSent(token, MemberID(arrival.link.to), succeeded: isKept))
        case .request(let request):
            receive(
                ReceivedPeerRequest(request: request, sender: sender, process: arrival.packet.process), at: index)
        case .response(let request, let response):
            guard arrival.packet.process == hosts[index].startCount else { break }
            let result = request.kind.result(status: response.status, body: response.body)
            member.handle(.peer(.responded(request.number, result)))
        }
    }

    /// Saves the file of a received snapshot as the transport does, then passes the message to the core. Returns
    /// whether the file was accepted.
    private func receive(_ message: RaftMessage, _ bytes: Bytes, at index: Int) throws(SimulationFailure) -> Bool {
        guard let member = hosts[index].member else { return false }
        let damage = drawSnapshotDamage()
        let received = ReceivedSnapshot(
            disk: member.disk, clock: hosts[index].clock, directory: settings.nodeSettings().snapDirectory,
            message: message, bytes: bytes)
        switch try received.save(damage, &harm) {
        case .success(let path):
            member.handle(.peer(.snapshotReceived(message, path: path)))
            try injectInstallationFault(at: index)
            return true
        case .failure(let error):
            // Like a real transport, the receiver gives up. The leader is notified and sends another snapshot.
            trace.add("unsaved", [now, UInt64(index)], "\(hosts[index].name) \(error)")
            if error == .damaged { outcome.faultCounts["damaged snapshot rejected", default: 0] += 1 }
            return false
        }
    }

    // MARK: Peer requests

    private func receive(_ received: ReceivedPeerRequest, at index: Int) {
        guard let member = hosts[index].member, let sender = host(of: received.sender.rawValue),
            let clusterID = hosts[sender].member?.node.clusterID
        else { return }
        let number = takeToken().rawValue
        peerRequests[number] = received
        member.receive(received.request.kind.httpRequest(clusterID: clusterID), number)
    }

    /// Sends the response to a peer request.
    func respond(to number: UInt64, _ response: HTTPResponse, from host: SimulatedHost) {
        guard let received = peerRequests.removeValue(forKey: number) else { return }
        launch(
            ClusterPacket(content: .response(received.request, response), process: received.process), from: host,
            to: received.sender.rawValue, mayRepeat: false)
    }

    // MARK: Connections

    /// Notifies every member of its new and lost connections. A connection requires both directions and two running
    /// processes.
    func connect() {
        for host in hosts where host.isUp && !host.isPaused(at: now) {
            for peer in hosts where peer.id != host.id && peer.id != .none {
                let link = Link(from: host.id.rawValue, to: peer.id.rawValue)
                let back = Link(from: link.to, to: link.from)
                let isConnected =
                    peer.isUp && !peer.isPaused(at: now) && !network.isCut(link) && !network.isCut(back)
                if isConnected, connections.insert(link).inserted {
                    host.member?.handle(.peer(.connected(peer.id)))
                } else if !isConnected, connections.remove(link) != nil {
                    host.member?.handle(.peer(.disconnected(peer.id)))
                }
            }
        }
    }
}

/// A packet between members. It is immutable, and a class so that forwarding it does not copy the message.
package final class ClusterPacket {
    enum Content {
        case message(RaftMessage)
        /// A snapshot with its file. The token identifies the transfer when the result is reported to the sender.
        case snapshot(RaftMessage, Bytes, RequestToken)
        case request(PeerRequest)
        case response(PeerRequest, HTTPResponse)
    }

    let content: Content
    /// Start number of the process that sent the request or the snapshot. The result is reported only to this process,
    /// because later processes of the member use the same request numbers. A connection ends with its process.
    let process: Int

    init(content: Content, process: Int = 0) {
        self.content = content
        self.process = process
    }

    /// Adds the fields that identify the packet to a hash.
    func mix(into hash: inout TraceHash) {
        switch content {
        case .message(let message):
            hash.mix(Int(message.type.rawValue))
            hash.mix(message.term)
            hash.mix(message.logTerm)
            hash.mix(message.index)
            hash.mix(message.entries.count)
            hash.mix(message.commit)
            hash.mix(message.reject ? 1 : 0)
        case .snapshot(let message, let bytes, _):
            hash.mix(message.snapshot?.metadata.index ?? 0)
            hash.mix(bytes.count)
        case .request(let request), .response(let request, _): hash.mix(request.number)
        }
    }

    /// A description for the trace.
    var text: String {
        switch content {
        case .message(let message):
            "\(message.type.rawValue) term \(message.term) \(message.logTerm)/\(message.index) +\(message.entries.count) "
                + "commit \(message.commit) reject \(message.reject)"
        case .snapshot(let message, let bytes, _):
            "snapshot \(message.snapshot?.metadata.index ?? 0), \(bytes.count) bytes"
        case .request(let request): "request \(request.number) \(request.kind)"
        case .response(let request, let response): "response \(request.number) \(response.status)"
        }
    }
}
