package import Primitives

/// A transaction of any depth, whose nested transactions are elements of one array.
///
/// A `TxnRequest` is decoded, checked, executed and released recursively, so its depth has a limit
/// (`Limits.maxMessageDepth`). An etcd member with a larger `--max-txn-ops` proposes deeper transactions, and all
/// members must apply them. This type reduces such a transaction to requests without nesting, and never recurses.
package struct FlatTxn {
    private enum Step {
        /// An operation that is not a transaction.
        case operation(RequestOp)
        /// A nested transaction, by its index in `nodes`.
        case nested(Int)
    }

    private struct Node {
        var compare: [Compare] = []
        var success: [Step] = []
        var failure: [Step] = []
    }

    /// All transactions, starting with the outermost transaction.
    private var nodes = [Node()]

    /// Decodes a log entry from untrusted data, in time and memory proportional to its length.
    ///
    /// - Returns: The entry's transaction, and its request with `union` in place of the transaction.
    package static func decode(entry: Bytes) throws(MessageError) -> (txn: FlatTxn, request: InternalRaftRequest) {
        var reader = Reader(entry: entry)
        var request = try reader.read()
        if request.txn != nil { request.txn = reader.txn.union }
        return (reader.txn, request)
    }

    /// All compares, and the operations of all branches. This request needs the same permissions as the transaction,
    /// and an alarm rejects both or neither. It must not be executed.
    private var union: TxnRequest {
        var request = TxnRequest()
        for node in nodes {
            request.compare += node.compare
            for case .operation(let operation) in node.success + node.failure { request.success.append(operation) }
        }
        return request
    }

    /// Returns a request without compares that has the operations of the chosen branches, in execution order. It has
    /// the same effect as the transaction, but another response.
    ///
    /// - Parameter succeeds: Evaluates the compares of one transaction.
    package func chosenOperations<Failure>(where succeeds: ([Compare]) throws(Failure) -> Bool) throws(Failure)
        -> TxnRequest
    {
        var request = TxnRequest()
        var stack = [Step.nested(0)]
        while let step = stack.popLast() {
            switch step {
            case .operation(let operation): request.success.append(operation)
            case .nested(let index):
                let node = nodes[index]
                stack += (try succeeds(node.compare) ? node.success : node.failure).reversed()
            }
        }
        return request
    }
}

extension FlatTxn {
    /// Finds the transactions in an entry. `MessageDecoder` decodes everything else.
    private struct Reader {
        /// Positions of a field with a length in the entry.
        private struct Field {
            var number: Int32
            var whole: Range<Int>
            var content: Range<Int>
        }

        // Field numbers in `InternalRaftRequest`, `TxnRequest` and `RequestOp`.
        private static let entryTxnField: Int32 = 6
        private static let (compareField, successField, failureField): (Int32, Int32, Int32) = (1, 2, 3)
        private static let operationFields: ClosedRange<Int32> = 1...4
        private static let nestedTxnField: Int32 = 4

        private let entry: Bytes
        private let decoder = MessageDecoder()
        private(set) var txn = FlatTxn()
        /// The encoded transactions that have been found, with the indexes of their nodes.
        private var found: [(node: Int, content: Range<Int>)] = []

        init(entry: Bytes) { self.entry = entry }

        /// Reads the transaction into `txn`. Returns the entry's request, whose transaction is empty.
        mutating func read() throws(MessageError) -> InternalRaftRequest {
            var rest = ProtoWriter(byteCount: 0)
            var position = 0
            // Several occurrences of a message are merged.
            for field in try fields(in: entry.indices) where field.number == Self.entryTxnField {
                found.append((0, field.content))
                rest.raw(Bytes(entry[position..<field.whole.lowerBound]))
                rest.field(Int(field.number), bytes: [])
                position = field.whole.upperBound
            }
            rest.raw(Bytes(entry[position...]))
            var next = 0
            while next < found.count {
                try readNode(found[next].node, from: found[next].content)
                next += 1
            }
            return try InternalRaftRequest(decoding: rest.bytes)
        }

        private mutating func readNode(_ index: Int, from range: Range<Int>) throws(MessageError) {
            for field in try fields(in: range) {
                switch field.number {
                case Self.compareField:
                    txn.nodes[index].compare.append(try decode(Compare.self, field.content))
                case Self.successField:
                    let step = try readStep(from: field.content)
                    txn.nodes[index].success.append(step)
                case Self.failureField:
                    let step = try readStep(from: field.content)
                    txn.nodes[index].failure.append(step)
                default: break
                }
            }
        }

        private mutating func readStep(from range: Range<Int>) throws(MessageError) -> Step {
            // The last field of a oneof replaces the others.
            guard let field = try fields(in: range).last(where: { Self.operationFields.contains($0.number) }) else {
                return .operation(RequestOp())
            }
            guard field.number == Self.nestedTxnField else {
                return .operation(try decode(RequestOp.self, field.whole))
            }
            found.append((txn.nodes.count, field.content))
            txn.nodes.append(Node())
            return .nested(txn.nodes.count - 1)
        }

        private func decode<Message: EtcdMessage>(_: Message.Type, _ range: Range<Int>) throws(MessageError) -> Message
        {
            try unsafe decoder.decodePartOfEntry(Message.self, entry.span.bytes.extracting(range))
        }

        /// Returns the fields of a message that have a length. A field without a length cannot contain a message.
        private func fields(in range: Range<Int>) throws(MessageError) -> [Field] {
            try unsafe entry.withUnsafeBufferPointer { (buffer) throws(MessageError) in
                guard let base = buffer.baseAddress else { return [] }
                var fields: [Field] = []
                var cursor = unsafe WireCursor(base: base, position: range.lowerBound)
                while cursor.position < range.upperBound {
                    let start = cursor.position
                    let tag = try cursor.varint(end: range.upperBound)
                    let length = tag & 7 == 2 ? try cursor.length(end: range.upperBound) : nil
                    cursor.position = start
                    try cursor.skipField(end: range.upperBound)
                    guard let length else { continue }
                    fields.append(
                        Field(
                            number: Int32(truncatingIfNeeded: tag >> 3), whole: start..<cursor.position,
                            content: cursor.position - length..<cursor.position))
                }
                return fields
            }
        }
    }
}
