import Environment
import EtcdMessages
import Primitives
import Testing
import martlet_bench

@Suite struct LoadScriptTests {
    private let keys = KeySpace(keyCount: 100, keyByteCount: 20, valueByteCount: 64, seed: 1)

    @Test func keysHaveTheConfiguredSizeAndRange() {
        for number in [0, 9, 99] {
            let key = keys.key(number)
            #expect(key.count == 20)
            #expect(key.starts(with: keys.prefix))
            #expect(key.lexicographicallyPrecedes(keys.rangeEnd))
        }
        #expect(Set((0..<100).map(keys.key)).count == 100)
    }

    @Test(arguments: [1, 2, 3]) func sequentialPutsWriteEveryKey(connectionCount: Int) throws {
        var scripts = (0..<connectionCount).map {
            PutScript(
                keys: keys, isSequential: true, entropy: SeededEntropy(seed: 1), connection: $0, of: connectionCount)
        }
        var seen: Set<Bytes> = []
        for number in 0..<100 {
            let request = try PutRequest(decoding: scripts[number % connectionCount].next(client: 0).message)
            #expect(request.value.count == 64)
            seen.insert(request.key)
        }
        #expect(seen.count == 100)
    }

    @Test func listsContinueAfterTheLastKeyAtTheSameRevision() throws {
        var script = ListScript(keys: keys, limit: 2, isSerializable: false, clientCount: 1)
        #expect(try RangeRequest(decoding: script.next(client: 0).message).key == keys.prefix)
        var response = RangeResponse()
        response.header = ResponseHeader()
        response.header?.revision = 12
        response.more = true
        var pair = KeyValue()
        pair.key = keys.key(1)
        response.kvs = [pair]
        script.handleResponse(client: 0, message: response.encoded())
        let second = try RangeRequest(decoding: script.next(client: 0).message)
        #expect(second.key == keys.key(1) + [0])
        #expect(second.revision == 12)
        response.more = false
        script.handleResponse(client: 0, message: response.encoded())
        #expect(try RangeRequest(decoding: script.next(client: 0).message).key == keys.prefix)
    }

    @Test func leasesAreGrantedUsedAndRevoked() throws {
        var script = LeaseScript(keys: keys, grantsOnly: false, connection: 0, clientCount: 1)
        var kinds: [String] = []
        for _ in 0..<5 {
            let call = script.next(client: 0)
            kinds.append(call.kind)
            var response = LeaseGrantResponse()
            response.id = 77
            script.handleResponse(client: 0, message: call.kind == "lease grant" ? response.encoded() : [])
            if call.kind == "lease revoke" { #expect(try LeaseRevokeRequest(decoding: call.message).id == 77) }
        }
        #expect(kinds == ["lease grant", "put", "lease time to live", "lease revoke", "lease grant"])
    }

    @Test func grantOnlyKeepsLeases() throws {
        var script = LeaseScript(keys: keys, grantsOnly: true, connection: 0, clientCount: 1)
        for _ in 0..<3 {
            let call = script.next(client: 0)
            #expect(try LeaseGrantRequest(decoding: call.message).ttl == 86_400)
            var response = LeaseGrantResponse()
            response.id = 77
            script.handleResponse(client: 0, message: response.encoded())
        }
    }

    @Test func kubernetesTransactionsCompareTheLastKnownRevision() throws {
        var script = KubernetesScript(
            keys: KeySpace(keyCount: 1, keyByteCount: 20, valueByteCount: 8, seed: 1), clientCount: 1,
            entropy: SeededEntropy(seed: 3))
        func nextChange() throws -> (kind: String, TxnRequest) {
            while true {
                let call = script.next(client: 0)
                if call.path == "/etcdserverpb.KV/Txn" { return (call.kind, try TxnRequest(decoding: call.message)) }
            }
        }
        let (kind, create) = try nextChange()
        #expect(kind == "create")
        #expect(create.compare.first?.targetUnion == .modRevision(0))
        var response = TxnResponse()
        response.succeeded = true
        response.header = ResponseHeader()
        response.header?.revision = 5
        script.handleResponse(client: 0, message: response.encoded())
        let (_, change) = try nextChange()
        #expect(change.compare.first?.targetUnion == .modRevision(5))
    }
}
