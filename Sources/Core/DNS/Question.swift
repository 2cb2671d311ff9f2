internal import Primitives

/// Encodes a request and decodes its responses (RFC 1035, section 4.1).
///
/// ```
///  0    2       4           6         8             10           12
///  | id | flags | questions | answers | authorities | additional | question | records ...
///
///  question: name | type 2 | class 2
///  record:   name | type 2 | class 2 | time to live 4 | length 2 | data
/// ```
struct Question: Sendable {
    /// The meaning of a response (Go 1.26 `net/dnsclient_unix.go`, `tryOneName`).
    enum Response: Equatable {
        /// At least one record of the requested type.
        case records([Record])
        /// The name does not exist, or has no such record.
        case missing
        /// The response does not fit into a datagram.
        case truncated
        /// The server does not understand the request, possibly because of EDNS(0) (RFC 6891, section 7).
        case unsupported
        /// Another server may know the name.
        case failed(LookupError.Reason)
    }

    private enum Flag {
        static let response: UInt16 = 0x8000
        static let authoritative: UInt16 = 0x0400
        static let truncated: UInt16 = 0x0200
        static let recursionDesired: UInt16 = 0x0100
        static let recursionAvailable: UInt16 = 0x0080
        static let code: UInt16 = 0x000F
    }

    private enum Code: UInt16 {
        case success = 0
        case formatError = 1
        case nameError = 3
        case notImplemented = 4
        case badVersion = 16
    }

    private static let internetClass: UInt16 = 1
    /// The type of the additional record of EDNS(0).
    private static let optionType: UInt16 = 41
    /// Maximum length in bytes of a response over UDP with EDNS(0), as in Go. Such a datagram needs no fragments.
    private static let maxDatagramByteCount: UInt16 = 1232

    let id: UInt16
    let name: DomainName
    let type: RecordType

    func request(usesEDNS: Bool) -> Bytes {
        func encoded(_ numbers: UInt16...) -> Bytes { numbers.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xFF)] } }
        let header = encoded(id, Flag.recursionDesired, 1, 0, 0, usesEDNS ? 1 : 0)
        let option = usesEDNS ? [0] + encoded(Self.optionType, Self.maxDatagramByteCount, 0, 0, 0) : []
        return header + name.bytes + encoded(type.rawValue, Self.internetClass) + option
    }

    /// Decodes a message. Returns nil if it is no response to this question.
    func response(in message: Bytes, isDatagram: Bool) -> Response? {
        var reader = MessageReader(message)
        guard reader.number() == id, let flags = reader.number(), flags & Flag.response != 0,
            let questionCount = reader.number(), let answerCount = reader.number(),
            let authorityCount = reader.number(), let additionalCount = reader.number()
        else { return nil }
        // Some servers omit a question that they do not understand.
        if questionCount == 0, Code(rawValue: flags & Flag.code) == .formatError { return .unsupported }
        guard questionCount == 1, reader.bytes(name.bytes.count).map(name.matches) == true,
            reader.number() == type.rawValue, reader.number() == Self.internetClass
        else { return nil }
        if isDatagram, flags & Flag.truncated != 0 { return .truncated }

        let (answers, authorities) = (reader.records(answerCount), reader.records(authorityCount))
        let isIntact = answers.count == answerCount && authorities.count == authorityCount
        let option = isIntact ? reader.records(additionalCount).first { $0.type == Self.optionType } : nil
        switch Code(rawValue: (option?.extendedCode ?? 0) << 4 | flags & Flag.code) {
        case .success: break
        case .nameError: return .missing
        case .formatError, .notImplemented, .badVersion: return .unsupported
        case nil: return .failed(.serverFailure)
        }
        if answerCount == 0, additionalCount == 0, flags & (Flag.authoritative | Flag.recursionAvailable) == 0 {
            return .failed(.lameReferral)
        }
        let wanted = answers.filter { $0.type == type.rawValue }
        let records = wanted.compactMap { reader.data(of: $0, as: type) }
        // Any address of a host is useful, whereas a part of the services would form another cluster.
        let isUsable = !records.isEmpty && (type == .ipv4Address || type == .ipv6Address)
        guard isUsable || answers.count == answerCount && records.count == wanted.count else {
            return .failed(.malformedResponse)
        }
        return records.isEmpty ? .missing : .records(records)
    }
}
