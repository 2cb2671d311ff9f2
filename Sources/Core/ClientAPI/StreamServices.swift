internal import Auth
internal import DequeModule
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import Store

/// Serves the streams of one method. All functions are called on the loop's thread, for open calls.
///
/// A service only sends messages. `EtcdServices` pauses, resumes and ends its streams.
protocol StreamService: AnyObject {
    /// Called when a client opens a stream.
    func opened(_ call: CallID)
    /// Returns whether the client's next message may be read. Called only for bidirectional streams.
    func acceptsMessage(_ call: CallID) -> Bool
    /// Processes a message from the client. An error ends the client's messages.
    func received(_ message: RawSpan, _ call: CallID) throws(EtcdError)
    /// Called after the client's last message, or with the error of a message. By default, only an error ends the
    /// stream.
    func requestsEnded(_ call: CallID, error: EtcdError?) -> StreamState
    /// Sends the next message, if there is one. Called only when the transport can accept it.
    func sendNext(_ call: CallID) -> StreamState
    /// Releases all state of a stream that ends, in whichever way. The stream may have been rejected before `opened`.
    func ended(_ call: CallID)
}

/// The state of the server's side of a stream.
enum StreamState: Equatable {
    case open
    /// The last message was sent.
    case complete
    case failed(EtcdError)
}

extension StreamService {
    func opened(_ call: CallID) {}
    func acceptsMessage(_ call: CallID) -> Bool {
        unreachable("the service of a bidirectional stream decides about its messages")
    }
    func requestsEnded(_ call: CallID, error: EtcdError?) -> StreamState { error.map { .failed($0) } ?? .open }

    /// Decodes a message of a stream. Errors have grpc-go's text for streams, which differs from that for unary calls.
    func decode<Request: EtcdMessage>(
        _ decoder: MessageDecoder, _ type: Request.Type, _ message: RawSpan
    ) throws(EtcdError) -> Request {
        do throws(MessageError) {
            return try decoder.decode(type, message)
        } catch {
            throw EtcdError(.internal, "grpc: failed to unmarshal the received message: \(error)")
        }
    }
}

/// `etcdserverpb.Watch` (etcd v3.6 `server/etcdserver/api/v3rpc/watch.go`).
///
/// The node stores the watches and their pending events. This service fetches messages from it at the client's speed.
/// The watches continue when the client has sent its last request, as in etcd.
final class WatchService: StreamService {
    private let node: Node
    private let responder: Responder
    private let decoder = MessageDecoder()

    init(node: Node, responder: Responder) {
        self.node = node
        self.responder = responder
    }

    func opened(_ call: CallID) {
        node.watches.open(RequestToken(call))
    }

    func received(_ message: RawSpan, _ call: CallID) throws(EtcdError) {
        let request = try decode(decoder, WatchRequest.self, message)
        let stream = RequestToken(call)
        switch request.requestUnion {
        case .create(let create): node.watches.create(create, from: responder.sender(of: call), on: stream)
        case .cancel(let cancel): node.watches.cancel(cancel.watchID, on: stream)
        case .progress: node.watches.requestProgress(on: stream)
        // Like etcd, ignore unknown requests, so that newer clients' requests do not end the stream.
        case nil: break
        }
    }

    func acceptsMessage(_ call: CallID) -> Bool { node.watches.acceptsRequests(on: RequestToken(call)) }

    func sendNext(_ call: CallID) -> StreamState {
        if let message = node.watches.nextMessage(RequestToken(call)) {
            responder.send(call, revision: message.revision, body: message.body)
        }
        return .open
    }

    func ended(_ call: CallID) {
        node.watches.close(RequestToken(call))
    }
}

/// `etcdserverpb.Lease/LeaseKeepAlive` (etcd v3.6 `server/etcdserver/api/v3rpc/lease.go`).
///
/// A client renews all its leases on one stream, and each renewal needs several iterations of the loop. The renewals of
/// a stream therefore overlap. Their responses and the end of the stream keep the order of the requests, as in etcd.
///
/// On a follower, each renewal needs a connection to the leader, and a proxy can limit these. Like etcd, a follower
/// therefore forwards one renewal of a stream at a time, until this has proved too slow for the stream.
final class LeaseKeepAliveService: StreamService {
    private final class Stream {
        let call: CallID
        /// The renewals whose responses were not sent, in order. The result is nil while the node has the renewal.
        var renewals: Deque<(token: RequestToken, result: Result<EncodedResponse, EtcdError>?)> = []
        /// State of the stream after its last response.
        var end = StreamState.open
        var load = RenewalLoad()

        init(_ call: CallID) { self.call = call }

        var state: StreamState { renewals.isEmpty ? end : .open }
    }

    /// Maximum number of unsent responses of a stream.
    static let windowCount = 128
    /// Number of overlapping renewals in a leader's node above which each stream has one renewal at a time.
    static let maxOverlappingCount = 256
    /// Limit of overlapping renewals on other members, where each renewal needs a connection to the leader.
    private static let maxForwardedOverlappingCount = 32
    /// Number of renewals that a follower's busy stream may have above this limit. A renewal needs up to three round
    /// trips if it waits for a read index, and only one in etcd.
    private static let minForwardedWindowCount = 4

    private let node: Node
    private let responder: Responder
    private let decoder = MessageDecoder()
    private var streams: [CallID: Stream] = [:]
    /// The renewals in the node. A renewal overlaps if it started before the previous response of its stream was sent.
    private var pending: [RequestToken: (stream: Stream, overlaps: Bool)] = [:]
    private var overlappingCount = 0
    private var lastTokenNumber: UInt64 = 0

    init(node: Node, responder: Responder) {
        self.node = node
        self.responder = responder
    }

    func opened(_ call: CallID) { streams[call] = Stream(call) }

    func acceptsMessage(_ call: CallID) -> Bool {
        guard let stream = streams[call], stream.end == .open else { return false }
        return stream.renewals.count < window(of: stream)
    }

    /// Returns the current limit of a stream's unsent responses.
    private func window(of stream: Stream) -> Int {
        if node.isLeader { return overlappingCount < Self.maxOverlappingCount ? Self.windowCount : 1 }
        guard stream.load.isExcessive else { return 1 }
        return overlappingCount < Self.maxForwardedOverlappingCount ? Self.windowCount : Self.minForwardedWindowCount
    }

    func received(_ message: RawSpan, _ call: CallID) throws(EtcdError) {
        let request = try decode(decoder, LeaseKeepAliveRequest.self, message)
        try node.check(.leaseKeepAlive(LeaseID(request.id)), responder.sender(of: call))
        guard let stream = streams[call] else { unreachable("only an open stream has messages") }
        assertAlways(stream.renewals.count < Self.windowCount, "a full window pauses the stream")
        lastTokenNumber += 1
        let token = RequestToken(.renewal, lastTokenNumber)
        pending[token] = (stream, overlaps: !stream.renewals.isEmpty)
        if !stream.renewals.isEmpty { overlappingCount += 1 }
        stream.renewals.append((token, nil))
        stream.load.renewalBegan(now: node.now)
        node.leases.keepAlive(LeaseID(request.id), token)
    }

    func requestsEnded(_ call: CallID, error: EtcdError?) -> StreamState {
        guard let stream = streams[call] else { return .open }
        stream.end = error.map { .failed($0) } ?? .complete
        return stream.state
    }

    /// Returns the stream of a renewal in the node; nil if the stream has ended.
    func call(of token: RequestToken) -> CallID? { pending[token]?.stream.call }

    /// Stores the node's result of a renewal, and returns its stream; nil if the stream has ended.
    func complete(_ token: RequestToken, _ result: Result<EncodedResponse, EtcdError>) -> CallID? {
        guard let stream = removePending(token) else { return nil }
        guard let first = stream.renewals.firstIndex(where: { $0.result == nil }),
            let index = stream.renewals[first...].firstIndex(where: { $0.token == token })
        else { unreachable("a stream lists its renewals in the node") }
        stream.renewals[index].result = result
        stream.load.renewalEnded(now: node.now)
        if first < index {
            reached(.renewalCompletedEarly)
            if Canary.renewalsOvertake.isChosen { stream.renewals.swapAt(first, index) }
        }
        return stream.call
    }

    func sendNext(_ call: CallID) -> StreamState {
        guard let stream = streams[call] else { return .open }
        while let result = stream.renewals.first?.result, responder.transport(of: call).canSend(call) {
            switch result {
            case .success(let response): responder.send(call, revision: response.revision, body: response.body)
            case .failure(let error): return .failed(error)
            }
            stream.renewals.removeFirst()
        }
        return stream.state
    }

    func ended(_ call: CallID) {
        for (token, _) in streams.removeValue(forKey: call)?.renewals ?? [] where removePending(token) != nil {
            node.cancel(token)
        }
    }

    private func removePending(_ token: RequestToken) -> Stream? {
        guard let (stream, overlaps) = pending.removeValue(forKey: token) else { return nil }
        if overlaps { overlappingCount -= 1 }
        return stream
    }
}

/// A leaky bucket that shows whether the renewals of a stream must overlap. Times are in nanoseconds.
///
/// It fills while a renewal is pending, and drains half as fast between renewals. Once full, it stays full.
struct RenewalLoad {
    private static let capacity: UInt64 = 500_000_000

    private var level: UInt64 = 0
    private var lastTime: UInt64 = 0

    var isExcessive: Bool { level >= Self.capacity }

    mutating func renewalBegan(now: UInt64) {
        if !isExcessive { level -= min(level, (now - lastTime) / 2) }
        lastTime = now
    }

    /// One slow renewal, for example during an election, fills only half of the bucket.
    mutating func renewalEnded(now: UInt64) {
        if !isExcessive { level += min(now - lastTime, Self.capacity / 2) }
        lastTime = now
    }
}

/// `etcdserverpb.KV/RangeStream` (etcd v3.7 `server/etcdserver/api/v3rpc/key.go`): sends a range in chunks, at the
/// client's speed.
final class RangeStreamService: StreamService {
    private let node: Node
    private let responder: Responder
    private let decoder = MessageDecoder()

    init(node: Node, responder: Responder) {
        self.node = node
        self.responder = responder
    }

    func received(_ message: RawSpan, _ call: CallID) throws(EtcdError) {
        let request = try decode(decoder, RangeRequest.self, message)
        try RequestChecks.checkStream(request)
        node.rangeStreams.open(request, from: responder.sender(of: call), RequestToken(call))
    }

    func sendNext(_ call: CallID) -> StreamState {
        guard let (chunk, isLast) = node.rangeStreams.nextChunk(RequestToken(call)) else { return .open }
        // Only the last message has a header. Field 1 is the `RangeResponse`.
        let header = isLast ? responder.headerBytes(revision: chunk.revision) : []
        var prefix = ProtoWriter(byteCount: header.count + 11)
        prefix.field(1, contentByteCount: header.count + chunk.body.count)
        prefix.raw(header)
        responder.send(call, prefix: prefix.bytes, body: chunk.body)
        return isLast ? .complete : .open
    }

    func ended(_ call: CallID) {
        node.rangeStreams.close(RequestToken(call))
    }
}

/// `v3electionpb.Election/Observe`: streams the current leader until the client disconnects.
final class ObserveService: StreamService {
    private let locks: LockManager
    private let responder: Responder
    private let decoder = MessageDecoder()

    init(locks: LockManager, responder: Responder) {
        self.locks = locks
        self.responder = responder
    }

    func received(_ message: RawSpan, _ call: CallID) throws(EtcdError) {
        locks.observe(try decode(decoder, LeaderRequest.self, message), RequestToken(call))
    }

    func sendNext(_ call: CallID) -> StreamState {
        if let leader = locks.nextLeader(RequestToken(call)) {
            responder.send(call, revision: leader.revision, body: leader.body)
        }
        return .open
    }

    func ended(_ call: CallID) {
        locks.cancel(RequestToken(call))
    }
}

/// Streams to be ended when the member has no leader (metadata `hasleader`; etcd v3.6
/// `server/etcdserver/api/v3rpc/interceptor.go`, `monitorLeader`).
struct LeaderMonitor {
    private var calls: Set<CallID> = []
    /// The streams that must end, in descending order. Some of them may have ended already.
    private var expired: [CallID] = []
    /// Time since which there has been no leader, in nanoseconds of the monotonic clock; nil if there is one.
    private var leaderlessSince: UInt64?
    /// Time without a leader after which the streams end, in nanoseconds: three election timeouts.
    private let timeout: UInt64

    init(electionTimeoutNanoseconds: UInt64) {
        timeout = 3 * electionTimeoutNanoseconds
    }

    mutating func add(_ call: CallID) {
        calls.insert(call)
    }

    mutating func remove(_ call: CallID) {
        if !calls.isEmpty { calls.remove(call) }
    }

    /// Time of the next call of `tick` that is necessary.
    var nextDeadline: UInt64 {
        if calls.isEmpty { return .max }
        return leaderlessSince.map { $0 + timeout } ?? .max
    }

    /// Determines the streams that must end. If a leader is elected before their turn, they continue.
    mutating func tick(now: UInt64, hasLeader: Bool) {
        if hasLeader {
            if leaderlessSince.take() != nil { expired = [] }
            return
        }
        let start = leaderlessSince ?? now
        leaderlessSince = start
        guard now >= start + timeout, expired.isEmpty else { return }
        expired = calls.sorted { ($0.index, $0.generation) > ($1.index, $1.generation) }
    }

    /// Removes and returns the stream with the lowest call ID that must end; nil if there is none.
    mutating func nextExpired() -> CallID? {
        while let call = expired.popLast() {
            if calls.remove(call) != nil { return call }
        }
        return nil
    }
}

/// `etcdserverpb.Maintenance/Snapshot` (etcd v3.6 `server/etcdserver/api/v3rpc/maintenance.go`): sends the backend file
/// in blobs, followed by a blob with its SHA-256 digest. The messages have no header.
///
/// Only one chunk of the file per client is in memory, and is charged to the budget for responses. The next one is read
/// after the client has received the whole chunk.
final class SnapshotService: StreamService {
    private struct Transfer {
        let version: Bytes
        /// The current chunk, and the number of its bytes that were sent.
        var chunk = SnapshotChunk()
        var sentByteCount = 0
        /// Number of bytes of the file that were not sent yet.
        var remaining: Int
    }

    private let node: Node
    private let responder: Responder
    private let decoder = MessageDecoder()
    private var transfers: [CallID: Transfer] = [:]

    /// Size of a blob in bytes.
    private static let blobByteCount = 32 * 1024

    init(node: Node, responder: Responder) {
        self.node = node
        self.responder = responder
    }

    // MARK: Stream

    func received(_ message: RawSpan, _ call: CallID) throws(EtcdError) {
        _ = try decode(decoder, SnapshotRequest.self, message)
        try node.check(.snapshot, responder.sender(of: call))
        node.clientSnapshots.open(RequestToken(call))
    }

    func sendNext(_ call: CallID) -> StreamState {
        guard let transfer = transfers[call], responder.admitMessage(on: call) else { return .open }
        if transfer.sentByteCount < transfer.chunk.bytes.count {
            sendBlob(call, transfer)
        } else if let digest = transfer.chunk.digest {
            send(call, digest, remaining: 0, version: transfer.version)
            return .complete
        } else {
            node.responses.hold(byteCount: node.settings.snapshotChunkByteCount, on: RequestToken(call))
            node.clientSnapshots.readNext(RequestToken(call))
        }
        return .open
    }

    func ended(_ call: CallID) {
        transfers[call] = nil
        node.responses.hold(byteCount: 0, on: RequestToken(call))
        node.clientSnapshots.close(RequestToken(call))
    }

    // MARK: File

    /// Stores a snapshot that the node opened.
    func opened(_ call: CallID, _ snapshot: StoreSnapshot) {
        transfers[call] = Transfer(version: snapshot.storageVersion, remaining: snapshot.byteCount)
    }

    /// Stores the next chunk, which the node has read.
    func received(_ chunk: SnapshotChunk, _ call: CallID) {
        transfers[call]?.chunk = chunk
        transfers[call]?.sentByteCount = 0
    }

    private func sendBlob(_ call: CallID, _ transfer: Transfer) {
        let start = transfer.sentByteCount
        let end = min(start + Self.blobByteCount, transfer.chunk.bytes.count)
        let remaining = transfer.remaining - (end - start)
        transfers[call]?.sentByteCount = end
        transfers[call]?.remaining = remaining
        let isLast = end == transfer.chunk.bytes.count
        if isLast { transfers[call]?.chunk.bytes = [] }
        node.responses.hold(byteCount: isLast ? 0 : transfer.chunk.bytes.count, on: RequestToken(call))
        send(call, Bytes(transfer.chunk.bytes[start..<end]), remaining: remaining, version: transfer.version)
    }

    /// Sends a `SnapshotResponse`. The blob (field 3) is encoded last, which avoids another copy of it.
    private func send(_ call: CallID, _ blob: Bytes, remaining: Int, version: Bytes) {
        var prefix = ProtoWriter(byteCount: version.count + 24)
        if remaining != 0 { prefix.field(2, varint: UInt64(remaining)) }
        if !version.isEmpty { prefix.field(4, bytes: version) }
        prefix.field(3, contentByteCount: blob.count)
        responder.send(call, prefix: prefix.bytes, body: blob)
    }
}
