internal import Edge
internal import EtcdMessages
internal import HTTP
internal import NIOCore
internal import Node
internal import Platform
internal import Primitives
internal import Replica

/// The state of the transport. Used only on its event loop.
final class PeerHub {
    let settings: PeerTransportSettings
    let loop: any EventLoop
    let sink: @Sendable (PeerEvent) -> Void
    let counts: PeerCounts
    let client: HTTPClient
    /// Reads and writes snapshot files.
    let diskWorker: Worker<@Sendable () -> Void>
    let decoder = MessageDecoder()

    /// Identity of this member; nil until `start`.
    private(set) var identity: PeerIdentity?
    private(set) var directory = PeerDirectory()
    private var links: [MemberID: PeerLink] = [:]
    private var remotes: [MemberID: PeerLink] = [:]
    private var snapshotsInProgress: [ObjectIdentifier: SnapshotSending] = [:]
    /// The receptions that have a temporary file and wait for more data.
    var incompleteSnapshots: [ObjectIdentifier: SnapshotReception] = [:]
    /// Memory in bytes of the received parts of all snapshots that wait for the disk.
    var unwrittenByteCount = 0
    var isSnapshotDiskBehind: Bool { unwrittenByteCount > settings.maxUnwrittenByteCount }
    /// Size of the received messages that the core has not processed yet, in bytes.
    private var unprocessedByteCount = 0
    private var pausedReaders: [(StreamReaderHandler, ChannelHandlerContext)] = []
    private(set) var isStopped = false
    private var hasReportedRemoval = false
    private var nextFileNumber = 0
    private var formerLeaderTimer: Scheduled<Void>?

    /// Buffer for encoding stream data.
    var output: Bytes = []
    var sections = EntrySections()
    /// Maximum capacity of `output` that is kept, in bytes.
    private static let retainedOutputByteCount = 1 << 20

    init(
        settings: PeerTransportSettings, poller: Poller, dialer: Dialer, counts: PeerCounts,
        sink: @escaping @Sendable (PeerEvent) -> Void
    ) {
        self.settings = settings
        loop = poller
        self.counts = counts
        self.sink = sink
        client = HTTPClient(on: poller, dialer: dialer, maxIdleCount: settings.maxIdleConnectionCount)
        diskWorker = Worker(name: "peer-disk") { { job, _ in job() } }
    }

    func log(
        _ level: PeerLogLine.Level, _ message: String, _ fields: @autoclosure () -> [(name: String, text: String)] = []
    ) {
        settings.log(PeerLogLine(level, message, fields()))
    }

    // MARK: Lifecycle

    func start(_ identity: PeerIdentity) {
        self.identity = identity
    }

    func stop() {
        isStopped = true
        for link in links.values { link.stop() }
        for link in remotes.values { link.stop() }
        links = [:]
        remotes = [:]
        for snapshot in snapshotsInProgress.values { snapshot.stop() }
        snapshotsInProgress = [:]
        formerLeaderTimer?.cancel()
        client.stop()
        // The worker must remove their files before it stops, but their connections close later.
        for snapshot in incompleteSnapshots.values { snapshot.cancel() }
        diskWorker.stop()
    }

    // MARK: Members

    func setPeers(_ peers: [Peer], removed: [MemberID]) {
        guard !isStopped, let identity else { return }
        let others = peers.filter { $0.id != identity.memberID }
        directory = PeerDirectory(members: Set(others.map(\.id)), removed: Set(removed))
        for (id, link) in links where !directory.members.contains(id) {
            links[id] = nil
            link.stop()
            log(.info, "removed remote peer", link.fields())
        }
        for (id, remote) in remotes where directory.removed.contains(id) {
            remotes[id] = nil
            remote.stop()
        }
        for peer in others {
            if let remote = remotes.removeValue(forKey: peer.id) { remote.stop() }
            if let link = links[peer.id] {
                link.update(peerURLs: peer.peerURLs)
            } else {
                let link = PeerLink(id: peer.id, peerURLs: peer.peerURLs, hub: self, isRemote: false)
                links[peer.id] = link
                link.start()
            }
        }
    }

    /// Adds a sender that is in no configuration known to this member.
    func addRemote(_ sender: PeerRouter.Sender) {
        guard let identity, sender.id != identity.memberID, sender.id != .none, links[sender.id] == nil,
            remotes[sender.id] == nil, !directory.removed.contains(sender.id),
            remotes.count < settings.maxRemoteCount
        else { return }
        let link = PeerLink(id: sender.id, peerURLs: sender.peerURLs, hub: self, isRemote: true)
        remotes[sender.id] = link
        link.start()
    }

    func link(_ id: MemberID) -> PeerLink? { links[id] ?? remotes[id] }

    func leaderChanged(to leader: MemberID) {
        formerLeaderTimer?.cancel()
        formerLeaderTimer = loop.assumeIsolated().scheduleTask(in: .milliseconds(settings.formerLeaderMilliseconds)) {
            [client] in client.cancel { if case .leader(let id) = $0 { id != leader } else { false } }
        }
    }

    /// Handles a peer's report that this member was removed from the cluster.
    func reportRemoval(_ id: MemberID) {
        guard !hasReportedRemoval else { return }
        hasReportedRemoval = true
        log(
            .error, "the member has been permanently removed from the cluster",
            [("local-member-id", identity.map { "\($0.memberID)" } ?? ""), ("remote-peer-id", "\(id)")])
        sink(.removed)
    }

    // MARK: Messages

    func send(_ messages: [RaftMessage]) {
        guard !isStopped else { return }
        for message in messages { link(MemberID(message.to))?.send(message) }
        if let first = messages.first, messages.allSatisfy({ $0.to == first.to }) {
            link(MemberID(first.to))?.flush()
        } else {
            for link in links.values { link.flush() }
        }
    }

    /// Frees the memory of an exceptionally long message.
    func trimOutput() {
        if output.capacity > Self.retainedOutputByteCount { output = [] }
    }

    /// Passes messages from a member to the core. Drops messages for another member, messages from removed members, and
    /// snapshots without their file.
    ///
    /// - Parameter byteCount: Encoded size of the messages, in bytes.
    func deliver(_ messages: [RaftMessage], byteCount: Int, from id: MemberID) {
        counts.count(known(id)) { $0.receivedByteCount &+= UInt64(byteCount) }
        guard !messages.isEmpty else { return }
        var accepted = messages
        if !messages.allSatisfy({ isValid($0) }) {
            log(.warning, "failed to process Raft message", [("remote-peer-id", "\(id)")])
            accepted = messages.filter { isValid($0) }
        }
        guard !accepted.isEmpty else { return }
        unprocessedByteCount += byteCount
        sink(.messages(accepted, byteCount: byteCount))
    }

    /// Whether the message is valid for this member's Raft.
    func isValid(_ message: RaftMessage) -> Bool {
        message.to == identity?.memberID.rawValue && message.type != .snap
            && !directory.removed.contains(MemberID(message.from))
    }

    /// Returns the ID for the counters of a member. All unknown members share `MemberID.none`.
    func known(_ id: MemberID) -> MemberID { directory.members.contains(id) ? id : .none }

    // MARK: Reading

    /// Whether reading is paused because the core has too many unprocessed messages.
    var isReadingPaused: Bool { unprocessedByteCount > settings.maxUnprocessedByteCount }

    func pause(_ reader: StreamReaderHandler, _ context: ChannelHandlerContext) {
        pausedReaders.append((reader, context))
    }

    /// Notes that the core has processed messages, and continues to read if few enough are left.
    func processed(byteCount: Int) {
        unprocessedByteCount -= byteCount
        guard !isReadingPaused, !pausedReaders.isEmpty else { return }
        let readers = pausedReaders
        pausedReaders = []
        for (reader, context) in readers { reader.resume(context) }
    }

    // MARK: Snapshots

    func sendSnapshot(_ snapshot: SnapshotSending) {
        guard !isStopped else { return }
        snapshotsInProgress[ObjectIdentifier(snapshot)] = snapshot
        snapshot.begin()
    }

    func finished(_ snapshot: SnapshotSending) {
        snapshotsInProgress[ObjectIdentifier(snapshot)] = nil
    }

    /// Returns a unique path for a file that is being written.
    func nextTemporaryPath() -> String {
        nextFileNumber += 1
        return "\(settings.snapshotDirectory)/tmp\(nextFileNumber).snap.db"
    }
}
