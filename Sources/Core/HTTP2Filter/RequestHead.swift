internal import Primitives

/// The decoded header fields of a request. One object is reused for all requests.
///
/// It stores the first field of each name that matters for a gRPC call. It stores all other fields only while they can
/// belong to a plain HTTP request, so that its size does not depend on the client.
final class RequestHead {
    /// A name that matters for a gRPC call, as an index into `names`.
    struct Name: Equatable {
        let index: Int

        static var method: Name { Name(index: 0) }
        static var path: Name { Name(index: 1) }
        static var authority: Name { Name(index: 2) }
        static var host: Name { Name(index: 3) }
        static var contentType: Name { Name(index: 4) }
        static var connection: Name { Name(index: 5) }
        static var timeout: Name { Name(index: 6) }
        static var encoding: Name { Name(index: 7) }
    }

    private struct Occurrences {
        var count = 0
        /// Position of the first value in `values`.
        var first = 0..<0
    }

    private static let protocolNames: [StaticString] = [
        ":method", ":path", ":authority", "host", "content-type", "connection", "grpc-timeout", "grpc-encoding",
    ]

    private static var callType: StaticString { "application/grpc" }
    private static var checkedNameByteCount: Int { 32 }

    let names = protocolNames + CallMetadata.keys
    /// The names of the metadata that the services read.
    let metadataNames = CallMetadata.keys.indices.map { Name(index: protocolNames.count + $0) }
    private var occurrences = [Occurrences](
        repeating: Occurrences(), count: protocolNames.count + CallMetadata.keys.count)
    private var values: Bytes = []
    /// All fields as a header block, unless the request is a gRPC call or exceeds `maxPlainByteCount`.
    private(set) var plainBlock: Bytes = []
    private var maxPlainByteCount = 0
    /// Size of all fields in bytes (RFC 9113, section 6.5.2).
    private(set) var byteCount = 0
    /// Whether the content type begins like that of gRPC.
    private(set) var isCall = false

    private var hasUppercaseName = false

    /// Whether the fields violate the rules of HTTP/2 (RFC 9113, sections 8.2 and 8.3).
    var isMalformed: Bool {
        hasUppercaseName || count(of: .connection) > 0
            || max(count(of: .method), count(of: .path), count(of: .authority)) > 1
    }

    /// Size in bytes of the stored fields.
    var storedByteCount: Int { values.count + plainBlock.count }

    /// Removes all fields.
    ///
    /// - Parameter maxPlainByteCount: Maximum size of the fields of a plain HTTP request; 0 if there are no such
    ///   requests.
    func reset(maxPlainByteCount: Int) {
        self.maxPlainByteCount = maxPlainByteCount
        for index in occurrences.indices { occurrences[index] = Occurrences() }
        values.removeAll(keepingCapacity: true)
        plainBlock.removeAll(keepingCapacity: true)
        byteCount = 0
        isCall = false
        hasUppercaseName = false
    }

    func append(name: Span<UInt8>, value: Span<UInt8>) {
        byteCount += name.count + value.count + HeaderDecoder.fieldOverheadByteCount
        if !isCall, byteCount <= maxPlainByteCount { plainBlock.appendField(name, value) }
        for index in names.indices where name.count == names[index].utf8CodeUnitCount && name.equals(names[index]) {
            occurrences[index].count += 1
            guard occurrences[index].count == 1 else { return }
            occurrences[index].first = values.count..<values.count + value.count
            values.append(value)
            if index == Name.contentType.index {
                isCall = value.extracting(first: Self.callType.utf8CodeUnitCount).equals(Self.callType)
            }
            return
        }
        // A short block can repeat a long name many times, so only the start of a name is checked.
        for index in 0..<min(name.count, Self.checkedNameByteCount)
        where (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(name[index]) { hasUppercaseName = true }
    }

    /// Returns how many fields have a name.
    func count(of name: Name) -> Int { occurrences[name.index].count }

    /// Calls `body` with the first value of a name, which is empty if there is no such field.
    func withValue<Result>(_ name: Name, _ body: (Span<UInt8>) -> Result) -> Result {
        let (values, range) = (values, occurrences[name.index].first)
        return body(values.span.extracting(range))
    }

    func value(_ name: Name) -> Bytes { Bytes(values[occurrences[name.index].first]) }

    func has(_ name: Name, _ text: StaticString) -> Bool { withValue(name) { $0.equals(text) } }

    /// Whether the content type is that of gRPC, optionally followed by a subtype or by parameters.
    var hasValidCallType: Bool {
        let count = Self.callType.utf8CodeUnitCount
        return isCall && withValue(.contentType) { $0.count == count || "+;".utf8.contains($0[count]) }
    }
}

/// The response to an invalid gRPC call. The texts and their order are those of grpc-go 1.82
/// (`internal/transport/http2_server.go`, `server.go`).
struct CallRejection {
    let httpStatus: Int
    let error: EtcdError

    /// The rejection of a request that ends within its message.
    static let truncated = CallRejection(200, .unknown, "unexpected EOF")

    /// Returns the rejection of a request; nil if the request is a valid call.
    init?(_ head: RequestHead) {
        let (authorityCount, hostCount) = (head.count(of: .authority), head.count(of: .host))
        let timeout = head.count(of: .timeout) == 0 ? Timeout.valid : head.withValue(.timeout, Timeout.init)
        if hostCount > 1 {
            let counts = "num values of :authority: \(authorityCount), num values of host: \(hostCount)"
            self.init(400, .internal, counts + ", both must only have 1 value as per HTTP/2 spec")
        } else if !head.hasValidCallType {
            self.init(415, .invalidArgument, "invalid gRPC request content-type \(Self.quoted(head, .contentType))")
        } else if case .malformed(let describe) = timeout {
            self.init(400, .internal, "malformed grpc-timeout: " + describe(head.value(.timeout)))
        } else if !head.has(.method, "POST") {
            let method = Self.quoted(head, .method)
            self.init(405, .internal, "Received a HEADERS frame with :method \(method) which should be POST")
        } else if case .expired = timeout {
            self.init(200, .deadlineExceeded, "context deadline exceeded")
        } else if !head.permitsCompression, !head.has(.encoding, ""), !head.has(.encoding, "identity") {
            let encoding = Self.quoted(head, .encoding)
            self.init(200, .unimplemented, "grpc: Decompressor is not installed for grpc-encoding \(encoding)")
        } else {
            return nil
        }
    }

    private init(_ httpStatus: Int, _ code: StatusCode, _ text: String) {
        self.httpStatus = httpStatus
        error = EtcdError(code, text)
    }

    /// The header block of the response.
    var block: Bytes {
        var block: Bytes = []
        block.appendField(":status", String(httpStatus))
        block.appendField("content-type", "application/grpc")
        block.appendField("grpc-status", String(error.code.rawValue))
        block.appendField("grpc-message", PercentEncoding.printable(Bytes(text: error.message)))
        return block
    }

    private static func quoted(_ head: RequestHead, _ name: RequestHead.Name) -> String {
        head.value(name).quotedPrefix
    }

    /// The result of checking the value of `grpc-timeout`: up to eight digits and a unit.
    private enum Timeout {
        case valid
        case expired
        /// The function returns the reason for the value.
        case malformed((Bytes) -> String)

        init(_ text: Span<UInt8>) {
            func malformed(_ reason: String) -> Timeout {
                .malformed { "transport: timeout \(reason): \($0.quotedPrefix)" }
            }
            guard (2...9).contains(text.count) else {
                self = malformed("string is too \(text.count < 2 ? "short" : "long")")
                return
            }
            guard "HMSmun".utf8.contains(text[text.count - 1]) else {
                self = malformed("unit is not recognized")
                return
            }
            self = .expired
            for index in 0..<text.count - 1 where text[index] != UInt8(ascii: "0") {
                guard (UInt8(ascii: "1")...UInt8(ascii: "9")).contains(text[index]) else {
                    self = .malformed {
                        "strconv.ParseUint: parsing \(Bytes($0.dropLast()).quotedPrefix): invalid syntax"
                    }
                    return
                }
                self = .valid
            }
        }
    }
}

extension RequestHead {
    /// Whether the call names a supported compression.
    var permitsCompression: Bool { has(.encoding, "gzip") || has(.encoding, "deflate") }
}
