import Apply
import EtcdMessages
import MVCC
import Primitives

/// Locks and elections for a single client: transactions on keys that are named after a lease (etcd v3.6
/// `server/etcdserver/api/v3lock`, `v3election`).
extension TranscriptService {
    /// Revokes the leases that expire during a pause in the transcript.
    func endShortLeases() throws {
        for id in fixture.applier.leases.leaseIDs {
            guard let lease = fixture.applier.leases.lease(id), lease.grantedTTLSeconds <= 4 else { continue }
            try fixture.revokeLease(id.rawValue)
        }
    }

    private func key(_ name: Bytes, _ lease: Int64) -> Bytes {
        name + Bytes(text: "/" + String(lease, radix: 16))
    }

    /// Returns the lease of a request. If the request has none, the server granted one, whose ID is the end of the
    /// returned key.
    private func lease(_ requested: Int64, returnedKey: Bytes) throws -> Int64 {
        guard requested == 0 else { return requested }
        let id = Int64(returnedKey.text.split(separator: "/").last ?? "", radix: 16) ?? 0
        try fixture.grantLease(id, ttl: 60)
        return id
    }

    /// Executes an operation if the key has the given create revision (0 if it must not exist). Returns the revision in
    /// the header, or nil if the condition is false.
    private func write(_ operation: RequestOp.Request, _ key: Bytes, createRevision: Int64) throws -> Int64? {
        var compare = Compare()
        compare.key = key
        compare.target = .create
        compare.targetUnion = .createRevision(createRevision)
        var op = RequestOp()
        op.request = operation
        let outcome = try fixture.apply {
            $0.txn = TxnRequest()
            $0.txn?.compare = [compare]
            $0.txn?.success = [op]
        }
        let response = try outcome.result.get()
        return try TxnResponse(decoding: response.body).succeeded ? response.revision : nil
    }

    private func put(_ key: Bytes, _ value: Bytes, _ lease: Int64) -> PutRequest {
        var put = PutRequest()
        put.key = key
        put.value = value
        put.lease = lease
        return put
    }

    private func stored(_ key: Bytes) throws -> KeyValue? { try fixture.range(key.text).kvs.first }

    func lock(_ method: String, _ line: TranscriptLine) throws -> EncodedResponse {
        if method == "Unlock" {
            let outcome = try fixture.apply {
                $0.deleteRange = DeleteRangeRequest()
                $0.deleteRange?.key = (try? UnlockRequest(decoding: line.requestBytes))?.key ?? []
            }
            return EncodedResponse(revision: try outcome.result.get().revision, body: [])
        }
        let request = try LockRequest(decoding: line.requestBytes)
        let returned = try LockResponse(decoding: line.responseBytes).key
        let lease = try lease(request.lease, returnedKey: returned)
        let key = key(request.name, lease)
        let revision = try write(.put(put(key, [], lease)), key, createRevision: 0)
        var response = LockResponse()
        response.key = key
        return EncodedResponse(revision: revision ?? fixture.revision, body: response.encoded())
    }

    func election(_ method: String, _ line: TranscriptLine) throws -> EncodedResponse {
        switch method {
        case "Campaign": return try campaign(line)
        case "Leader":
            let request = try LeaderRequest(decoding: line.requestBytes)
            let keys = try fixture.range(request.name.text + "/", request.name + [0x30]).kvs
            guard let first = keys.min(by: { $0.createRevision < $1.createRevision }) else {
                throw EtcdError(.unknown, "election: no leader")
            }
            var response = LeaderResponse()
            response.kv = first
            return EncodedResponse(revision: fixture.revision, body: response.encoded())
        case "Proclaim":
            let request = try ProclaimRequest(decoding: line.requestBytes)
            guard let leader = request.leader else { throw EtcdError(.unknown, "\"leader\" field must be provided") }
            let operation = RequestOp.Request.put(put(leader.key, request.value, leader.lease))
            guard let revision = try write(operation, leader.key, createRevision: leader.rev) else {
                throw EtcdError(.unknown, "election: not leader")
            }
            return EncodedResponse(revision: revision, body: [])
        default:
            let request = try ResignRequest(decoding: line.requestBytes)
            guard let leader = request.leader else { throw EtcdError(.unknown, "\"leader\" field must be provided") }
            var delete = DeleteRangeRequest()
            delete.key = leader.key
            let revision = try write(.deleteRange(delete), leader.key, createRevision: leader.rev)
            return EncodedResponse(revision: revision ?? fixture.revision, body: [])
        }
    }

    private func campaign(_ line: TranscriptLine) throws -> EncodedResponse {
        let request = try CampaignRequest(decoding: line.requestBytes)
        let returned = try CampaignResponse(decoding: line.responseBytes).leader?.key ?? []
        let lease = try lease(request.lease, returnedKey: returned)
        let key = key(request.name, lease)
        var header = fixture.revision
        if let revision = try write(.put(put(key, request.value, lease)), key, createRevision: 0) {
            header = revision
        } else if let found = try stored(key), found.value != request.value {
            _ = try write(.put(put(key, request.value, lease)), key, createRevision: found.createRevision)
        }
        var leader = LeaderKey()
        leader.name = request.name
        leader.key = key
        leader.rev = try stored(key)?.createRevision ?? 0
        leader.lease = lease
        var response = CampaignResponse()
        response.leader = leader
        return EncodedResponse(revision: header, body: response.encoded())
    }
}
