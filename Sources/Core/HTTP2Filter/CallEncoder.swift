internal import Primitives

/// Encodes the header blocks of calls for the gRPC core (RFC 7541).
///
/// A block contains only the fields that the core and the services need. Consecutive calls of a client repeat nearly
/// all of them, so each field takes one byte and a short search. The encoder of libnghttp2 would add a quarter to the
/// cost of a small call.
struct CallEncoder {
    private struct Entry {
        let name: RequestHead.Name
        let value: Bytes
    }

    /// `:method: POST` and `:scheme: http` from the static table.
    private static let staticFields: Bytes = [0x83, 0x86]
    /// The core requires an authority. It is the oldest entry of the dynamic table.
    private static let authority = (name: Bytes(text: ":authority"), value: Bytes(text: "a"))
    private static var firstDynamicIndex: Int { 62 }
    /// Maximum size in bytes of a field in the table. A longer one would replace too many others.
    private static var maxEntryByteCount: Int { HeaderDecoder.tableByteCount / 2 }

    /// The entries of the core's dynamic table after the authority, the oldest first.
    private var entries: [Entry] = []
    /// Size of the table in bytes; 0 before the first block.
    private var tableByteCount = 0
    /// Whether a field did not fit into the table. The next block then empties the table.
    private var isFull = false

    /// Increases with each change of the table, which makes earlier blocks invalid.
    private(set) var version = 0

    /// Appends a block that refers to the core's dynamic table, and must therefore be the next such block that the core
    /// receives.
    ///
    /// - Parameter repeatsTimeout: True if the client has indexed its timeout. Most clients send a new value each time.
    mutating func encode(_ head: RequestHead, repeatsTimeout: Bool, into block: inout Bytes) {
        if isFull {
            block.appendTableSize(0)
            block.appendTableSize(HeaderDecoder.tableByteCount)
            (entries, tableByteCount, isFull) = ([], 0, false)
        }
        block += Self.staticFields
        if tableByteCount == 0 {
            version += 1
            let (name, value) = Self.authority
            block.appendField(name.span, value.span, isIndexed: true)
            tableByteCount = name.count + value.count + HeaderDecoder.fieldOverheadByteCount
        } else {
            appendIndex(age: entries.count, to: &block)
        }
        appendIndexed(.path, of: head, to: &block)
        Self.forEachName(of: head) { name in
            if name == .timeout, !repeatsTimeout {
                Self.appendLiteral(name, of: head, to: &block)
            } else {
                appendIndexed(name, of: head, to: &block)
            }
        }
    }

    /// Returns a block that is independent of the dynamic table.
    static func independentBlock(_ head: RequestHead) -> Bytes {
        var block = staticFields
        let (name, value) = authority
        block.appendField(name.span, value.span)
        appendLiteral(.path, of: head, to: &block)
        forEachName(of: head) { appendLiteral($0, of: head, to: &block) }
        return block
    }

    /// Calls `body` with the names of the regular fields that the core receives from the client.
    private static func forEachName(of head: RequestHead, _ body: (RequestHead.Name) -> Void) {
        if head.count(of: .timeout) > 0 { body(.timeout) }
        if head.permitsCompression { body(.encoding) }
        for name in head.metadataNames where head.count(of: name) > 0 { body(name) }
    }

    private mutating func appendIndexed(_ name: RequestHead.Name, of head: RequestHead, to block: inout Bytes) {
        let position = head.withValue(name) { value in
            entries.lastIndex { $0.name == name && $0.value.span.equals(value) }
        }
        if let position { return appendIndex(age: entries.count - 1 - position, to: &block) }
        let byteCount =
            head.names[name.index].utf8CodeUnitCount + head.withValue(name) { $0.count }
            + HeaderDecoder.fieldOverheadByteCount
        let fits = tableByteCount + byteCount <= HeaderDecoder.tableByteCount
        let isWorthIndexing = byteCount <= Self.maxEntryByteCount
        Self.appendLiteral(name, of: head, isIndexed: fits && isWorthIndexing, to: &block)
        guard isWorthIndexing else { return }
        version += 1
        if fits {
            entries.append(Entry(name: name, value: head.value(name)))
            tableByteCount += byteCount
        } else {
            isFull = true
        }
    }

    /// - Parameter age: The number of newer entries in the dynamic table.
    private func appendIndex(age: Int, to block: inout Bytes) {
        block.appendPackedInteger(Self.firstDynamicIndex + age, prefixBitCount: 7, pattern: 0x80)
    }

    private static func appendLiteral(
        _ name: RequestHead.Name, of head: RequestHead, isIndexed: Bool = false, to block: inout Bytes
    ) {
        head.names[name.index].withUTF8Buffer { text in
            head.withValue(name) { block.appendField(unsafe text.span, $0, isIndexed: isIndexed) }
        }
    }
}

/// The results of a connection's recent header blocks that consist only of references to its tables.
///
/// Such a block changes no table, and has the same meaning until another block does. Clients without varying deadlines
/// send only these blocks, which then need neither decoding nor checks.
struct RepeatedCalls {
    /// A call with valid header fields.
    struct Call {
        /// The block for the core.
        let block: Bytes
        /// Size in bytes of the fields that the core receives.
        let fieldByteCount: Int
        let permitsCompression: Bool
    }

    /// Maximum memory in bytes of a block that is kept.
    static var maxBlockByteCount: Int { 128 }
    private static var maxCount: Int { 16 }

    /// The client's blocks as numbers, and their calls.
    private var keys: [UInt128] = []
    private var calls: [Call] = []

    /// Returns a block as a number; nil if it is long, or has a field that is not a reference of one byte (RFC 7541,
    /// section 6.1).
    static func key(of block: Span<UInt8>) -> UInt128? {
        guard block.count <= MemoryLayout<UInt128>.size else { return nil }
        var key: UInt128 = 0
        for index in block.indices {
            guard (0x81..<0xff).contains(block[index]) else { return nil }
            key = key << 8 | UInt128(block[index])
        }
        return key
    }

    subscript(key: UInt128) -> Call? { keys.firstIndex(of: key).map { calls[$0] } }

    mutating func insert(_ call: Call, key: UInt128) {
        if keys.count == Self.maxCount { removeAll() }
        keys.append(key)
        calls.append(call)
    }

    /// Forgets all blocks, because the client's or the core's table may have changed.
    mutating func removeAll() {
        guard !keys.isEmpty else { return }
        keys.removeAll(keepingCapacity: true)
        calls.removeAll(keepingCapacity: true)
    }
}
