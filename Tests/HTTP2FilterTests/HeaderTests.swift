import AllocationCounting
import Primitives
import Testing

@testable import HTTP2Filter

/// The header blocks of requests.
@Suite struct HeaderTests {
    private static let required = [":method: POST", ":scheme: http", ":authority: a", ":path: /a/b"]

    @Test(arguments: ["application/grpc", "application/grpc+proto", "application/grpc;a"])
    func coreReceivesOnlyKnownFields(type: String) throws {
        let harness = Harness()
        let known: Fields = [("grpc-timeout", "5S"), ("grpc-encoding", "gzip"), ("token", "t")]
        harness.send(.headers(1, call(known + [("token", "second"), ("user-agent", "u")], type: type)))
        #expect(try decodeBlocks(harness.takeInput(.grpc)).map(Set.init) == [Set(Self.required + lines(known))])
        #expect(harness.context.httpInput.isEmpty)
    }

    /// A block of references repeats its bytes, but its meaning changes with the client's table.
    @Test func repeatedBlockFollowsTheTable() throws {
        let harness = Harness()
        let references: Bytes = [0x83, 0x86, 0xc0, 0xbf, 0xbe]
        var ids = stride(from: UInt32(1), to: 99, by: 2).makeIterator()
        for user in ["first", "second", "first"] {
            let fields: Fields = [(":path", "/a/b"), ("content-type", "application/grpc"), ("token", user)]
            for encoded in [[0x83, 0x86] + block(fields, isIndexed: true), references, references, references] {
                harness.send(block: encoded, stream: ids.next() ?? 0)
            }
        }
        let expected = ["first", "second", "first"].flatMap {
            repeatElement(Self.required + ["token: \($0)"], count: 4)
        }
        #expect(try decodeBlocks(harness.takeInput(.grpc)) == expected)
    }

    /// The timeouts fill the core's table several times.
    @Test func repeatedTimeoutNeedsOneByte() throws {
        let harness = Harness()
        let references: Bytes = [0x83, 0x86, 0xc0, 0xbf, 0xbe]
        var ids = stride(from: UInt32(1), to: 9999, by: 2).makeIterator()
        var expected: [[String]] = []
        for seconds in 1...200 {
            let fields: Fields = [
                (":path", "/a/b"), ("content-type", "application/grpc"), ("grpc-timeout", "\(seconds)S"),
            ]
            for encoded in [[0x83, 0x86] + block(fields, isIndexed: true), references, references, references] {
                harness.send(block: encoded, stream: ids.next() ?? 0)
                expected.append(Self.required + ["grpc-timeout: \(seconds)S"])
            }
        }
        let frames = harness.takeInput(.grpc)
        #expect(try decodeBlocks(frames) == expected)
        #expect(frames.last?.payload.count == Self.required.count + 1)
    }

    @Test func plainRequestKeepsAllFields() throws {
        let harness = Harness()
        let fields = plainRequest([("content-type", "application/json"), ("a", "1"), ("a", "")])
        harness.send(.headers(1, fields))
        #expect(try decodeBlocks(harness.takeInput(.http)) == [lines(fields)])
        #expect(harness.context.grpcInput.isEmpty)
    }

    @Test func blockMayBePaddedAndSplitAtEveryPosition() throws {
        let encoded = block(plainRequest())
        for position in 0...encoded.count {
            let harness = Harness()
            let first = [2, 0, 0, 0, 0, 9] + encoded[..<position] + [0, 0]
            harness.send(
                Frame(.headers, [.padded, .priority, .endStream], stream: 1, first), Frame(.continuation, stream: 1))
            #expect(harness.filter.usedByteCount == position)
            harness.send(Frame(.continuation, .endHeaders, stream: 1, Bytes(encoded[position...])))
            #expect(harness.takeInput(.http).last == .headers(1, plainRequest(), ends: true))
        }
    }

    @Test func continuationsAreLimitedAndHaveLinearCost() {
        let harness = Harness()
        let frame = Frame(.continuation, stream: 1, Bytes(repeating: 0x82, count: 1024)).bytes
        harness.send(Frame(.headers, stream: 1))
        let start = allocated_byte_count()
        for _ in 0..<1024 { harness.send(frame) }
        #expect(allocated_byte_count() - start < 8 << 20)
        #expect(!harness.filter.isClosed)
        harness.send(frame)
        #expect(harness.takeOutput() == [.goAway(0, .protocolError)] && harness.filter.usedByteCount == 0)
    }

    /// The block of 133 kB decodes to 500 MB.
    @Test func repeatedReferencesToALongNameAreNotExpanded() {
        let harness = Harness()
        let entry = block([(String(repeating: "n", count: 4000), "")], isIndexed: true)
        var input = Frame(.headers, stream: 1, block(call()) + entry).bytes
        for index in 1...500 {
            input +=
                Frame(.continuation, index == 500 ? .endHeaders : [], stream: 1, Bytes(repeating: 0xbe, count: 250))
                .bytes
        }
        let start = allocated_byte_count()
        harness.send(input)
        #expect(allocated_byte_count() - start < 1 << 20)
        #expect(harness.takeOutput() == [.reset(1, .frameSizeError)])
        #expect(harness.context.grpcInput.isEmpty && harness.filter.usedByteCount == 0 && !harness.filter.isClosed)
    }

    @Test(arguments: [false, true], [65_536, 65_537, 200_000])
    func longStringHasItsEffectOnTheTable(isIndexed: Bool, length: Int) throws {
        let harness = Harness()
        let long = block([("other", String(repeating: "v", count: length))], isIndexed: isIndexed)
        harness.send(
            block: block(call()) + block([("token", "t")], isIndexed: true) + long + block([("hasleader", "true")]),
            stream: 1)
        #expect(try decodeBlocks(harness.takeInput(.grpc)).first?.suffix(2) == ["hasleader: true", "token: t"])
        // An entry that exceeds the table empties it.
        harness.send(block: block(call()) + [0xbe], stream: 3)
        #expect(harness.takeOutput() == (isIndexed ? [.goAway(1, .compressionError)] : []))
    }

    @Test(arguments: 0..<8) func longTokenIsDecoded(extraCount: Int) throws {
        // The Huffman code of `Bearer a-Z_9.` has 77 bits, so that the padding has each length.
        let code: Bytes = [0xba, 0x51, 0xd8, 0x5b, 0x14, 0x1a, 0xdf, 0xb1, 0x3e, 0xb8]
        let count = 7000 + extraCount
        var encoded = Bytes(repeating: 0xff, count: (77 * count + 7) / 8)
        for bit in 0..<77 * count where code[bit % 77 / 8] & (0x80 >> (bit % 77 % 8)) == 0 {
            encoded[bit / 8] ^= 0x80 >> (bit % 8)
        }
        var fields = block(call()) + [0x00, 5] + Bytes(text: "token")
        fields.appendPackedInteger(encoded.count, prefixBitCount: 7, pattern: 0x80)
        var decoder = HeaderDecoder()
        var values: [String] = []
        let plain = String(repeating: "v", count: 70_000)
        let all = [0x3f, 0xe1, 0x1f] + fields + encoded + block([("other", plain)])
        try decoder.decode(all.span) { _, value in
            var bytes: Bytes = []
            bytes.append(value)
            values.append(bytes.text)
        }
        let token = String(repeating: "Bearer a-Z_9.", count: count)
        #expect(values.suffix(2).elementsEqual([token, plain]))
    }

    @Test func truncatedLongStringIsAnError() {
        let harness = Harness()
        harness.send(block: block([("other", String(repeating: "v", count: 70_000))]).dropLast(), stream: 1)
        #expect(harness.takeOutput() == [.goAway(0, .compressionError)])
    }

    /// The first number lacks its continuation, and the second has too many bytes.
    @Test(arguments: [[0xff], [0xff, 0x80, 0x80, 0x80, 0x80, 0x80, 0]] as [Bytes])
    func malformedNumberAfterALongStringIsAnError(number: Bytes) {
        let harness = Harness()
        harness.send(block: block([("other", String(repeating: "v", count: 70_000))]) + number, stream: 1)
        #expect(harness.takeOutput() == [.goAway(0, .compressionError)])
    }

    @Test func plainRequestWithLargeFieldsIsRejected() throws {
        let harness = Harness { $0.maxPlainHeaderByteCount = 1000 }
        harness.send(.headers(1, plainRequest([("a", String(repeating: "v", count: 1000))])))
        let output = harness.takeOutput()
        #expect(try decodeBlocks(output) == [[":status: 431"]] && output.last == .reset(1, .noError))
        #expect(harness.context.httpInput.isEmpty)
    }

    @Test(arguments: [0, 1000]) func pseudoHeaderFieldsComeFirst(maxSilentCallCount: Int) throws {
        let harness = Harness { $0.maxSilentCallCount = maxSilentCallCount }
        for id: UInt32 in [1, 3, 5] { harness.send(.headers(id, call()), .data(id, message(0))) }
        #expect(try decodeBlocks(harness.takeInput(.grpc)) == Array(repeating: Self.required, count: 3))
    }

    @Test func plainRequestWithALongStringIsRejected() throws {
        let harness = Harness()
        harness.send(block: block(plainRequest([("a", String(repeating: "v", count: 65_537))])), stream: 1)
        #expect(try decodeBlocks(harness.takeOutput()) == [[":status: 431"]])
        #expect(harness.context.httpInput.isEmpty)
    }

    @Test func repeatedCallTakesOneBytePerField() {
        let harness = Harness()
        for id: UInt32 in [1, 3, 5] { harness.send(.headers(id, call([("token", "t")]))) }
        #expect(harness.takeInput(.grpc).last?.payload.count == 5)
    }

    @Test(arguments: [1, 700, 2011, 2012, 5000]) func tableOfTheCoreSurvivesAnOverflow(length: Int) throws {
        let harness = Harness()
        let tokens = (0..<300).map { String(repeating: "t", count: length - 1) + String($0 % 3 == 0 ? 0 : $0) }
        for (index, token) in tokens.enumerated() {
            harness.send(.headers(UInt32(2 * index + 1), call([("token", token)])))
        }
        let isEqual =
            try decodeBlocks(harness.takeInput(.grpc)).map(Set.init)
            == tokens.map { Set(Self.required + ["token: " + $0]) }
        #expect(isEqual)
    }

    private static let timeout = "malformed grpc-timeout: "
    static let rejections: [(fields: Fields, status: Int, code: Int, text: String)] = [
        (
            call([("host", "a"), ("host", "b")]), 400, 13,
            "num values of :authority: 1, num values of host: 2, both must only have 1 value as per HTTP/2 spec"
        ),
        (call(method: "GET", type: "text/html"), 415, 3, #"invalid gRPC request content-type "text/html""#),
        (call(method: "GET"), 405, 13, #"Received a HEADERS frame with :method "GET" which should be POST"#),
        (call([("grpc-timeout", "S")]), 400, 13, timeout + #"transport: timeout string is too short: "S""#),
        (
            call([("grpc-timeout", "123456789S")]), 400, 13,
            timeout + #"transport: timeout string is too long: "123456789S""#
        ),
        (call([("grpc-timeout", "1s")]), 400, 13, timeout + #"transport: timeout unit is not recognized: "1s""#),
        (call([("grpc-timeout", "-1S")]), 400, 13, timeout + #"strconv.ParseUint: parsing "-1": invalid syntax"#),
        (call([("grpc-timeout", "00n")]), 200, 4, "context deadline exceeded"),
        (call([("grpc-encoding", "zstd")]), 200, 12, #"grpc: Decompressor is not installed for grpc-encoding "zstd""#),
    ]

    @Test(arguments: rejections.indices) func invalidCallReceivesTheErrorOfGRPCGo(index: Int) throws {
        let (fields, status, code, text) = Self.rejections[index]
        let harness = Harness(servesHTTP: false)
        harness.send(.headers(1, fields))
        let output = harness.takeOutput()
        let expected = [
            ":status: \(status)", "content-type: application/grpc", "grpc-status: \(code)", "grpc-message: \(text)",
        ]
        #expect(try decodeBlocks(output) == [expected])
        #expect(output.first?.header.flags == [.endHeaders, .endStream] && output.last == .reset(1, .noError))
        #expect(harness.context.grpcInput.isEmpty && harness.filter.usedByteCount == 0)
    }

    @Test(arguments: ["Upper", "connection", ":path", ":method", ":authority"])
    func malformedRequestIsReset(name: String) {
        let harness = Harness()
        harness.send(.headers(1, call([(name, "v")])))
        #expect(harness.takeOutput() == [.reset(1, .protocolError)] && harness.context.grpcInput.isEmpty)
    }

    @Test func streamsAboveTheLimitAreRefused() {
        let harness = Harness { $0.maxConcurrentStreams = 1 }
        harness.send(.headers(1, call()), .headers(3, plainRequest()), .reset(1, .cancel), .headers(5, call()))
        #expect(harness.takeOutput() == [.reset(3, .refusedStream)])
    }

    @Test func trailersOnlyEndTheStream() {
        let harness = Harness()
        harness.connect(.grpc, stream: 1)
        harness.send(.headers(1, [("a", "b")], ends: true))
        #expect(harness.takeInput(.grpc) == [.data(1, [], ends: true)])
        harness.send(.headers(3, call()), .headers(3, [("a", "b")]))
        #expect(harness.takeOutput() == [.reset(3, .protocolError)])
    }
}
