internal import Auth
internal import EtcdMessages
internal import Node
internal import Primitives
internal import Store

/// `etcdserverpb.Maintenance/Snapshot` (etcd v3.6 `server/etcdserver/api/v3rpc/maintenance.go`): sends the backend file
/// in blobs, followed by a blob with its SHA-256 digest. The messages have no header.
///
/// Only one chunk of the file per client is in memory. The next one is read after the client has received the whole
/// chunk.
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
        guard let transfer = transfers[call] else { return .open }
        if transfer.sentByteCount < transfer.chunk.bytes.count {
            sendBlob(call, transfer)
        } else if let digest = transfer.chunk.digest {
            send(call, digest, remaining: 0, version: transfer.version)
            return .complete
        } else {
            node.clientSnapshots.readNext(RequestToken(call))
        }
        return .open
    }

    func ended(_ call: CallID) {
        transfers[call] = nil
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
