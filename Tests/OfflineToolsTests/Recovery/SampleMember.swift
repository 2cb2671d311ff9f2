import Apply
import Environment
import EtcdMessages
import MVCC
import Node
import Primitives
import RaftStorage
import SimulatedPlatform
import Store

/// The only member of a cluster, on a simulated disk.
final class SampleMember {
    /// The state that clients can read.
    struct State: Equatable {
        var revision: Int64
        var hash: UInt32
        var leases: [LeaseID]
        var members: [ClusterMember]
        var userCount: Int
    }

    let disk: SimulatedDisk
    let settings: NodeSettings
    private let clock = SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000)
    private let opened: Node.Opened
    private var logJobs: [LogJob] = []
    private var commitJobs: [CommitJob] = []
    private var readJobs: [ReadJob] = []
    private var failure: NodeError?
    private var nextToken: UInt64 = 1

    private var node: Node { opened.node }

    /// Small limits, so that a few entries cause snapshots and new segments.
    static var settings: NodeSettings {
        var settings = NodeSettings(dataDirectory: "/data")
        settings.logSettings.segmentByteCount = 16_000
        settings.snapshotEntryCount = 40
        settings.snapshotCatchUpEntryCount = 5
        settings.maxWALCount = 2
        settings.maxSnapshotCount = 2
        return settings
    }

    init(disk: SimulatedDisk = SimulatedDisk(), settings: NodeSettings = settings) throws {
        self.disk = disk
        self.settings = settings
        opened = try Node.open(
            disk: disk, settings: settings, monotonicNanoseconds: clock.monotonicNanoseconds(),
            unixNanoseconds: clock.unixNanoseconds())
        node.start()
        try settle()
    }

    func close() {
        node.close()
        opened.writer.close()
    }

    /// Executes all effects until none is left.
    func settle() throws {
        while true {
            for effect in node.takeEffects() {
                switch effect {
                case .log(let job): logJobs.append(job)
                case .commit(let job): commitJobs.append(job)
                case .read(let job): readJobs.append(job)
                case .stop(let error): throw error
                default: break
                }
            }
            if !logJobs.isEmpty {
                node.complete(logJobs.removeFirst().run(disk: disk, writer: opened.writer))
            } else if !commitJobs.isEmpty {
                var job = commitJobs.removeFirst()
                node.complete(job.run())
            } else if !readJobs.isEmpty {
                node.complete(readJobs.removeFirst().run())
            } else {
                return
            }
        }
    }

    func wait(milliseconds: UInt64) throws {
        clock.advance(nanoseconds: milliseconds * 1_000_000)
        node.tick(now: clock.monotonicNanoseconds())
        try settle()
    }

    func propose(_ field: Proposal.Field, _ request: some EtcdMessage) throws {
        node.proposals.propose(Proposal(field, request), RequestToken(rawValue: nextToken))
        nextToken += 1
        try settle()
    }

    func put(_ key: String, _ value: Bytes, lease: Int64 = 0) throws {
        var request = PutRequest()
        (request.key, request.value, request.lease) = (Bytes(text: key), value, lease)
        try propose(.put, request)
    }

    func state() throws -> State {
        let job = node.mvcc.beginCurrentHashKV()
        defer { node.mvcc.release(job) }
        var userCount = 0
        try node.store.scan(.authUsers, from: [], to: nil) { _, _ in
            userCount += 1
            return true
        }
        return State(
            revision: node.mvcc.currentRevision, hash: try job.run().hash, leases: node.applier.leases.leaseIDs,
            members: node.applier.cluster.members, userCount: userCount)
    }

    // MARK: Samples

    /// Writes keys with several versions, deletions, leases, a user and a compaction.
    func fill(seed: UInt64, count: Int) throws {
        var entropy = SeededEntropy(seed: seed)
        for number in 0..<count {
            switch Int.random(in: 0..<20, using: &entropy) {
            case 0:
                var request = DeleteRangeRequest()
                request.key = Bytes(text: "key \(Int.random(in: 0..<40, using: &entropy))")
                try propose(.deleteRange, request)
            case 1:
                var request = LeaseGrantRequest()
                (request.id, request.ttl) = (Int64(number + 1), 3600)
                try propose(.leaseGrant, request)
                try put("leased \(number)", [1], lease: Int64(number + 1))
            case 2: try put("large \(number)", Bytes(repeating: UInt8(truncatingIfNeeded: number), count: 6000))
            default:
                try put(
                    "key \(Int.random(in: 0..<40, using: &entropy))",
                    Bytes(repeating: UInt8(truncatingIfNeeded: number), count: 60))
            }
            if number % 10 == 9 { try wait(milliseconds: 100) }
        }
        var compaction = CompactionRequest()
        compaction.revision = node.mvcc.currentRevision - 30
        try propose(.compaction, compaction)
        try wait(milliseconds: 100)
        try wait(milliseconds: 100)
    }

    /// Returns the disk of a stopped member.
    static func stoppedDisk(_ disk: SimulatedDisk) -> SimulatedDisk {
        var entropy = SeededEntropy(seed: 0)
        return disk.crashClone(.keepAll, entropy: &entropy)
    }
}
