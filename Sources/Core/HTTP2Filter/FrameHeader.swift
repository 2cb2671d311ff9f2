package import Primitives

/// The first nine bytes of an HTTP/2 frame (RFC 9113, section 4.1).
package struct FrameHeader: Equatable, Sendable {
    /// The type of a frame (RFC 9113, section 6).
    package enum Kind: UInt8, Sendable {
        case data, headers, priority, resetStream, settings, pushPromise, ping, goAway, windowUpdate, continuation
        /// Any extension. Receivers ignore its frames.
        case unknown
    }

    /// The flags of a frame. Their meaning depends on its type.
    package struct Flags: OptionSet, Sendable {
        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }

        package static var endStream: Flags { Flags(rawValue: 0x1) }
        package static var acknowledgement: Flags { Flags(rawValue: 0x1) }
        package static var endHeaders: Flags { Flags(rawValue: 0x4) }
        package static var padded: Flags { Flags(rawValue: 0x8) }
        package static var priority: Flags { Flags(rawValue: 0x20) }
    }

    package static var byteCount: Int { 9 }

    package var kind: Kind
    package var flags: Flags
    /// Stream identifier; 0 for the connection.
    package var stream: UInt32
    /// Length of the payload in bytes.
    package var length: Int

    package init(_ kind: Kind, _ flags: Flags = [], stream: UInt32 = 0, length: Int = 0) {
        self.kind = kind
        self.flags = flags
        self.stream = stream
        self.length = length
    }

    /// Reads a header, for which `bytes` must have nine bytes at `offset`.
    package init(_ bytes: Span<UInt8>, at offset: Int) {
        let first = bytes.uint32(at: offset)
        length = Int(first >> 8)
        kind = Kind(rawValue: UInt8(truncatingIfNeeded: first)) ?? .unknown
        flags = Flags(rawValue: bytes[offset + 4])
        stream = bytes.uint32(at: offset + 5) & HTTP2.maxNumber
    }

    /// Returns the length in bytes of the complete frames at the start of `bytes`.
    package static func completeByteCount(of bytes: Span<UInt8>) -> Int {
        var end = 0
        while bytes.count - end >= byteCount,
            case let next = end + byteCount + FrameHeader(bytes, at: end).length, next <= bytes.count
        {
            end = next
        }
        return end
    }
}

/// Constants of HTTP/2 (RFC 9113).
package enum HTTP2 {
    /// The first bytes from a client (section 3.4).
    package static let preface = Bytes(text: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
    /// Initial flow-control window of connections and streams, in bytes (section 6.9.2).
    package static var defaultWindowByteCount: Int { 65_535 }
    /// Maximum length of a frame's payload in bytes, unless the receiver permits more (section 4.2).
    package static var defaultFrameByteCount: Int { 16_384 }
    /// Largest stream identifier and flow-control window.
    package static var maxNumber: UInt32 { 0x7fff_ffff }

    /// The reason in RST_STREAM and GOAWAY frames (section 7).
    package enum ErrorCode: UInt32, Error, Sendable {
        case noError, protocolError, internalError, flowControlError, settingsTimeout, streamClosed, frameSizeError
        case refusedStream, cancel, compressionError, connectError, enhanceYourCalm
    }

    /// The identifiers in SETTINGS frames (section 6.5.2).
    package enum Setting: UInt16, Sendable {
        case headerTableSize = 1
        case enablePush, maxConcurrentStreams, initialWindowSize, maxFrameSize, maxHeaderListSize

        /// Length of an identifier and its value in bytes.
        static var byteCount: Int { 6 }
    }
}

extension Span<UInt8> {
    /// Returns the big-endian number at an offset.
    package func uint32(at offset: Int) -> UInt32 {
        UInt32(bigEndian: unsafe bytes.unsafeLoadUnaligned(fromByteOffset: offset, as: UInt32.self))
    }

    func equals(_ other: Span<UInt8>) -> Bool {
        guard count == other.count else { return false }
        return unsafe withUnsafeBytes { left in
            unsafe other.withUnsafeBytes { right in unsafe compareBytes(left, right) == 0 }
        }
    }

    func equals(_ text: StaticString) -> Bool {
        count == text.utf8CodeUnitCount && text.withUTF8Buffer { equals(unsafe $0.span) }
    }
}
