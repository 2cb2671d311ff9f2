internal import Primitives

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
