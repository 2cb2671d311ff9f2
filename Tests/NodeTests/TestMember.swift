import Environment
import EtcdMessages
import Node
import Primitives
import RaftStorage
import SimulatedPlatform
import Store
import Testing

/// A member whose effects are executed when a test calls for it.
final class TestMember {
    struct Transfer {
        let to: MemberID
        let message: RaftMessage
        let snapshot: StoreSnapshot
        let token: RequestToken

        /// Returns the contents of the snapshot.
        func bytes() throws -> Bytes { try snapshot.read(offset: 0, count: snapshot.byteCount) }
    }

    let disk: SimulatedDisk
    let clock: SimulatedClock
    let node: Node
    /// The warnings of its start.
    let notes: [String]
    let writer: WALWriter
    var logJobs: [LogJob] = []
    var commitJob: CommitJob?
    var backupJobs: [BackupJob] = []
    var readJobs: [ReadJob] = []
    /// All opened snapshots for clients, in order.
    private(set) var snapshots: [(token: RequestToken, snapshot: StoreSnapshot)] = []
    /// All chunks of clients' snapshots, in order.
    private(set) var chunks: [(token: RequestToken, result: Result<SnapshotChunk, EtcdError>)] = []
    private(set) var events: [NodeEvent] = []
    /// All messages to other members in the order in which they were sent, until they are removed.
    var sent: [RaftMessage] = []
    var requests: [PeerRequest] = []
    var cancelledRequests: [UInt64] = []
    /// The other members in the last `peersChanged` effect.
    private(set) var peers: [Peer] = []
    /// All responses, in the order in which they were sent.
    private(set) var replies: [(token: RequestToken, result: Result<EncodedResponse, EtcdError>)] = []
    /// Large responses that the transport still uses; nil if it sends them at once.
    var unsent: [(token: RequestToken, response: LargeResponse)]?
    private(set) var discarded: [RequestToken] = []
    var readyStreams: [RequestToken] = []
    /// Snapshots from leaders that were not opened yet.
    var preparations: [SnapshotPreparation] = []
    var disposals: [StoreDisposal] = []
    /// Snapshots for other members, in order.
    private var transfers: [Transfer] = []
    private(set) var readyCount = 0
    private(set) var stops: [NodeError] = []
    /// Called with each effect that the node returns.
    var onEffect: ((NodeEffect) -> Void)?
    private var nextToken: UInt64 = 1
    private var entropy = SeededEntropy(seed: 1)

    static var settings: NodeSettings {
        var settings = NodeSettings(dataDirectory: "/data")
        settings.logSettings.segmentByteCount = 16_000
        return settings
    }

    /// Opens a data directory and starts the node, without executing its effects.
    init(
        disk: SimulatedDisk = SimulatedDisk(),
        clock: SimulatedClock = SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000),
        settings: NodeSettings = TestMember.settings, isStarted: Bool = true
    ) throws {
        self.disk = disk
        self.clock = clock
        let opened = try Node.open(
            disk: disk, settings: settings, monotonicNanoseconds: clock.monotonicNanoseconds(),
            unixNanoseconds: clock.unixNanoseconds())
        node = opened.node
        writer = opened.writer
        notes = opened.notes
        if isStarted {
            node.start()
            pump()
        }
    }

    /// Returns a member that is ready to serve.
    static func ready(
        disk: SimulatedDisk = SimulatedDisk(), settings: NodeSettings = TestMember.settings
    ) throws -> TestMember {
        let member = try TestMember(disk: disk, settings: settings)
        member.settle()
        #expect(member.readyCount == 1)
        return member
    }

    // MARK: Effects

    /// Collects the node's effects, which the test executes later.
    func pump() {
        var released: [LargeResponse] = []
        defer { for response in released { release(response) } }
        while let stream = node.responses.resumeStream() { readyStreams.append(stream) }
        for effect in node.takeEffects() {
            onEffect?(effect)
            switch effect {
            case .log(let job): logJobs.append(job)
            case .commit(let job):
                #expect(commitJob == nil, "only one commit at a time")
                commitJob = job
            case .read(let job): readJobs.append(job)
            case .backup(let job): backupJobs.append(job)
            case .hashPassword(let job): node.complete(job.run(hasher: SimulatedPasswordHasher(), entropy: &entropy))
            case .install(.prepare(let preparation)): preparations.append(preparation)
            case .install(.dispose(let disposal)): disposals.append(disposal)
            case .install(let job): node.complete(job.run(disk: disk))
            case .respondLarge(let token, let response) where unsent != nil: unsent?.append((token, response))
            case .respondLarge(let token, let response):
                replies.append(
                    (
                        token,
                        .success(EncodedResponse(revision: response.outline.revision, body: response.body.joined()))
                    ))
                released.append(response)
            case .discardResponses(let token): discarded.append(token)
            case .rangeWaits: break
            case .streamReady(let token): readyStreams.append(token)
            case .snapshotOpened(let token, let snapshot): snapshots.append((token, snapshot))
            case .snapshotChunk(let token, let result): chunks.append((token, result))
            case .event(let event): events.append(event)
            case .send(let messages): sent += messages
            case .sendSnapshot(let member, let message, let snapshot, let token):
                transfers.append(Transfer(to: member, message: message, snapshot: snapshot, token: token))
            case .peersChanged(let peers): self.peers = peers
            case .peerRequest(let request): requests.append(request)
            case .cancelPeerRequests(let numbers): cancelledRequests += numbers
            case .respond(let token, let result): replies.append((token, result))
            case .ready: readyCount += 1
            case .stop(let error): stops.append(error)
            }
        }
    }

    /// Reports that the transport has sent a large response.
    func release(_ response: LargeResponse) { complete(.charge(response.charge, .released)) }

    /// The reports of defragmentations.
    var defragmentations: [DefragmentationReport] {
        events.compactMap { if case .defragmentation(let progress) = $0 { progress } else { nil } }
    }

    /// The last entries of the installed snapshots.
    var installed: [LogIndex] {
        events.compactMap { if case .snapshotInstalled(let index) = $0 { index } else { nil } }
    }

    /// The reasons for which snapshots from leaders were rejected.
    var rejections: [String] {
        events.compactMap { if case .snapshotRejected(let reason) = $0 { reason } else { nil } }
    }

    /// Executes the next job of the log thread.
    func runLog() { complete(logJobs.removeFirst().run(disk: disk, writer: writer)) }

    /// Writes a batch to the log without reporting it to the node.
    func write(_ batch: LogBatch) throws {
        if case .failed(let error) = LogJob.batch(batch).run(disk: disk, writer: writer) { throw error }
    }

    /// Reports the result of a job to the node.
    func complete(_ result: JobResult) {
        node.complete(result)
        pump()
    }

    /// Executes one step of the commit in progress. Returns true if no commit is left.
    @discardableResult
    func stepStore() -> Bool {
        guard var job = commitJob.take() else { return true }
        if let result = job.step() { complete(result) } else { commitJob = job }
        return commitJob == nil
    }

    func runStore() {
        if var job = commitJob.take() { complete(job.run()) }
    }

    func runReader() { complete(readJobs.removeFirst().run()) }

    /// Returns the snapshots for other members since the last call.
    func takeTransfers() -> [Transfer] {
        defer { transfers = [] }
        return transfers
    }

    var hasInstallerJobs: Bool { !preparations.isEmpty || !disposals.isEmpty }

    /// Opens the next snapshot from a leader, or else executes the next disposal.
    func runInstaller() {
        if !preparations.isEmpty {
            complete(InstallJob.prepare(preparations.removeFirst()).run(disk: disk))
        } else if !disposals.isEmpty {
            runDisposal()
        }
    }

    func runDisposal() { complete(InstallJob.dispose(disposals.removeFirst()).run(disk: disk)) }

    func advance(milliseconds: UInt64) {
        // Like the event loop after each iteration: events until now must not get the later time.
        node.tick(now: clock.monotonicNanoseconds())
        clock.advance(nanoseconds: milliseconds * 1_000_000)
        node.tick(now: clock.monotonicNanoseconds())
        pump()
    }

    /// Executes all pending work until there is none left at the current time.
    func settle() {
        while stops.isEmpty {
            if !logJobs.isEmpty {
                runLog()
            } else if commitJob != nil {
                runStore()
            } else if !readJobs.isEmpty {
                runReader()
            } else if hasInstallerJobs {
                runInstaller()
            } else {
                return
            }
        }
    }

    /// Commits all applied entries to the backend.
    func commit() {
        settle()
        advance(milliseconds: 100)
        settle()
        #expect(node.store.committedIndex == node.store.appliedIndex)
    }

    // MARK: Clients

    func token() -> RequestToken {
        defer { nextToken += 1 }
        return RequestToken(rawValue: nextToken)
    }

    func propose(_ proposal: Proposal) -> RequestToken {
        let token = token()
        node.proposals.propose(proposal, token)
        pump()
        return token
    }

    @discardableResult
    func put(_ key: String, _ value: Bytes = [], lease: Int64 = 0) -> RequestToken {
        var request = PutRequest()
        request.key = Bytes(text: key)
        request.value = value
        request.lease = lease
        return propose(Proposal(.put, request))
    }

    func compact(_ revision: Int64, physical: Bool = false) -> RequestToken {
        var request = CompactionRequest()
        request.revision = revision
        request.physical = physical
        return propose(Proposal(.compaction, request))
    }

    func range(_ key: String, serializable: Bool = false) -> RequestToken {
        var request = RangeRequest()
        request.key = Bytes(text: key)
        request.serializable = serializable
        let token = token()
        node.reads.range(request, token)
        pump()
        return token
    }

    func hashKV(_ revision: Int64 = 0) -> RequestToken {
        let token = token()
        node.hashes.hashKV(revision: revision, token)
        pump()
        return token
    }

    /// Returns the response to a request, or nil if there is none yet.
    func reply(to token: RequestToken) -> Result<EncodedResponse, EtcdError>? {
        let found = replies.filter { $0.token == token }
        #expect(found.count <= 1, "a request has one response")
        return found.first?.result
    }

    func hasResponse(_ token: RequestToken) -> Bool { reply(to: token) != nil }

    func rangeResponse(to token: RequestToken) throws -> RangeResponse {
        try RangeResponse(decoding: #require(try reply(to: token)?.get()).body)
    }

    // MARK: Disk

    /// Returns the disk as it would be after a power failure now.
    func crashed(_ policy: CrashPolicy = .loseAllUnsynced) -> SimulatedDisk {
        var entropy = SeededEntropy(seed: UInt64(disk.operationCount))
        return disk.crashClone(policy, entropy: &entropy)
    }

    /// Returns the last index in the log on a disk.
    static func lastLogIndex(on disk: SimulatedDisk) throws -> UInt64 {
        let contents = try WALReader.readToAppend(
            disk: disk, directory: "/data/member/wal",
            from: WALReader.validSnapshots(disk: disk, directory: "/data/member/wal").last)
        return contents.lastIndex.rawValue
    }

    /// Returns the last hard state in the log on a disk.
    static func hardState(on disk: SimulatedDisk) throws -> HardState {
        try WALReader.readToAppend(
            disk: disk, directory: "/data/member/wal",
            from: WALReader.validSnapshots(disk: disk, directory: "/data/member/wal").last
        ).hardState
    }

    /// Opens the backend on a disk.
    static func withStore<Result>(on disk: SimulatedDisk, _ body: (Store) throws -> Result) throws -> Result {
        let store = try Store.open(disk: disk, path: "/data/member/snap/db")
        defer { store.close() }
        return try body(store)
    }

    func close() {
        node.close()
        writer.close()
    }
}

extension Store {
    /// Returns the number of records in a bucket.
    func recordCount(_ bucket: Bucket) throws -> Int {
        var count = 0
        try scan(bucket, from: [], to: nil) { _, _ in
            count += 1
            return true
        }
        return count
    }
}
