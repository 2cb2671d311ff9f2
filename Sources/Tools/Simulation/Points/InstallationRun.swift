internal import Apply
internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Raft
internal import RaftStorage
internal import Replica
internal import SimulatedPlatform
internal import Store

/// Two members. The second one was down for so long that the first has compacted the entries it needs. It receives a
/// snapshot, then continues with the log. Meanwhile a client puts one key after another.
///
/// The second member is a learner, so that the first can commit entries without it.
final class InstallationRun {
    /// A packet between the members.
    private enum Packet {
        case message(RaftMessage)
        case snapshot(RaftMessage, Bytes, RequestToken)
        case handleResult(UInt64, PeerResponse)
    }

    enum Ending {
        case finished
        /// A member stopped or did not start.
        case stopped(index: Int, NodeError)
    }

    /// The disks of the sender and the receiver. They keep the data of members that stopped.
    private(set) var disks: [SimulatedDisk]
    private(set) var settings: [NodeSettings]
    /// The sender's backend file at the time when the receiver went down.
    private(set) var earlierStore: Bytes?
    private var members: [SimulatedMember?] = [nil, nil]
    private let clock: SimulatedClock
    private var packets: [(to: Int, packet: Packet)] = []
    private var schedule: SeededEntropy
    /// The expected state after each put, by revision. The first is the empty store.
    private var models: [KeyValueModel]
    /// Revision of the last acknowledged put.
    private var acknowledgedRevision: Int64 = 1
    private var awaitsReply = false
    private var putsLeft = 0

    private static let token = CallNumber(rawValue: 1)
    private static let memberToken = CallNumber(rawValue: 2)
    /// Token of requests that never receive a response.
    private static let lostToken = CallNumber(rawValue: 3)

    private init(disks: [SimulatedDisk], settings: [NodeSettings], models: [KeyValueModel], seed: UInt64) {
        self.disks = disks
        self.settings = settings
        self.models = models
        acknowledgedRevision = models[models.count - 1].revision
        schedule = SeededEntropy(seed: seed)
        clock = SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000)
    }

    // MARK: Preparation

    /// Returns a run with two stopped members, the second of which lacks most entries.
    ///
    /// - Parameter isOverLog: If true, the second member has more entries than the first, and none of the additional
    ///   ones was committed.
    static func prepared(seed: UInt64, isOverLog: Bool = false) throws(SimulationFailure) -> InstallationRun {
        var shape = SimulationSettings()
        shape.snapshotEntryCount = 10
        shape.commitChangeCount = 12
        shape.segmentByteCount = 4_000
        shape.keptSegmentCount = 1
        var settings = shape.nodeSettings()
        settings.snapshotCatchUpEntryCount = 2
        settings.name = "m1"
        settings.peerURLs = ["http://m1:2380"]
        let run = InstallationRun(
            disks: [SimulatedDisk(seed: seed), SimulatedDisk(seed: seed + 1)], settings: [settings, settings],
            models: [KeyValueModel()], seed: seed)
        try run.startOrThrow(0)
        try run.puts(4)
        try run.addReceiver()
        try run.startOrThrow(1)
        try run.puts(8)
        try run.until("the receiver has it all") { $0.isCaughtUp && $0.isIdle }
        try run.wait(milliseconds: 300)
        run.earlierStore = run.disks[0].contents(of: settings.storePath)
        if isOverLog { try run.leaveLongerLog() } else { run.end(1) }
        try run.puts(40)
        try run.wait(milliseconds: 300)
        run.end(0)
        return run.successor(.keepAll, seed: seed)
    }

    /// Replicates entries to the receiver's disk before they reach the sender's own disk. The sender then loses power
    /// and starts a new term without them.
    private func leaveLongerLog() throws(SimulationFailure) {
        for number in 0..<90 {
            var request = PutRequest()
            (request.key, request.value) = (Workload.key(number % 7), Bytes(repeating: 7, count: 100))
            members[0]?.call(.put, request, Self.lostToken)
            collect()
            while !packets.isEmpty {
                try deliver()
                while let receiver = members[1], receiver.isRunnable(.log) { receiver.run(.log) }
                collect()
            }
        }
        disks[0] = disks[0].crashClone(.loseAllUnsynced, entropy: &schedule)
        end(0)
        end(1)
        try startOrThrow(0)
    }

    private func addReceiver() throws(SimulationFailure) {
        var request = MemberAddRequest()
        request.peerURLs = [Bytes(text: "http://m2:2380")]
        request.isLearner = true
        members[0]?.call(.memberAdd, request, Self.memberToken)
        try until("the sender knows the receiver") { $0.members[0]?.node.applier.cluster.members.count == 2 }
        guard let node = members[0]?.node else { unreachable("it runs") }
        let known = node.applier.cluster.members.map { member in
            var member = member
            if member.isLearner { member.name = Bytes(text: "m2") }
            return member
        }
        settings[1].name = "m2"
        settings[1].peerURLs = ["http://m2:2380"]
        settings[1].clusterStart = .join(node.clusterID, known)
    }

    /// Returns a run that continues after a crash of both machines. It shares no state with this one.
    func successor(_ policy: CrashPolicy, seed: UInt64) -> InstallationRun {
        var entropy = SeededEntropy(seed: seed)
        let next = InstallationRun(
            disks: disks.map { $0.crashClone(policy, entropy: &entropy) }, settings: settings, models: models,
            seed: entropy.next())
        next.acknowledgedRevision = acknowledgedRevision
        next.earlierStore = earlierStore
        return next
    }

    // MARK: Running

    /// Starts both members, puts more keys, and runs until the receiver has caught up with the sender.
    func run(putCount: Int) throws(SimulationFailure) -> Ending {
        for index in members.indices {
            if let error = try start(index) { return .stopped(index: index, error) }
        }
        putsLeft = putCount
        for _ in 0..<20_000 {
            if let stopped = try step() { return .stopped(index: stopped.index, stopped.error) }
            if putsLeft == 0, !awaitsReply, isCaughtUp, isIdle {
                return try check()
            }
        }
        throw SimulationFailure(
            "the receiver is at \(describe(1)), the sender at \(describe(0)), and nothing comes of it")
    }

    private func describe(_ index: Int) -> String {
        members[index].map { "\($0.node.state.raft.log.appliedIndex)" } ?? "no entry"
    }

    private var isCaughtUp: Bool {
        guard let sender = members[0], let receiver = members[1] else { return false }
        return receiver.node.state.raft.log.appliedIndex == sender.node.state.raft.log.appliedIndex
    }

    private var isIdle: Bool { packets.isEmpty && members.allSatisfy { $0?.runnableActors.isEmpty ?? true } }

    private func until(
        _ what: String, _ isDone: (InstallationRun) -> Bool
    ) throws(SimulationFailure) {
        for _ in 0..<20_000 {
            if isDone(self) { return }
            if let stopped = try step() {
                throw SimulationFailure("a member stopped without a fault: \(stopped.error)")
            }
        }
        throw SimulationFailure("never: \(what)")
    }

    private func puts(_ count: Int) throws(SimulationFailure) {
        putsLeft = count
        try until("all is put") { $0.putsLeft == 0 && !$0.awaitsReply }
    }

    private func wait(milliseconds: UInt64) throws(SimulationFailure) {
        let end = clock.monotonicNanoseconds() + milliseconds * 1_000_000
        try until("time passes") { $0.clock.monotonicNanoseconds() >= end && $0.isIdle }
    }

    // MARK: Members

    private func startOrThrow(_ index: Int) throws(SimulationFailure) {
        if let error = try start(index) { throw SimulationFailure("a member does not start: \(error)") }
    }

    /// Starts a member and compares its state with the puts.
    ///
    /// - Returns: The error of a member that does not start; otherwise nil.
    private func start(_ index: Int) throws(SimulationFailure) -> NodeError? {
        let member: SimulatedMember
        do throws(NodeError) {
            member = try SimulatedMember(disk: disks[index], clock: clock, settings: settings[index])
        } catch {
            return error
        }
        members[index] = member
        try RestartAudit.check(member, settings[index])
        // The sender is the only voter. All entries in its log are therefore committed, which it determines once it is
        // leader again.
        if index == 0 { member.settle() }
        if let error = member.stopError { return error }
        try check(member, index)
        guard let sender = members[0], let receiver = members[1] else { return nil }
        sender.handle(.peer(.connected(receiver.node.memberID)))
        receiver.handle(.peer(.connected(sender.node.memberID)))
        return nil
    }

    /// Compares a member's state with the puts.
    func check(_ member: SimulatedMember, _ index: Int) throws(SimulationFailure) {
        let state = try RecoveredState(member.node)
        let revision = Int(state.revision)
        guard revision <= models.count, state.matches(models[revision - 1]) else {
            throw SimulationFailure("a member has wrong keys at revision \(state.revision)")
        }
        guard index == 0 else { return }
        guard state.revision >= acknowledgedRevision else {
            throw SimulationFailure("the put at \(acknowledgedRevision) was acknowledged, and is lost")
        }
        // Puts that are missing were never acknowledged and never will be.
        models.removeLast(models.count - revision)
        awaitsReply = false
    }

    private func end(_ index: Int) {
        members[index]?.close()
        members[index] = nil
        packets = []
    }

    // MARK: Events

    private func step() throws(SimulationFailure) -> (index: Int, error: NodeError)? {
        collect()
        if let sender = members[0], sender.isReady, !awaitsReply, putsLeft > 0, schedule.below(4) == 0 { put(sender) }
        var choices: [() throws(SimulationFailure) -> Void] = []
        if !packets.isEmpty { choices.append(deliver) }
        for member in members.compactMap(\.self) {
            for actor in member.runnableActors { choices.append { member.run(actor) } }
        }
        if choices.isEmpty || schedule.below(10) == 0 {
            clock.advance(nanoseconds: 5_000_000)
            for member in members { member?.tick() }
        } else {
            try choices[schedule.below(choices.count)]()
        }
        try takeReplies()
        for (index, member) in members.enumerated() {
            if let error = member?.stopError { return (index, error) }
        }
        return nil
    }

    private func put(_ sender: SimulatedMember) {
        let last = models[models.count - 1]
        var request = PutRequest()
        request.key = Workload.key(models.count % 7)
        request.value = Bytes(repeating: UInt8(truncatingIfNeeded: models.count), count: 300)
        models.append(last.put(request).next)
        awaitsReply = true
        putsLeft -= 1
        sender.call(.put, request, Self.token)
    }

    private func takeReplies() throws(SimulationFailure) {
        for (token, result) in try members[0]?.takeResults() ?? [] where token == Self.token {
            guard case .success(let reply) = result, awaitsReply, reply.revision == Int64(models.count) else {
                throw SimulationFailure("unexpected result of a put: \(result)")
            }
            acknowledgedRevision = reply.revision
            awaitsReply = false
        }
    }

    private func collect() {
        for (index, member) in members.enumerated() {
            guard let member else { continue }
            let outgoing = member.takeOutgoing()
            let other = 1 - index
            for message in outgoing.messages { packets.append((other, .message(message))) }
            for request in outgoing.requests {
                guard case .version = request.kind, members[other] != nil else {
                    member.handle(.peer(.responded(request.number, .failure(.unreachable("no such member")))))
                    continue
                }
                packets.append((index, .handleResult(request.number, .version(server: "3.6.14", cluster: "3.6.0"))))
            }
            for (_, message, snapshot, token) in outgoing.snapshots {
                let bytes = (try? snapshot.read(offset: 0, count: snapshot.byteCount)) ?? []
                packets.append((other, .snapshot(message, bytes, token)))
            }
        }
    }

    private func deliver() throws(SimulationFailure) {
        let (index, packet) = packets.removeFirst()
        let (receiver, sender) = (members[index], members[1 - index])
        switch packet {
        case .message(let message):
            if let receiver {
                receiver.handle(.peer(.messages([message], byteCount: 0)))
            } else {
                sender?.handle(.peer(.unreachable(MemberID(message.to))))
            }
        case .handleResult(let number, let answer):
            receiver?.handle(.peer(.responded(number, .success(answer))))
        case .snapshot(let message, let bytes, let token):
            var path: String?
            if let receiver {
                let received = ReceivedSnapshot(
                    disk: receiver.disk, clock: clock, directory: settings[index].snapDirectory, message: message,
                    bytes: bytes)
                path = try? received.save(nil, &schedule).get()
            }
            if let path { receiver?.handle(.peer(.snapshotReceived(message, path: path))) }
            sender?.handle(.peer(.snapshotSent(token, MemberID(message.to), succeeded: path != nil)))
        }
    }

    // MARK: Final checks

    private func check() throws(SimulationFailure) -> Ending {
        var hashes: [UInt32] = []
        for (index, member) in members.enumerated() {
            guard let member else { continue }
            try check(member, index)
            let state = try RecoveredState(member.node)
            guard state.revision == Int64(models.count) else {
                throw SimulationFailure("a member is at revision \(state.revision), not \(models.count)")
            }
            hashes.append(try member.hashNow(revision: state.revision).hash)
            // During a commit, some pages are neither free nor reachable.
            while member.runnableActors.contains(.store) { member.run(.store) }
            if let error = member.stopError { return .stopped(index: index, error) }
            do throws(StoreError) {
                try member.node.store.check()
            } catch {
                throw SimulationFailure("a member's file is not sound: \(error)")
            }
        }
        guard hashes[0] == hashes[1] else { throw SimulationFailure("the members' hashes are \(hashes)") }
        for member in members { member?.close() }
        return .finished
    }
}
