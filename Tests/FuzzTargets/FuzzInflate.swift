import CGRPCShim
import HTTP
import Primitives

/// Decompresses gzip data of several members, or zlib data, into a buffer that is about as long as its content.
func fuzzInflate(_ choices: Choices, _ traffic: Traffic) {
    let isGzip = !choices.oneIn(4)
    let parts = (0...(isGzip ? choices.below(4) : 0)).map { _ in
        choices.oneIn(8) ? [] : choices.repeated(choices.bytes(maxCount: 32))
    }
    let content = Bytes(parts.joined())
    let intact = parts.flatMap { isGzip ? gzipMember($0, choices) : zlibStream($0, choices) }
    let packed = choices.damaged(intact)
    let capacity = max(1, content.count + choices.pick([0, 1, -1, 1000, -1000]))
    traffic.byteCount += intact.count

    var length = 0
    let unpacked = Bytes(unsafeUninitializedCapacity: capacity) { output, count in
        length = martlet_inflate(packed, packed.count, isGzip ? 1 : 0, output.baseAddress, capacity)
        count = max(0, length)
    }
    precondition((tooLong...capacity).contains(length), "the result is a length or an error")
    if packed == intact {
        precondition(content.count > capacity ? length == tooLong : length >= 0 && unpacked == content, "valid data")
    } else if parts.count == 1, intact.starts(with: packed) {
        precondition(length < 0, "truncated data is rejected")
    }
}

/// Result of `martlet_inflate` if the output exceeds the capacity.
private let tooLong = -2

/// Returns the output of zlib's encoder, or its header and trailer around other blocks (RFC 1952, 2.3).
private func gzipMember(_ content: Bytes, _ choices: Choices) -> Bytes {
    guard let member = Gzip.compress(content) else { unreachable("zlib has memory") }
    return choices.oneIn(2) ? member : member.prefix(10) + storedBlocks(content, choices) + member.suffix(8)
}

/// RFC 1950, 2.2.
private func zlibStream(_ content: Bytes, _ choices: Choices) -> Bytes {
    let (low, high) = content.reduce((1, 0)) { sums, byte in
        let low = (sums.0 + Int(byte)) % 65_521
        return (low, (sums.1 + low) % 65_521)
    }
    return [0x78, 0x01] + storedBlocks(content, choices) + Bytes(bigEndian: UInt64(high << 16 | low)).suffix(4)
}

/// Returns blocks without compression (RFC 1951, 3.2.4). Only a few are short, so that they stay within the limit.
private func storedBlocks(_ content: Bytes, _ choices: Choices) -> Bytes {
    var (rest, blocks) = (content[...], Bytes())
    func append(byteCount: Int, isLast: Bool = false) {
        let data = rest.prefix(byteCount)
        let length = [UInt8(data.count & 0xFF), UInt8(data.count >> 8)]
        blocks += [isLast ? 1 : 0] + length + length.map { ~$0 }
        blocks += data
        rest = rest.dropFirst(data.count)
    }
    for _ in 0..<choices.below(100) { append(byteCount: choices.below(4)) }
    let byteCount = choices.pick([65_535, 100, 4096])
    while rest.count > byteCount { append(byteCount: byteCount) }
    if choices.oneIn(2) { append(byteCount: byteCount) }
    append(byteCount: byteCount, isLast: true)
    return blocks
}
