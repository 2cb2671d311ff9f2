import EtcdMessages
import HTTPMessages
import Primitives
import Testing

@testable import ClientAPI

/// Requests in JSON. The expected results are those of etcd 3.6.14, except for the positions in error texts.
@Suite struct RequestEncodingTests {
    private let gateway = TestGateway()

    private func expect<Message: EtcdMessage>(
        _ path: String, _ json: String, _ message: Message, sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        let bytes = try #require(gateway.open(path, json)?.messages.first, sourceLocation: sourceLocation)
        #expect(try Message(decoding: bytes) == message, sourceLocation: sourceLocation)
        #expect(bytes == message.encoded(), "the encoding is canonical", sourceLocation: sourceLocation)
    }

    @Test func fieldsHaveTwoNames() throws {
        var range = RangeRequest()
        range.key = [0, 255]
        range.rangeEnd = [0]
        range.limit = 5
        range.sortOrder = .descend
        range.sortTarget = .value
        range.keysOnly = true
        try expect(
            "kv/range",
            #"{"key":"AP8=","range_end":"AA==","limit":"5","sort_order":"DESCEND","sort_target":4,"keys_only":true}"#,
            range)
        try expect(
            "kv/range", #"{"keysOnly":true,"sortTarget":"VALUE","sortOrder":2,"limit":5,"rangeEnd":"AA","key":"AP8"}"#,
            range)
    }

    @Test func anErrorDoesNotRepeatALongNumber() {
        let error = gateway.error("kv/range", #"{"limit":0."# + String(repeating: "1", count: 1000) + "}")
        #expect(error.hasSuffix("111...") && error.utf8.count < 200)
    }

    /// The Kelvin sign equals K in a comparison of strings.
    @Test func namesAreComparedAsBytes() throws {
        var range = RangeRequest()
        range.key = [97]
        try expect("kv/range", #"{"key":"YQ==","sort_target":"\u212AEY"}"#, range)
        try expect("kv/put", #"{"prev\u212Av":true}"#, PutRequest())
    }

    @Test func unknownFieldsNamesAndNullsAreIgnored() throws {
        var range = RangeRequest()
        range.key = [97]
        for json in [
            #"{"key":"YQ==","KEY":5,"x":{"y":[1,null]},"limit":null,"sort_order":"ascend"}"#,
            #" {"key":"YQ==","range_end":"","limit":0} trailing"#, #"{"\u006bey":"\u0059Q=="}{"key":1}"#,
        ] {
            try expect("kv/range", json, range)
        }
        try expect("kv/range", "", RangeRequest())
        try expect("kv/range", " \n", RangeRequest())
        try expect("kv/range", #"{"key":null}"#, RangeRequest())
    }

    @Test(
        arguments: [
            (#"-5"#, -5), (#""-5""#, -5), ("1000.0", 1000), (#""1.0""#, 1), ("15e2", 1500), ("1500E-2", 15),
            ("0.5e1", 5),
            ("0e99", 0), ("-10.50e+2", -1050), ("0.00100e3", 1),
            ("100000000000000000000000000000000000000000000000000e-49", 10),
            ("-0", 0), ("9223372036854775807", Int64.max), (#""-9223372036854775808""#, Int64.min),
        ] as [(String, Int64)])
    func integers(json: String, value: Int64) throws {
        var put = PutRequest()
        put.key = [97]
        put.lease = value
        try expect("kv/put", #"{"key":"YQ==","lease":\#(json)}"#, put)
    }

    @Test(arguments: [
        "1.5", #""abc""#, #""""#, #"" 1""#, "9223372036854775808", "1e19", "1e999999999999999999999", "1e-999999999",
        "1e-9223372036854775808", #""1.5e-9223372036854775808""#, "1e9223372036854775807", "-1.0e-9223372036854775807",
        "true", "[1]",
        #"{"a":1}"#, "123456789012345678901234567890",
    ])
    func invalidIntegers(json: String) {
        #expect(
            gateway.error("kv/put", #"{"lease":\#(json)}"#).hasPrefix("proto: invalid value for int64 field lease: "))
    }

    @Test func oneofsKeepDefaultValues() throws {
        var compare = Compare()
        compare.key = [97]
        compare.targetUnion = .version(0)
        var put = PutRequest()
        put.key = [98]
        var inner = TxnRequest()
        inner.success = [RequestOp()]
        inner.success[0].request = .put(put)
        var txn = TxnRequest()
        txn.compare = [compare]
        txn.success = [RequestOp(), RequestOp()]
        txn.success[0].request = .txn(inner)
        txn.success[1].request = .range(RangeRequest())
        txn.failure = [RequestOp()]
        try expect(
            "kv/txn",
            #"{"compare":[{"target":"VERSION","key":"YQ==","version":"0"}],"failure":[{}],"success":["#
                + #"{"requestTxn":{"success":[{"request_put":{"key":"Yg=="}}]}},{"request_range":{}}]}"#, txn)
    }

    @Test func repeatedFields() throws {
        var watch = WatchCreateRequest()
        watch.filters = [.noPut, .noDelete]
        var request = WatchRequest()
        request.requestUnion = .create(watch)
        try expect("watch", #"{"create_request":{"filters":["NOPUT",1,"UNKNOWN"]}}"#, request)
        var member = MemberAddRequest()
        member.peerURLs = [Bytes(text: "http://ä:1"), []]
        try expect("cluster/member/add", #"{"peerURLs":["http://ä:1",""]}"#, member)
    }

    @Test(arguments: [
        ("[]", "proto: syntax error: unexpected token ["), ("null", "proto: syntax error: unexpected token null"),
        (#""x""#, #"proto: syntax error: unexpected token "x""#),
        (#"{"key":5}"#, "proto: invalid value for bytes field key: 5"),
        (#"{"key":"***"}"#, #"proto: invalid value for bytes field key: "***""#),
        (#"{"key":"YQ="}"#, #"proto: invalid value for bytes field key: "YQ=""#),
        (#"{"keys_only":"true"}"#, #"proto: invalid value for bool field keysOnly: "true""#),
        (#"{"limit":1,"limit":2}"#, #"proto: duplicate field "limit""#),
        (#"{"range_end":"","rangeEnd":""}"#, #"proto: duplicate field "rangeEnd""#),
        ("{", "JSON: expected the name of a member at byte 1"), ("not json", "JSON: expected 'null' at byte 0"),
        (#"{"key":"YQ==",}"#, "JSON: expected the name of a member at byte 14"),
        (#"{"x":"\ud800"}"#, "JSON: unpaired surrogate in a string at byte 12"),
        (#"{"x":"\ud800\u0041"}"#, "JSON: unpaired surrogate in a string at byte 18"),
    ])
    func errors(json: String, message: String) {
        #expect(gateway.error("kv/range", json) == message)
    }

    @Test func onlyOneFieldOfAOneofIsPermitted() {
        #expect(
            gateway.error("watch", #"{"create_request":{},"cancel_request":{}}"#)
                == #"proto: error parsing "cancel_request", oneof is already set"#)
        #expect(gateway.open("watch", #"{"create_request":{},"cancel_request":null}"#) != nil)
    }

    @Test func textMustBeUnicode() {
        #expect(
            gateway.error("auth/user/add", Bytes(text: #"{"name":""#) + [0xff] + Bytes(text: #""}"#)).contains(
                "invalid UTF-8"))
    }

    @Test func deepNestingIsAnError() throws {
        let depth = 200_000
        #expect(gateway.error("kv/txn", String(repeating: "[", count: depth)).contains("nested too deeply"))
        #expect(gateway.error("kv/txn", String(repeating: #"{"x":"#, count: depth)).contains("nested too deeply"))
        // The deepest transaction that etcd accepts.
        let open = #"{"success":[{"request_txn":"#
        let json = String(repeating: open, count: 128) + "{}" + String(repeating: "}]}", count: 128)
        let bytes = try #require(gateway.open("kv/txn", json)?.messages.first)
        _ = try TxnRequest(decoding: bytes)
    }

    @Test func longMessagesAreRejected() {
        let value = String(repeating: "A", count: 4 * 1000)
        #expect(
            gateway.error("kv/put", #"{"value":"\#(value)"}"#)
                == "grpc: received message larger than max (3003 vs. 2000)")
        #expect(gateway.lastStatus == 429)
    }

    /// Mutated requests lead to a message or an error. A message can be decoded.
    @Test func mutatedRequests() throws {
        var entropy = SeededGenerator(seed: 7)
        let seeds = [
            #"{"compare":[{"target":"VERSION","key":"YQ==","version":"0"}],"success":[{"requestTxn":{"success":[{"request_put":"#
                + #"{"key":"Yg==","lease":1e3}}]}}]}"#,
            #"{"failure":[{"request_range":{"key":"\u0059Q==","sort_order":2}}],"x":"\ud83d\ude00"}"#,
        ].map { Bytes(text: $0) }
        for _ in 0..<20_000 {
            var json = seeds.randomElement(using: &entropy) ?? []
            for _ in 0..<Int.random(in: 1...4, using: &entropy) {
                let position = Int.random(in: json.indices, using: &entropy)
                switch Int.random(in: 0..<3, using: &entropy) {
                case 0: json[position] = UInt8.random(in: 0...255, using: &entropy)
                case 1: json.removeSubrange(position..<min(json.count, position + 5))
                default: json.insert(contentsOf: json.suffix(9), at: position)
                }
                if json.isEmpty { json = [0] }
            }
            if let message = gateway.open("kv/txn", json)?.messages.first { _ = try TxnRequest(decoding: message) }
        }
    }
}

/// A small generator with a seed (SplitMix64).
struct SeededGenerator: RandomNumberGenerator {
    private var state: UInt64

    init(seed: UInt64) { state = seed }

    mutating func next() -> UInt64 {
        state &+= 0x9e37_79b9_7f4a_7c15
        var value = state
        value = (value ^ value >> 30) &* 0xbf58_476d_1ce4_e5b9
        value = (value ^ value >> 27) &* 0x94d0_49bb_1331_11eb
        return value ^ value >> 31
    }
}
