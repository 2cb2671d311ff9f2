package import Primitives

/// Checks the prefixes of the gRPC messages on one stream: a byte for the format and four bytes for the length.
///
/// The core would buffer a message of any length. It receives a short substitute instead of an invalid message, and no
/// further input. The server then ends the call in order, after the earlier messages and responses.
package struct MessageFraming {
    /// The part of a DATA frame that concerns the filter.
    struct Findings {
        var endsCompressedMessage = false
        var hasRejectedMessage = false
        /// Whether a message or a substitute ends in the frame.
        var endsMessage = false
        /// Length in bytes of a message that began in an earlier frame and ends in this one; 0 if there is none.
        var completedByteCount = 0
    }

    private static var prefixByteCount: Int { 5 }
    /// Maximum number of bytes by which the output of `forward` is longer than its input.
    static var maxGrowthByteCount: Int { 2 * prefixByteCount }

    private let permitsCompression: Bool
    /// The received bytes of an incomplete prefix, which the core has not received, and their number.
    private var prefix: UInt64 = 0
    private var prefixCount: UInt8 = 0
    /// Number of bytes up to the next prefix.
    private var remainingByteCount: UInt32 = 0
    /// The length in bytes and the format of the current message.
    private var messageByteCount: UInt32 = 0
    private var isCompressed = false

    /// Number of complete prefixes, up to 2.
    private var messageCount: UInt8 = 0

    /// Whether a part of the first message has arrived, but not all of it.
    var isInFirstMessage: Bool { messageCount == 0 ? prefixCount > 0 : messageCount == 1 && remainingByteCount > 0 }

    init(permitsCompression: Bool) {
        self.permitsCompression = permitsCompression
    }

    /// Appends the next bytes of the stream to the core's input.
    mutating func forward(_ bytes: Span<UInt8>, limit: Int, to output: inout Bytes) -> Findings {
        var findings = Findings()
        var position = 0
        // The bytes from here to `position` are valid, and not copied yet.
        var start = 0
        while position < bytes.count {
            if remainingByteCount > 0 {
                let count = min(Int(remainingByteCount), bytes.count - position)
                remainingByteCount -= UInt32(count)
                if remainingByteCount == 0 {
                    findings.endsMessage = true
                    if isCompressed { findings.endsCompressedMessage = true }
                    if position == 0 { findings.completedByteCount = Int(messageByteCount) }
                }
                position += count
                continue
            }
            let (prefixStart, earlierCount) = (position, prefixCount)
            while position < bytes.count, prefixCount < Self.prefixByteCount {
                prefix = prefix << 8 | UInt64(bytes[position])
                prefixCount += 1
                position += 1
            }
            guard prefixCount == Self.prefixByteCount else {
                output.append(bytes.extracting(start..<prefixStart))
                return findings
            }
            let (format, length) = (UInt8(truncatingIfNeeded: prefix >> 32), UInt32(truncatingIfNeeded: prefix))
            if length > limit || format > (permitsCompression ? 1 : 0) {
                output.append(bytes.extracting(start..<prefixStart))
                output += [0, 0, 0, 0, UInt8(1 + Self.prefixByteCount), 0] + prefixBytes
                (prefix, prefixCount, findings.hasRejectedMessage, findings.endsMessage) = (0, 0, true, true)
                return findings
            }
            // Only the first prefix can have begun in an earlier frame.
            if earlierCount > 0 {
                output += prefixBytes
                start = position
            }
            (prefix, prefixCount, remainingByteCount) = (0, 0, length)
            messageCount = min(2, messageCount + 1)
            if length == 0 { findings.endsMessage = true }
            (messageByteCount, isCompressed) = (length, format != 0)
        }
        output.append(bytes.extracting(start..<position))
        return findings
    }

    private var prefixBytes: Bytes { Bytes(Bytes(bigEndian: prefix).suffix(Self.prefixByteCount)) }

    /// Returns the error of the message that a substitute stands for; nil if `message` is no substitute. The texts are
    /// those of grpc-go 1.82 (`rpc_util.go`).
    ///
    /// A substitute is a zero byte, with which no protobuf message begins, followed by the rejected prefix.
    package static func rejection(of message: RawSpan, limit: Int) -> EtcdError? {
        guard message.byteCount == 1 + prefixByteCount, case let bytes = Bytes(copying: message), bytes[0] == 0 else {
            return nil
        }
        let (format, length) = (bytes[1], bytes.span.uint32(at: 2))
        if length > limit {
            return EtcdError(.resourceExhausted, "grpc: received message larger than max (\(length) vs. \(limit))")
        }
        return switch format {
        case 0: nil
        case 1: EtcdError(.internal, "grpc: compressed flag set with identity or empty encoding")
        default: EtcdError(.internal, "grpc: received unexpected payload format \(format)")
        }
    }
}
