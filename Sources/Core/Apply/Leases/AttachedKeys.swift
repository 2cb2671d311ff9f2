internal import EtcdMessages
package import Primitives

/// The keys attached to a lease, in ascending order.
///
/// Each put and each renewal needs the permission for all keys of its lease. The order lets that check skip the keys
/// within a permitted range.
package struct AttachedKeys: Sequence, Equatable, Sendable {
    private enum Storage {
        /// Most leases have at most one key. A chunk would need more memory than the key itself.
        case one(Bytes)
        case chunked(KeyChunks)
    }

    private var storage = Storage.chunked(KeyChunks())

    private var chunked: KeyChunks {
        switch storage {
        case .one(let key): KeyChunks(chunks: [[key]], encodedByteCount: encodedByteCount)
        case .chunked(let keys): keys
        }
    }

    /// Length in bytes of the keys in a `LeaseTimeToLiveResponse`.
    package var encodedByteCount: Int {
        switch storage {
        case .one(let key): KeyChunks.encodedByteCount(of: key)
        case .chunked(let keys): keys.encodedByteCount
        }
    }

    package func makeIterator() -> FlattenSequence<[[Bytes]]>.Iterator { chunked.chunks.joined().makeIterator() }

    package static func == (left: Self, right: Self) -> Bool { left.elementsEqual(right) }

    /// Returns the first key that does not precede `start`, in logarithmic time.
    func first(from start: Bytes) -> Bytes? {
        switch storage {
        case .one(let key): key.precedes(start) ? nil : key
        case .chunked(let keys): keys.first(from: start)
        }
    }

    mutating func insert(_ key: Bytes) {
        if case .one(key) = storage { return }
        var keys = takeChunks()
        guard !keys.chunks.isEmpty else { return storage = .one(key) }
        keys.insert(key)
        storage = .chunked(keys)
    }

    mutating func remove(_ key: Bytes) {
        if case .one(key) = storage { return self = AttachedKeys() }
        var keys = takeChunks()
        keys.remove(key)
        storage = .chunked(keys)
    }

    /// Leaves no second reference to the chunks, which would make each change copy them.
    private mutating func takeChunks() -> KeyChunks { exchange(&self, with: AttachedKeys()).chunked }
}

/// A sorted set of keys. It is divided into chunks, so that a change moves few keys.
private struct KeyChunks: Sendable {
    /// Invariant: the keys ascend, and each chunk has 1 to `maxChunkCount` of them.
    var chunks: [[Bytes]] = []
    var encodedByteCount = 0

    private static let maxChunkCount = 250

    static func encodedByteCount(of key: Bytes) -> Int { ProtoSize.field(5, contentByteCount: key.count) }

    /// Returns the position at which a key is, or would be inserted; nil if there are no keys.
    private func position(of key: Bytes) -> (chunk: Int, offset: Int)? {
        guard !chunks.isEmpty else { return nil }
        let chunk = chunks.partitioningIndex { !$0[$0.count - 1].precedes(key) }
        guard chunk < chunks.count else { return (chunk - 1, chunks[chunk - 1].count) }
        return (chunk, chunks[chunk].partitioningIndex { !$0.precedes(key) })
    }

    private func key(_ chunk: Int, _ offset: Int) -> Bytes? {
        offset < chunks[chunk].count ? chunks[chunk][offset] : nil
    }

    func first(from start: Bytes) -> Bytes? { position(of: start).flatMap(key) }

    /// - Precondition: There is a key.
    mutating func insert(_ new: Bytes) {
        guard let (chunk, offset) = position(of: new) else { unreachable("the first key needs no chunk") }
        guard key(chunk, offset) != new else { return }
        chunks[chunk].insert(new, at: offset)
        encodedByteCount += Self.encodedByteCount(of: new)
        guard chunks[chunk].count > Self.maxChunkCount else { return }
        let half = Self.maxChunkCount / 2
        chunks.replaceSubrange(chunk...chunk, with: [Array(chunks[chunk][..<half]), Array(chunks[chunk][half...])])
    }

    mutating func remove(_ old: Bytes) {
        guard let (chunk, offset) = position(of: old), key(chunk, offset) == old else { return }
        chunks[chunk].remove(at: offset)
        encodedByteCount -= Self.encodedByteCount(of: old)
        if chunks[chunk].isEmpty {
            chunks.remove(at: chunk)
        } else {
            mergeIfSparse(chunk)
        }
        mergeIfSparse(chunk - 1)
    }

    /// Merges a chunk with the next one if both are nearly empty. Each could otherwise keep its memory for one key.
    private mutating func mergeIfSparse(_ chunk: Int) {
        guard chunk >= 0, chunk + 1 < chunks.count,
            chunks[chunk].count + chunks[chunk + 1].count <= Self.maxChunkCount / 2
        else { return }
        let next = chunks.remove(at: chunk + 1)
        chunks[chunk] += next
    }
}
