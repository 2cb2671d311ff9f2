internal import Primitives

extension Page {
    /// Checks flags, counts, the bounds of keys and values, the order of keys, and inline buckets, so that later reads
    /// cannot access memory outside the page.
    ///
    /// - Returns: a description of the problem; nil if the page is valid.
    func problem() -> String? {
        guard count == storedCount else { return "\(storedCount) elements exceed its \(byteCount) bytes" }
        switch flags {
        case .leaf: return leafProblem(mayHoldBuckets: true)
        case .branch: return branchProblem()
        default: return "flags \(flags.rawValue) are not those of a branch or leaf"
        }
    }

    private func leafProblem(mayHoldBuckets: Bool) -> String? {
        let dataStart = Self.headerByteCount + count * Self.elementByteCount
        for index in 0..<count {
            let element = Self.headerByteCount + index * Self.elementByteCount
            let flags = number32(at: element)
            // The sum of four 32-bit numbers cannot overflow 64 bits.
            let keyStart = element + Int(number32(at: element + 4))
            let keyEnd = keyStart + Int(number32(at: element + 8))
            let valueEnd = keyEnd + Int(number32(at: element + 12))
            guard flags <= Self.bucketFlag else { return "element \(index) has flags \(flags)" }
            guard keyStart >= dataStart, valueEnd <= byteCount else { return "element \(index) exceeds the page" }
            guard keyEnd > keyStart else { return "element \(index) has no key" }
            if index > 0, unsafe compareBytes(leafKey(index - 1), leafKey(index)) >= 0 {
                return "keys \(index - 1) and \(index) are out of order"
            }
            if flags == Self.bucketFlag {
                guard mayHoldBuckets else { return "element \(index) is a bucket within an inline bucket" }
                if let problem = unsafe bucketProblem(value(index)) { return "bucket \(index): \(problem)" }
            }
        }
        return nil
    }

    private func bucketProblem(_ value: UnsafeRawBufferPointer) -> String? {
        guard value.count >= Self.bucketHeaderByteCount, let start = value.baseAddress else { return "has no header" }
        guard let leaf = unsafe BucketHeader(start, byteCount: value.count).inlineLeaf else { return nil }
        guard leaf.byteCount >= Self.headerByteCount, leaf.isLeaf, leaf.count == leaf.storedCount else {
            return "its inline page is not a leaf"
        }
        return leaf.leafProblem(mayHoldBuckets: false)
    }

    private func branchProblem() -> String? {
        guard count > 0 else { return "the branch has no children" }
        let dataStart = Self.headerByteCount + count * Self.elementByteCount
        for index in 0..<count {
            let element = Self.headerByteCount + index * Self.elementByteCount
            let keyStart = element + Int(number32(at: element))
            let keyEnd = keyStart + Int(number32(at: element + 4))
            guard keyStart >= dataStart, keyEnd <= byteCount else { return "element \(index) exceeds the page" }
            if index > 0, unsafe compareBytes(branchKey(index - 1), branchKey(index)) >= 0 {
                return "keys \(index - 1) and \(index) are out of order"
            }
        }
        return nil
    }
}

/// The value of a bucket in its parent leaf.
///
/// ```
/// 0  root page u64, 0 if the bucket is inline     8  sequence u64     16  if the bucket is inline: its only leaf
/// ```
@safe
struct BucketHeader {
    let rootPage: UInt64
    let sequence: UInt64
    /// The leaf of an inline bucket; nil for other buckets.
    let inlineLeaf: Page?

    /// - Parameter byteCount: at least `Page.bucketHeaderByteCount`.
    @inline(__always)
    init(_ start: UnsafeRawPointer, byteCount: Int) {
        let value = unsafe Page(base: start, byteCount: byteCount)
        rootPage = value.number64(at: 0)
        sequence = value.number64(at: 8)
        inlineLeaf =
            rootPage == 0
            ? unsafe Page(
                base: start + Page.bucketHeaderByteCount, byteCount: byteCount - Page.bucketHeaderByteCount) : nil
    }
}
