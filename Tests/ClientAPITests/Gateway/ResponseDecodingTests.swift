import EtcdMessages
import HTTPMessages
import Primitives
import Testing

@testable import ClientAPI

/// Responses in JSON, as recorded from etcd 3.6.14.
@Suite struct ResponseDecodingTests {
    private let gateway = JSONGateway(maxMessageByteCount: 1 << 20)

    private func route(_ path: String) throws -> GatewayRoute {
        guard case .route(let route)? = gateway.match(HTTPRequest(method: "POST", path: "/v3/" + path)) else {
            throw EtcdError(.notFound, path)
        }
        return route
    }

    private func json(_ path: String, _ message: some EtcdMessage) throws -> String {
        gateway.response(message.encoded(), try route(path)).body.text
    }

    @Test func aMalformedMessageOfAStreamBecomesALineWithAnError() throws {
        let line = gateway.chunk([0xff], try route("watch")).text
        #expect(line.hasPrefix(#"{"error":{"code":13,"#) && line.hasSuffix("}\n"))
    }

    @Test func keysAreBase64AndNumbersAreText() throws {
        var keyValue = KeyValue()
        keyValue.key = [0, 255]
        keyValue.createRevision = 2
        keyValue.modRevision = .max
        keyValue.value = Bytes(text: "value")
        var response = RangeResponse()
        response.header = ResponseHeader()
        response.header?.clusterID = .max
        response.kvs = [keyValue, KeyValue()]
        response.more = true
        response.count = -1
        #expect(
            try json("kv/range", response)
                == #"{"header":{"cluster_id":"18446744073709551615"},"kvs":[{"key":"AP8=","create_revision":"2","#
                + #""mod_revision":"9223372036854775807","value":"dmFsdWU="},{}],"more":true,"count":"-1"}"#)
    }

    @Test func smallNumbersEnumerationsAndText() throws {
        var hash = HashResponse()
        hash.hash = .max
        #expect(try json("maintenance/hash", hash) == #"{"hash":4294967295}"#)
        var alarm = AlarmMember()
        alarm.memberID = 7
        alarm.alarm = .noSpace
        var unknown = AlarmMember()
        unknown.alarm.rawValue = 99
        var alarms = AlarmResponse()
        alarms.alarms = [alarm, unknown]
        #expect(
            try json("maintenance/alarm", alarms) == #"{"alarms":[{"memberID":"7","alarm":"NOSPACE"},{"alarm":99}]}"#)
        var status = StatusResponse()
        status.version = Bytes(text: "3.6\n\"")
        status.errors = [[0xff], []]
        status.downgradeInfo = DowngradeInfo()
        #expect(
            try json("maintenance/status", status)
                == #"{"version":"3.6\n\"","errors":["\ufffd",""],"downgradeInfo":{}}"#)
    }

    @Test func emptyMessages() throws {
        #expect(try json("maintenance/defragment", DefragmentResponse()) == "{}")
        var inner = TxnResponse()
        inner.header = ResponseHeader()
        var operation = ResponseOp()
        operation.response = .txn(inner)
        var txn = TxnResponse()
        txn.succeeded = true
        txn.responses = [operation, ResponseOp()]
        #expect(
            try json("kv/txn", txn) == #"{"succeeded":true,"responses":[{"response_txn":{"header":{}}},{}]}"#)
    }

    @Test func shortRecordsCannotExceedTheLimitOfTheJSON() throws {
        var record = KeyValue()
        (record.key, record.createRevision, record.modRevision, record.version) = ([1], 1, 1, 1)
        var list = RangeResponse()
        list.kvs = Array(repeating: record, count: 100)
        let limited = JSONGateway(maxMessageByteCount: 1 << 20, maxResponseByteCount: 2 * list.encoded().count)
        let response = limited.response(list.encoded(), try route("kv/range"))
        #expect(response.status == 429 && response.body.text.contains("response is too large"))
    }

    @Test func malformedMessagesAreErrors() throws {
        let route = try route("kv/range")
        for bytes: Bytes in [
            [0x08], [0x0a, 5, 1], [0x12, 1, 0x0a], [0x0d, 1, 2, 3, 4], [0x08, 1], Bytes(repeating: 0xff, count: 20),
        ] {
            let response = gateway.response(bytes, route)
            #expect(response.status == 500 && response.body.text.contains(#""code":13"#), "\(bytes)")
        }
        #expect(gateway.response([0x80, 0x01, 1, 0x82, 0x01, 2, 1, 1, 0x20, 5], route).body.text == #"{"count":"5"}"#)
    }

    /// Every response can be converted, and its fields have protobuf's names.
    @Test func routes() throws {
        for (method, path, status) in [
            ("POST", "/v3/", 404), ("POST", "/v3/kv", 404), ("GET", "/v3/kv/nonsense", 404),
            ("POST", "/v3/kv/range/", 404),
            ("POST", "/v3/kv/lease/grant", 404), ("GET", "/v3/kv/range", 501), ("PUT", "/v3beta/kv/range", 501),
            ("POST", "/v3", 307),
        ] {
            guard case .response(let response)? = gateway.match(HTTPRequest(method: method, path: path)) else {
                Issue.record("\(path) has a route")
                continue
            }
            #expect(response.status == status, "\(method) \(path)")
        }
        #expect(gateway.match(HTTPRequest(method: "POST", path: "/v3alpha/kv/range")) == nil)
        #expect(gateway.match(HTTPRequest(method: "POST", path: "/version")) == nil)
        guard case .route(let route)? = gateway.match(HTTPRequest(method: "POST", path: "/v3beta/kv/lease/revoke"))
        else {
            throw EtcdError(.notFound, "")
        }
        #expect(route.kind == .unary)
    }
}
