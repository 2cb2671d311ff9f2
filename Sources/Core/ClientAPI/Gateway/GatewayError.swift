internal import HTTPMessages
internal import Primitives

/// The gateway's error responses (grpc-gateway v2 `runtime/errors.go`).
enum GatewayError {
    /// Returns the response to a unary call, or to a request that is not a call.
    static func response(_ error: EtcdError) -> HTTPResponse {
        var fields = [HTTPField.json]
        if error.code == .unauthenticated { fields.append(HTTPField("WWW-Authenticate", error.message)) }
        return HTTPResponse(status(of: error.code), fields: fields, body: json(error).encoded())
    }

    /// Returns the response to a stream that ends before its first message.
    static func streamResponse(_ error: EtcdError) -> HTTPResponse {
        HTTPResponse(status(of: error.code), fields: [.json], body: chunk(error))
    }

    /// Returns the last line of a stream that ends with an error.
    static func chunk(_ error: EtcdError) -> Bytes {
        JSONValue.object([JSONMember("error", json(error))]).encoded() + [UInt8(ascii: "\n")]
    }

    private static func json(_ error: EtcdError) -> JSONValue {
        .object([
            JSONMember("code", .number(error.code.rawValue)), JSONMember("message", .string(text: error.message)),
        ])
    }

    /// Returns the HTTP status for a gRPC status code (grpc-gateway v2 `runtime.HTTPStatusFromCode`).
    private static func status(of code: StatusCode) -> Int {
        switch code {
        case .ok: 200
        case .canceled: 499
        case .invalidArgument, .failedPrecondition, .outOfRange: 400
        case .deadlineExceeded: 504
        case .notFound: 404
        case .alreadyExists, .aborted: 409
        case .permissionDenied: 403
        case .unauthenticated: 401
        case .resourceExhausted: 429
        case .unimplemented: 501
        case .unavailable: 503
        case .unknown, .internal, .dataLoss: 500
        }
    }
}
