internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import RaftStorage
internal import SimulatedPlatform
internal import Store

/// A member whose log syncs once per round, while a greedy client fills its capacity and its quota. No operator helps.
///
/// Each client writes increasing numbers to its own key. `ReadFlood` and `LockFlood` send the other kinds of requests.
/// `ResponseHoarding` follows on a new member. The rules:
/// * No acknowledged write is lost, and no write that was rejected because of overload is executed.
/// * The other clients are never rejected because of overload, and wait only a few rounds.
/// * Every client can write again soon after the space has run out.
/// * The pending proposals stay within their limit.
/// * Only a few waiting reads keep a view of the database.
struct OverloadSimulation {
    private static let roundNanoseconds: UInt64 = 20_000_000
    private static let maxWaitingRoundCount = 6
    private static let maxRoundCountWithoutSpace = 500
    /// The views of 16 waiting ranges, and those of the backend itself during a defragmentation.
    private static let maxIdleViewCount = 16 + 4
    private static let greedyClient = 0

    var trace = SimulationTrace()
    private let settings: OverloadRun.Settings
    private var entropy: SeededEntropy
    private var member: SimulatedMember
    private var reads: ReadFlood
    private var locks: LockFlood
    private var round = 0
    private var lastNumber: UInt64 = 0
    private var pending: [CallNumber: (client: Int, round: Int)] = [:]
    /// The last acknowledged write of each client.
    private var acknowledged: [(number: UInt64, revision: Int64, round: Int)]
    private var rejected: Set<UInt64> = []
    private var counts: [String: Int] = [:]

    init(seed: UInt64, settings: OverloadRun.Settings) throws(SimulationFailure) {
        self.settings = settings
        entropy = SeededEntropy(seed: ~seed)
        acknowledged = Array(repeating: (0, 0, 0), count: 1 + settings.clientCount)
        member = try Self.start(SimulatedDisk(), SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000), settings)
        reads = ReadFlood(
            requestCount: settings.readFloodCount, listCount: settings.listFloodCount, entropy: entropy.split())
        locks = LockFlood(requestCount: settings.lockFloodCount)
        for put in ReadFlood.records {
            member.call(.put, put, CallNumber(rawValue: 0))
            while let actor = member.runnableActors.first { member.run(actor) }
        }
        _ = try member.takeResults()
    }

    private static func start(_ disk: SimulatedDisk, _ clock: SimulatedClock, _ settings: OverloadRun.Settings)
        throws(SimulationFailure) -> SimulatedMember
    {
        var node = NodeSettings(dataDirectory: "/data")
        (node.logSettings.segmentByteCount, node.snapshotEntryCount, node.quotaByteCount) = (
            500_000, 200, Int64(settings.quotaByteCount)
        )
        (node.space.reservePercent, node.space.countsUsedSpace) = (settings.reservePercent, settings.reservePercent > 0)
        (node.space.retainedRevisionCount, node.space.defragmentationPercent, node.space.disarmsAlarm) = (20, 30, true)
        node.maxPendingWriteByteCount = settings.proposalByteCount
        node.maxDeletionByteCount = 100 * ReadFlood.recordCount
        node.maxAlarmWaitingByteCount = LockFlood.maxAlarmWaitingByteCount
        node.rangeSlice = RangeBudget(byteCount: settings.sliceByteCount, keyCount: settings.sliceKeyCount)
        node.responses.maxByteCount = settings.responseByteCount
        node.responses.pacedByteCount = settings.responseByteCount / 4
        node.responses.amplifiedByteCount = settings.responseByteCount / 4
        node.responses.minByteCount = 2000
        node.responses.readNanoseconds = 2 * roundNanoseconds
        node.responses.loanNanoseconds = 10 * roundNanoseconds
        var services = EtcdServicesSettings()
        services.capacityByteCount = settings.capacityByteCount
        services.maxUnadmittedByteCount = LockFlood.maxUnadmittedByteCount
        do throws(NodeError) {
            let member = try SimulatedMember(
                disk: disk, clock: clock, settings: node, frontEndCount: settings.frontEndCount,
                gateway: .init(percent: settings.gatewayPercent), services: services)
            member.settle()
            return member
        } catch {
            throw SimulationFailure("the member does not start: \(error)")
        }
    }

    mutating func run() throws(SimulationFailure) -> RunOutcome {
        let crashes = Set(
            (0..<settings.crashCount).map { _ in entropy.below(settings.roundCount) } + [settings.roundCount - 1])
        while round < settings.roundCount {
            for _ in 0..<settings.floodCount { put(Self.greedyClient, byteCount: 4000 + entropy.below(8000)) }
            for client in acknowledged.indices.dropFirst()
            where !pending.values.contains(where: { $0.client == client }) {
                put(client, byteCount: 0)
            }
            reads.send(to: member, round: round)
            try locks.send(to: member, round: round)
            try checkProposals()
            member.advance(nanoseconds: Self.roundNanoseconds)
            if member.savesSnapshotNext { member.run(.log) }
            for actor in member.runnableActors where actor != .clients { member.run(actor) }
            for _ in 0..<100 where member.isRunnable(.reader) {
                try member.runReader()
                try checkViews()
            }
            for _ in 0..<entropy.below(100) where member.isRunnable(.store) { member.run(.store) }
            try checkResults()
            try reads.check(member, round: round)
            if crashes.contains(round) { try crash() }
            round += 1
        }
        try checkShares()
        return RunOutcome(
            traceHash: trace.hash, virtualNanoseconds: member.clock.monotonicNanoseconds(), leastNanoseconds: 0,
            operationCount: Int(lastNumber),
            faultCounts: ["crash": crashes.count], counts: counts.merging(reads.counts, uniquingKeysWith: +))
    }

    private func checkShares() throws(SimulationFailure) {
        var settings = settings
        // All clients of the gateway have the same name.
        settings.gatewayPercent = 0
        var hoarding = ResponseHoarding(member: try Self.start(SimulatedDisk(), member.clock, settings))
        try hoarding.run()
    }

    private mutating func put(_ client: Int, byteCount: Int) {
        lastNumber += 1
        var request = PutRequest()
        (request.key, request.value) = (
            Bytes(text: "\(client)"), Bytes(bigEndian: lastNumber) + Bytes(repeating: 1, count: byteCount)
        )
        pending[CallNumber(rawValue: lastNumber)] = (client, round)
        member.call(.put, request, CallNumber(rawValue: lastNumber), as: .certificate(request.key))
    }

    /// Small proposals have twice the room, and the last of them may exceed it.
    private func checkProposals() throws(SimulationFailure) {
        let byteCount = member.node.proposals.writeByteCount
        guard byteCount <= 2 * settings.proposalByteCount + 2000 else {
            throw SimulationFailure("proposals use \(byteCount) bytes, with a limit of \(settings.proposalByteCount)")
        }
    }

    private func checkViews() throws(SimulationFailure) {
        let count = member.node.store.openViewCount - member.readJobCount - member.transport.unread.lentCount
        if count > Self.maxIdleViewCount { throw SimulationFailure("\(count) views belong to no job or response") }
    }

    private mutating func checkResults() throws(SimulationFailure) {
        for (number, result) in try member.takeResults() {
            if try locks.check(number, result) { continue }
            if try reads.check(number, result, round: round) { continue }
            guard let client = pending.removeValue(forKey: number)?.client else {
                throw SimulationFailure("a second response")
            }
            trace.add("result", [UInt64(round), number.rawValue], "round \(round), client \(client): \(result)")
            switch result {
            case .success(let response):
                if response.revision > acknowledged[client].revision {
                    acknowledged[client] = (number.rawValue, response.revision, round)
                }
                counts["acknowledged writes", default: 0] += 1
            case .failure(.overloaded) where client == Self.greedyClient,
                .failure(.tooManyRequests) where client == Self.greedyClient:
                rejected.insert(number.rawValue)
                counts["writes rejected for overload", default: 0] += 1
            case .failure(.noSpace) where client == Self.greedyClient || settings.reservePercent == 0:
                counts["writes without space", default: 0] += 1
            case .failure(let error): throw SimulationFailure("client \(client) was rejected: \(error)")
            }
        }
        if pending.values.contains(where: {
            $0.client != Self.greedyClient && round - $0.round > Self.maxWaitingRoundCount
        }) {
            throw SimulationFailure("a client waits for too long")
        }
        if let client = acknowledged.firstIndex(where: { round - $0.round > Self.maxRoundCountWithoutSpace }) {
            let store = member.node.store
            throw SimulationFailure(
                "client \(client) cannot write for too long; \(store.sizeInUseByteCount) of \(store.sizeByteCount) bytes are in use, with \(store.openViewCount) views"
            )
        }
    }

    private mutating func crash() throws(SimulationFailure) {
        member = try Self.start(member.disk.crashClone(.loseAllUnsynced, entropy: &entropy), member.clock, settings)
        pending = [:]
        reads.crashed(round: round)
        locks.crashed()
        for (client, write) in acknowledged.enumerated() {
            let record = member.record(of: Bytes(text: "\(client)"))
            let number = record.flatMap { UInt64(bigEndianBytes: Bytes($0.value.prefix(8))) } ?? 0
            // Writes through the gateway and through gRPC wait in different queues, so only revisions have an order.
            guard number == write.number || record?.modRevision ?? 0 > write.revision, !rejected.contains(number) else {
                throw SimulationFailure(
                    "the key of client \(client) has write \(number) after write \(write.number) was acknowledged")
            }
        }
    }
}

/// The simulation of an overloaded member with little space, for `martlet-sim`.
package enum OverloadRun: SeededRun {
    /// The load and the limits of a run.
    package struct Settings: DrawnSettings {
        var roundCount = 1000
        var crashCount: Int
        /// Number of clients that send one request at a time.
        var clientCount: Int
        /// Number of requests that the greedy client sends in each round.
        var floodCount: Int
        var capacityByteCount: Int
        var quotaByteCount: Int
        /// With a reserve, only used space counts, and small writes must always succeed. Otherwise the member raises
        /// alarms.
        var reservePercent: Int
        var frontEndCount: Int
        var gatewayPercent: Int
        /// Number of requests for records in each round of a burst, and the budget for their responses.
        var readFloodCount: Int
        var responseByteCount: Int
        /// Number of lists with which each of four further clients starts a burst.
        var listFloodCount: Int
        /// Number of locks, and of campaigns, in each round of a burst.
        var lockFloodCount: Int
        /// The size of a slice of a range. With a small slice, a list needs several jobs.
        var sliceByteCount: Int
        var sliceKeyCount: Int
        /// The limit for pending writes. In half of the seeds, it can be reached before the capacity.
        var proposalByteCount: Int

        package init(seed: UInt64) {
            var entropy = SeededEntropy(seed: seed)
            crashCount = entropy.below(6)
            clientCount = 1 + entropy.below(5)
            floodCount = 20 + entropy.below(20)
            capacityByteCount = 100_000 + entropy.below(100_000)
            quotaByteCount = 3_000_000 + entropy.below(1_000_000)
            reservePercent = 50 * entropy.below(2)
            frontEndCount = 1 + entropy.below(3)
            gatewayPercent = [0, 10][entropy.below(2)]
            readFloodCount = 1 + entropy.below(6)
            responseByteCount = 120_000 + entropy.below(200_000)
            proposalByteCount = [20_000, capacityByteCount][entropy.below(2)]
            listFloodCount = [0, 10, 40][entropy.below(3)]
            sliceByteCount = [100, 1000][entropy.below(2)]
            sliceKeyCount = [1, RangeBudget.slice.keyCount][entropy.below(2)]
            // The lists then wait in the node instead of the queue of admission.
            if entropy.below(3) == 0 { capacityByteCount *= 20 }
            lockFloodCount = [0, 2, 10][entropy.below(3)]
        }

        package static var fields: [SettingField<Self>] {
            [
                .init("rounds", \.roundCount, smallest: 1), .init("crashes", \.crashCount, smallest: 0),
                .init("clients", \.clientCount, smallest: 1), .init("flood", \.floodCount, smallest: 0),
                .init("capacity-bytes", \.capacityByteCount), .init("quota-bytes", \.quotaByteCount),
                .init("reserve-percent", \.reservePercent), .init("front-ends", \.frontEndCount),
                .init("gateway-percent", \.gatewayPercent, smallest: 0),
                .init("read-flood", \.readFloodCount, smallest: 0),
                .init("response-bytes", \.responseByteCount), .init("proposal-bytes", \.proposalByteCount),
                .init("list-flood", \.listFloodCount, smallest: 0),
                .init("lock-flood", \.lockFloodCount, smallest: 0),
                .init("slice-bytes", \.sliceByteCount), .init("slice-keys", \.sliceKeyCount),
            ]
        }
    }

    package static func run(seed: UInt64, settings: Settings, traceOutput: TraceOutput) throws(SimulationFailure)
        -> RunOutcome
    {
        var simulation = try OverloadSimulation(seed: seed, settings: settings)
        simulation.trace.setTraceOutput(traceOutput)
        return try simulation.run()
    }
}
