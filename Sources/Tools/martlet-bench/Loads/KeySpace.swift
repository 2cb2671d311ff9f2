package import Environment
package import Primitives

/// The keys and values of a workload: numbered keys of equal size, and incompressible values.
package struct KeySpace: Sendable {
    package let prefix: Bytes
    package let keyCount: Int
    /// Size of a key, in bytes. Keys are longer if their number needs more digits.
    package let keyByteCount: Int
    package let valueByteCount: Int
    private let pool: Bytes

    package init(prefix: String = "bench/", keyCount: Int, keyByteCount: Int, valueByteCount: Int, seed: UInt64) {
        self.prefix = Bytes(text: prefix)
        self.keyCount = max(1, keyCount)
        self.keyByteCount = keyByteCount
        self.valueByteCount = valueByteCount
        var entropy = SeededEntropy(seed: seed)
        pool = (0..<(valueByteCount + 4096)).map { _ in UInt8(truncatingIfNeeded: entropy.next()) }
    }

    /// Returns the key with this number, padded with zeros.
    package func key(_ number: Int) -> Bytes {
        let digits = Bytes(text: String(number))
        let filling = max(0, keyByteCount - prefix.count - digits.count)
        return prefix + Bytes(repeating: UInt8(ascii: "0"), count: filling) + digits
    }

    /// Returns a random key.
    package func randomKey(_ entropy: inout SeededEntropy) -> Bytes {
        key(Int.random(in: 0..<keyCount, using: &entropy))
    }

    /// Returns a value: a random section of a fixed sequence of random bytes.
    package func value(_ entropy: inout SeededEntropy) -> Bytes {
        let start = Int.random(in: 0..<4096, using: &entropy)
        return Bytes(pool[start..<start + valueByteCount])
    }

    /// Exclusive end of the range that contains all keys.
    package var rangeEnd: Bytes {
        var end = prefix
        end[end.count - 1] += 1
        return end
    }
}
