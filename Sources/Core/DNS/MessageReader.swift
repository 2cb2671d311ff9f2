internal import Primitives

/// Reads a DNS message. Reads never leave the bounds of the message and always terminate, even if it is invalid.
struct MessageReader {
    /// A record whose data is not decoded yet.
    struct RawRecord {
        let type: UInt16
        /// The first byte of the time to live, in which the record of EDNS(0) continues the response's code.
        let extendedCode: UInt16
        let data: Range<Int>
    }

    /// Maximum number of pointers in a name: one for each label of the longest name.
    private static let maxPointerCount = DomainName.maxByteCount / 2

    private let message: Bytes
    private var position = 0

    init(_ message: Bytes) {
        self.message = message
    }

    mutating func bytes(_ count: Int) -> ArraySlice<UInt8>? {
        guard count <= message.count - position else { return nil }
        position += count
        return message[position - count..<position]
    }

    mutating func number() -> UInt16? { bytes(2)?.reduce(0) { $0 << 8 | UInt16($1) } }

    /// Reads the records of a section, up to the first invalid one.
    mutating func records(_ count: UInt16) -> [RawRecord] {
        var records: [RawRecord] = []
        while records.count < count, labels() != nil, let type = number(), number() != nil,
            let lifetime = bytes(4)?.first, let length = number(), let data = bytes(Int(length))
        {
            records.append(RawRecord(type: type, extendedCode: UInt16(lifetime), data: data.indices))
        }
        return records
    }

    /// Decodes the data of a record; nil if it is invalid.
    func data(of record: RawRecord, as type: RecordType) -> Record? {
        var reader = self
        reader.position = record.data.lowerBound
        let data: Record? =
            switch type {
            case .ipv4Address: reader.bytes(4).map { .address(Bytes($0)) }
            case .ipv6Address: reader.bytes(16).map { .address(Bytes($0)) }
            case .pointer: reader.name().map { .pointer($0) }
            case .service: reader.service().map { .service($0) }
            }
        return reader.position == record.data.upperBound ? data : nil
    }

    private mutating func service() -> ServiceRecord? {
        guard let priority = number(), let weight = number(), let port = number(), let target = name() else {
            return nil
        }
        return ServiceRecord(priority: priority, weight: weight, port: port, target: target)
    }

    /// Reads a name. A dot within a label is escaped, because the name could otherwise appear to be in another domain.
    private mutating func name() -> String? {
        let dot = UInt8(ascii: ".")
        let escaped = labels()?.map { $0.split(separator: dot, omittingEmptySubsequences: false) }
            .map { Bytes($0.joined(separator: [UInt8(ascii: "\\"), dot])) }
        return escaped.map { Bytes($0.joined(separator: [dot])).text }
    }

    /// Reads labels with length prefixes, up to a zero. A pointer continues them at another position.
    private mutating func labels() -> [ArraySlice<UInt8>]? {
        var labels: [ArraySlice<UInt8>] = []
        var (reader, byteCount, pointerCount) = (self, 1, 0)
        while byteCount <= DomainName.maxByteCount, pointerCount <= Self.maxPointerCount,
            let length = reader.bytes(1)?.first.map(Int.init)
        {
            switch length {
            case 0:
                if pointerCount == 0 { position = reader.position }
                return labels
            case 1..<64:
                guard let label = reader.bytes(length) else { return nil }
                labels.append(label)
                byteCount += 1 + length
            case 0xC0...:
                guard let low = reader.bytes(1)?.first else { return nil }
                if pointerCount == 0 { position = reader.position }
                reader.position = (length & 0x3F) << 8 | Int(low)
                pointerCount += 1
            default: return nil
            }
        }
        return nil
    }
}
