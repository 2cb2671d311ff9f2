internal import EtcdMessages
internal import Node
internal import Primitives

/// Shared by all inputs, as in the server.
nonisolated(unsafe) private let decoder = MessageDecoder()

/// Decodes the input as a message. The first byte selects its type. Each valid message must survive encoding and
/// decoding unchanged.
func fuzzMessages(_ data: Bytes) {
    guard data.count > 0 else { return }
    let type = allMessages[Int(data[0]) % allMessages.count]
    check(type, Bytes(data[1...]))
    checkFlatTxn(of: Bytes(data[1...]))
    checkFieldCount(of: Bytes(data[1...]))
    checkProposal(of: Bytes(data[1...]), .put, RaftOperation.put)
    checkProposal(of: Bytes(data[1...]), .deleteRange, RaftOperation.deleteRange)
    checkProposal(of: Bytes(data[1...]), .txn, RaftOperation.txn)
}

/// A leader applies a client's request as it has decoded it. All other members must find the same one in the entry.
private func checkProposal<Request: EtcdMessage>(
    of bytes: Bytes, _ field: Proposal.Field, _ operation: (Request) -> RaftOperation
) {
    guard let request = try? Request(decoding: bytes) else { return }
    let entry = ProposalEncoder.entry(field: field.rawValue, payload: request.encoded(), header: RequestHeader())
    let logged = try? InternalRaftRequest(decoding: entry)
    assertAlways(logged?.operation == operation(request), "an entry contains the proposed operation")
}

/// A leader decodes only those waiting entries in which it has counted a revocation, field 9.
private func checkFieldCount(of entry: Bytes) {
    let count = entry.protobufFieldCount(number: 9)
    assertAlways(count > 0 || (try? InternalRaftRequest(decoding: entry))?.leaseRevoke == nil, "no field is missed")
}

/// Decodes the bytes as an entry, and as the transaction of an entry. `FlatTxn` must agree with the recursive decoder.
private func checkFlatTxn(of bytes: Bytes) {
    func succeeds(_ compares: [Compare]) -> Bool { compares.allSatisfy { $0.key.count.isMultiple(of: 2) } }
    func chosen(_ txn: TxnRequest) -> [RequestOp] {
        (succeeds(txn.compare) ? txn.success : txn.failure).flatMap { operation in
            if case .txn(let nested) = operation.request { chosen(nested) } else { [operation] }
        }
    }
    func parts(_ txn: TxnRequest) -> [Bytes] {
        txn.compare.map { [0] + $0.encoded() }
            + (txn.success + txn.failure).flatMap { operation in
                if case .txn(let nested) = operation.request { parts(nested) } else { [[1] + operation.encoded()] }
            }
    }
    func sortedParts(_ txn: TxnRequest?) -> [Bytes]? { txn.map { parts($0).sorted { $0.precedes($1) } } }
    for entry in [bytes, ProposalEncoder.entry(field: 6, payload: bytes, header: RequestHeader())] {
        let flat = try? FlatTxn.decode(entry: entry)
        guard var expected = try? InternalRaftRequest(decoding: entry) else { continue }
        let operations = expected.txn.map(chosen) ?? []
        assertAlways(flat?.txn.chosenOperations(where: succeeds).success == operations, "the operations are the same")
        assertAlways(sortedParts(flat?.request.txn) == sortedParts(expected.txn), "the checks see every part")
        if expected.txn != nil { expected.txn = flat?.request.txn ?? TxnRequest() }
        assertAlways(flat?.request == expected, "the other fields are the same")
    }
}

/// Field number 20,000 with the value 1. No message has this field.
private let unknownField: Bytes = [0x80, 0xE2, 0x09, 1]

private func check<Message: EtcdMessage>(_ type: Message.Type, _ bytes: Bytes) {
    do throws(MessageError) {
        let (message, isCanonical) = try decoder.decodeCanonical(type, bytes.span.bytes)
        let encoded = message.encoded()
        assertAlways(encoded.count == message.encodedByteCount, "the length equals the computed length")
        let again = try decoder.decodeCanonical(type, encoded.span.bytes)
        assertAlways(again.isCanonical, "our encoding is canonical")
        assertAlways(again.message == message, "encoding and decoding preserve the message")
        assertAlways(again.message.encoded() == encoded, "the encoding is deterministic")
        if isCanonical {
            // An unknown field after the message requires a rewrite, which must not change the result.
            let (rewritten, isStillCanonical) = try decoder.decodeCanonical(type, (bytes + unknownField).span.bytes)
            assertAlways(!isStillCanonical && rewritten == message, "rewriting preserves the message")
        }
    } catch {
        assertAlways(error != .unpackFailed, "protobuf-c accepts all messages that the scan accepts")
    }
}
