internal import Apply
internal import EtcdMessages
internal import HTTPMessages
internal import Primitives
internal import Replica

/// Shared by all inputs, as in the server.
nonisolated(unsafe) private let decoder = MessageDecoder()
private let (remote, local) = (MemberID(0xA2), MemberID(0xA1))

/// Decodes the input as data from a peer. The first byte selects the kind of data, the second one the chunk size of
/// streams.
func fuzzPeer(_ data: Bytes) {
    guard data.count > 1 else { return }
    let input = Bytes(data[2...])
    let chunk = 1 + Int(data[1] & 0x3f)
    switch data[0] & 15 {
    case 0: append(input, chunk)
    case 1: messages(input, chunk)
    case 2: snapshot(input, chunk)
    case 3: _ = try? decoder.peerMessage(input.span.bytes)
    case 4: request(input)
    case 5: peerRequests(input)
    case 6: responses(input)
    case 7: change(input)
    default: return
    }
}

/// Splits the bytes into chunks.
private func chunks(_ bytes: Bytes, _ count: Int) -> [Bytes] {
    stride(from: 0, to: bytes.count, by: count).map { Bytes(bytes[$0..<min($0 + count, bytes.count)]) }
}

// MARK: Streams

private func read(append input: [Bytes]) -> ([RaftMessage], PeerProtocolError?) {
    var stream = AppendStreamDecoder(from: remote, to: local, decoder)
    var messages: [RaftMessage] = []
    do throws(PeerProtocolError) {
        for chunk in input { try stream.decode(chunk.span.bytes, into: &messages) }
    } catch {
        return (messages, error)
    }
    return (messages, nil)
}

/// The chunk size must not affect the result, and decoded messages must survive encoding and decoding unchanged.
private func append(_ input: Bytes, _ chunk: Int) {
    let whole = read(append: [input])
    assertAlways(whole == read(append: chunks(input, chunk)), "the chunk size does not affect the result")
    var encoder = AppendStreamEncoder()
    var sections = EntrySections()
    var output: Bytes = []
    var sent: [RaftMessage] = []
    for var message in whole.0 where message.type == .app {
        // Fields that a frame of entries does not contain are not compared.
        message.from = remote.rawValue
        message.to = local.rawValue
        message.reject = false
        message.rejectHint = 0
        message.context = nil
        message.vote = 0
        message.responses = []
        guard message.isInSequence else { continue }
        sent.append(message)
        encoder.append(message, &sections, to: &output)
    }
    let again = read(append: [output])
    assertAlways(again.1 == nil && again.0 == sent, "encoding and decoding preserve the messages")
}

extension RaftMessage {
    /// Whether the entries are consecutive and valid for the message's term, as on a leader.
    fileprivate var isInSequence: Bool {
        guard index < 1 << 40, term < 1 << 40, logTerm <= term else { return false }
        var last = (index: index, term: logTerm)
        for entry in entries {
            guard entry.index == last.index + 1, entry.term >= last.term, entry.term <= term else { return false }
            last = (entry.index, entry.term)
        }
        return true
    }
}

private func read(messages input: [Bytes]) -> ([RaftMessage], PeerProtocolError?) {
    var stream = MessageStreamDecoder(decoder)
    var messages: [RaftMessage] = []
    do throws(PeerProtocolError) {
        for chunk in input { try stream.decode(chunk.span.bytes, into: &messages) }
    } catch {
        return (messages, error)
    }
    return (messages, nil)
}

private func messages(_ input: Bytes, _ chunk: Int) {
    let whole = read(messages: [input])
    assertAlways(whole == read(messages: chunks(input, chunk)), "the chunk size does not affect the result")
    var output: Bytes = []
    for message in whole.0 { message.appendFrame(to: &output) }
    let again = read(messages: [output])
    assertAlways(again.0 == whole.0 && again.1 == nil, "encoding and decoding preserve the messages")
}

private func snapshot(_ input: Bytes, _ chunk: Int) {
    func read(_ input: [Bytes]) -> (RaftMessage?, Bytes, PeerProtocolError?) {
        var body = SnapshotBodyDecoder(decoder)
        var rest: Bytes = []
        do throws(PeerProtocolError) {
            for chunk in input { rest += chunk[try body.take(chunk.span.bytes)...] }
            try body.end()
        } catch {
            return (body.message, rest, error)
        }
        return (body.message, rest, nil)
    }
    let (whole, cut) = (read([input]), read(chunks(input, chunk)))
    assertAlways(whole == cut, "the chunk size does not affect the result")
}

// MARK: Requests

/// The input consists of lines: method, path and header fields.
private func request(_ input: Bytes) {
    let lines = input.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map { Bytes($0).text }
    guard lines.count > 1 else { return }
    let fields = lines.dropFirst(2).map { line in
        let sides = line.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        return HTTPField(String(sides[0]), sides.count > 1 ? String(sides[1]) : "")
    }
    let identity = PeerIdentity(memberID: local, clusterID: ClusterID(0xC1), version: .presented, peerURLs: [])
    let directory = PeerDirectory(members: [remote], removed: [MemberID(0xA9)])
    guard let request = HTTPRequest(method: lines[0], target: lines[1], fields: fields) else { return }
    let decision = PeerRouter.route(request, identity, directory)
    if case .sendStream(_, let id) = decision.action {
        assertAlways(
            id == remote && PeerCompatibility.check(request, identity) == nil, "only members can open a stream")
    }
    if let sender = decision.sender { _ = PeerEndpoints(sender.peerURLs).current }
}

private func peerRequests(_ input: Bytes) {
    _ = PeerReports.readHashRequest(input)
    _ = HTTPEndpoint(input)
    _ = HTTPEndpoint(clientEndpoint: input.text, isSecure: false)
}

private func responses(_ input: Bytes) {
    if let members = PeerReports.readMembers(input) {
        assertAlways(
            PeerReports.readMembers(PeerReports.members(members)) != nil, "encoding and decoding preserve the report")
    }
    if let versions = VersionReport(input) {
        assertAlways(VersionReport(versions.response.body) == versions, "encoding and decoding preserve the report")
    }
    if let hash = PeerReports.readHash(input) {
        assertAlways(PeerReports.readHash(PeerReports.hash(hash)) == hash, "encoding and decoding preserve the report")
    }
    if let report = ProbingReport(input) {
        assertAlways(ProbingReport(report.body) == report, "encoding and decoding preserve the report")
    }
    if let url = PeerURL(input) { assertAlways(PeerURL(url.text) != nil, "a stored URL is valid") }
}

/// Decodes a configuration change, as in a log entry.
private func change(_ input: Bytes) {
    guard let change = try? ConfChange(decoding: input) else {
        _ = try? ConfChangeContext(decoding: input)
        _ = try? ConfChangeV2(decoding: input)
        return
    }
    _ = try? ConfChangeContext(decoding: change.context ?? [])
}
