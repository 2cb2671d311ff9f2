import Edge
import Environment
import EtcdMessages
import Glibc
import HTTPMessages
import NIOCore
import Node
import Platform
import Primitives
import Replica
import SimulatedPlatform
import Store
import Synchronization

@testable import PeerTransport

/// A peer transport without a node, with a record of its events.
final class TestPeer {
    let id: MemberID
    let transport: PeerTransport
    let disk: SimulatedDisk
    let port: Int
    let record: Record
    let thread: PollerThread
    private var isStopped = false

    static let cluster = ClusterID(0xC1)
    static let snapshots = "/snap"

    /// The events and log lines of a transport. They arrive on the transport's thread.
    final class Record: Sendable {
        struct State {
            var events: [PeerEvent] = []
            var messages: [RaftMessage] = []
            var messageByteCount = 0
            var lines: [PeerLogLine] = []
        }

        private let state = Mutex(State())

        func note(_ event: PeerEvent) {
            state.withLock { state in
                if case .messages(let messages, let byteCount) = event {
                    state.messages += messages
                    state.messageByteCount += byteCount
                } else {
                    state.events.append(event)
                }
            }
        }

        func note(_ line: PeerLogLine) { state.withLock { $0.lines.append(line) } }

        var events: [PeerEvent] { state.withLock { $0.events } }
        var messages: [RaftMessage] { state.withLock { $0.messages } }
        var messageByteCount: Int { state.withLock { $0.messageByteCount } }

        var lines: [PeerLogLine] { state.withLock { $0.lines } }

        func lines(_ message: String) -> Int { state.withLock { $0.lines.count { $0.message == message } } }
    }

    /// Starts a transport.
    ///
    /// - Parameter processesMessages: True if received messages count as processed immediately.
    init(
        _ id: UInt64, port: Int = 0, cluster: ClusterID = TestPeer.cluster, urls: [Bytes] = [],
        processesMessages: Bool = true,
        _ adjust: (inout PeerTransportSettings) -> Void = { _ in },
        respond: @escaping @Sendable (HTTPCall) -> Void = { _ in }
    ) throws {
        self.id = MemberID(id)
        disk = SimulatedDisk()
        disk.placeDirectory(Self.snapshots)
        let record = Record()
        self.record = record
        var settings = PeerTransportSettings(disk: disk, snapshotDirectory: Self.snapshots, clock: RealClock())
        settings.probeMilliseconds = 50
        settings.log = { record.note($0) }
        adjust(&settings)
        thread = try PollerThread(name: "peer")
        let box = Mutex<PeerTransport?>(nil)
        let shared = Shared(box)
        let sink: @Sendable (PeerEvent) -> Void = { [poller = thread.poller] event in
            record.note(event)
            if case .call(let call) = event { respond(call) }
            if processesMessages, case .messages(_, let byteCount) = event {
                poller.enqueue { shared.transport.withLock { $0 }?.processed(byteCount: byteCount) }
            }
        }
        let transport = try thread.poller.submit { [settings, poller = thread.poller] in
            try PeerTransport(settings: settings, on: poller, sink: sink)
        }.wait()
        self.transport = transport
        shared.transport.withLock { $0 = transport }
        self.port = try transport.listen(on: .tcp(host: "127.0.0.1", port: UInt16(port)))
        transport.start(
            identity: PeerIdentity(
                memberID: self.id, clusterID: cluster, version: .presented,
                peerURLs: urls.isEmpty ? [Bytes(text: "http://127.0.0.1:\(self.port)")] : urls))
    }

    private final class Shared: Sendable {
        let transport: Mutex<PeerTransport?>

        init(_ transport: consuming Mutex<PeerTransport?>) { self.transport = transport }
    }

    deinit { stop() }

    func stop() {
        guard !isStopped else { return }
        isStopped = true
        transport.stop()
        thread.stop()
    }

    var url: Bytes { Bytes(text: "http://127.0.0.1:\(port)") }
    var peer: Peer { Peer(id: id, peerURLs: [url]) }

    /// Adds each peer to the other one's list.
    static func join(_ left: TestPeer, _ right: TestPeer) {
        left.transport.setPeers([right.peer], removed: [])
        right.transport.setPeers([left.peer], removed: [])
    }

    /// Waits until a condition is true. Returns false after the timeout.
    func wait(seconds: Double = 60, _ condition: () -> Bool) -> Bool {
        for _ in 0..<Int(seconds * 200) {
            if condition() { return true }
            usleep(5000)
        }
        return condition()
    }

    func waitForConnection(to other: TestPeer) -> Bool {
        wait {
            record.lines("established TCP streaming connection with remote peer") >= 4
                && other.record.lines("established TCP streaming connection with remote peer") >= 4
        }
    }

    func count(_ isValid: (PeerEvent) -> Bool) -> Int { record.events.count(where: isValid) }

    // MARK: Messages

    func message(_ type: RaftMessageType, to other: TestPeer, term: UInt64 = 3) -> RaftMessage {
        var message = RaftMessage()
        message.type = type
        message.from = id.rawValue
        message.to = other.id.rawValue
        message.term = term
        return message
    }

    func append(to other: TestPeer, after index: UInt64, byteCount: Int = 10) -> RaftMessage {
        var message = message(.app, to: other)
        message.logTerm = 3
        message.index = index
        var entry = RaftEntry()
        entry.term = 3
        entry.index = index + 1
        entry.data = Bytes(repeating: UInt8(truncatingIfNeeded: index), count: byteCount)
        message.entries = [entry]
        message.commit = index
        return message
    }
}

/// A store with records, and a snapshot of it.
final class TestStore {
    let disk = SimulatedDisk()
    let store: Store
    let snapshot: StoreSnapshot

    init(valueByteCount: Int, count: Int) throws {
        disk.placeDirectory("/data")
        let settings = StoreSettings(bolt: BoltSettings(reservedByteCount: 1 << 28, growthByteCount: 0))
        store = try Store.open(disk: disk, path: "/data/db", settings: settings)
        for number in 0..<count {
            store.put(.key, key: Bytes(bigEndian: UInt64(number)), value: Bytes(repeating: 7, count: valueByteCount))
        }
        store.recordApplied(index: LogIndex(9), term: Term(3))
        store.freeze()
        if var committer = store.beginCommit(syncedIndex: LogIndex(9)) { store.finishCommit(try committer.run()) }
        snapshot = try store.openSnapshot()
    }

    /// Returns the contents of the snapshot.
    func bytes() throws -> Bytes { try snapshot.read(offset: 0, count: snapshot.byteCount) }
}
