internal import Primitives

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
