internal import Primitives

/// The standard service `grpc.health.v1.Health`, which load balancers and Kubernetes' gRPC probes use.
///
/// etcd registers only the empty service name, which means the whole server (etcd v3.6
/// `server/etcdserver/api/v3rpc/health.go`). The messages have one field each, so they are encoded and decoded here:
///
/// ```
/// HealthCheckRequest   { string service = 1; }
/// HealthCheckResponse  { ServingStatus status = 1; }
/// ```
struct HealthService {
    enum Status: UInt8 {
        case serving = 1
        case notServing = 2
        /// Only in responses to `Watch`; `Check` fails with `NotFound` instead.
        case serviceUnknown = 3
    }

    /// A stream of the statuses of one service.
    private struct Watch {
        let isKnown: Bool
        var lastSent: Status?
    }

    static let checkPath = "/grpc.health.v1.Health/Check"
    static let watchPath = "/grpc.health.v1.Health/Watch"
    static let paths = [checkPath, watchPath]

    /// grpc-go's response to a `Check` of any other service (`health/server.go`).
    static let unknownService = EtcdError(.notFound, "unknown service")

    private var watches: [CallID: Watch] = [:]
    var isServing = true

    /// The status of the server as a whole.
    var status: Status { isServing ? .serving : .notServing }

    /// The calls of `Watch` in progress.
    var watchingCalls: [CallID] { watches.keys.sorted { $0.index < $1.index } }

    mutating func watch(_ call: CallID, isKnown: Bool) {
        watches[call] = Watch(isKnown: isKnown, lastSent: nil)
    }

    mutating func forget(_ call: CallID) {
        if watches.isEmpty { return }
        watches[call] = nil
    }

    /// Returns the status to send to a watching call; nil if it has already received the current one.
    mutating func nextStatus(for call: CallID) -> Status? {
        guard let watch = watches[call] else { return nil }
        let next = watch.isKnown ? status : .serviceUnknown
        if watch.lastSent == next { return nil }
        watches[call]?.lastSent = next
        return next
    }

    /// Returns an encoded `HealthCheckResponse`.
    static func response(_ status: Status) -> Bytes {
        [0x08, status.rawValue]
    }

    /// Returns true if an encoded `HealthCheckRequest` concerns the whole server, false for another service, and nil if
    /// the request is malformed. A large request is not read, because the service requires no user.
    static func concernsServer(_ message: RawSpan) -> Bool? {
        guard message.byteCount <= CallLimits.maxUncheckedByteCount else { return false }
        var reader = FieldReader(Bytes(copying: message))
        var isServer = true
        while !reader.isAtEnd {
            guard let key = reader.varint() else { return nil }
            if key == 0x0a {
                guard let byteCount = reader.varint(), reader.skip(byteCount) else { return nil }
                isServer = byteCount == 0
            } else {
                guard key >> 3 != 0, reader.skipValue(wireType: key & 7) else { return nil }
            }
        }
        return isServer
    }
}

/// Skips the fields of an encoded protobuf message.
private struct FieldReader {
    private let message: Bytes
    private var offset = 0

    init(_ message: Bytes) { self.message = message }

    var isAtEnd: Bool { offset == message.count }

    /// Reads a variable-length integer. Returns nil if it is truncated or longer than ten bytes.
    mutating func varint() -> UInt64? { message.varint(at: &offset) }

    /// Skips a number of bytes. Returns false if fewer remain.
    mutating func skip(_ byteCount: UInt64) -> Bool {
        guard byteCount <= UInt64(message.count - offset) else { return false }
        offset += Int(byteCount)
        return true
    }

    /// Skips the value of a field. Returns false if it is malformed.
    mutating func skipValue(wireType: UInt64) -> Bool {
        switch wireType {
        case 0: return varint() != nil
        case 1: return skip(8)
        case 2:
            guard let byteCount = varint() else { return false }
            return skip(byteCount)
        case 5: return skip(4)
        default: return false
        }
    }
}

extension GRPCServer {
    /// Sets the health status of the whole server, which is initially serving.
    package func setServing(_ isServing: Bool) {
        health.isServing = isServing
        for call in health.watchingCalls where canSend(call) { sendHealth(call) }
    }

    /// Responds to `grpc.health.v1.Health/Check`.
    func checkHealth(_ call: CallID, _ message: RawSpan) {
        switch HealthService.concernsServer(message) {
        case nil: fail(call, Self.malformedMessage)
        case false?: fail(call, HealthService.unknownService)
        case true?: respond(to: call, message: HealthService.response(health.status))
        }
    }

    /// Starts a `grpc.health.v1.Health/Watch`, which sends the current status and each change.
    func watchHealth(_ call: CallID, _ message: RawSpan) {
        guard let isKnown = HealthService.concernsServer(message) else {
            fail(call, Self.malformedMessage)
            return
        }
        health.watch(call, isKnown: isKnown)
        sendHealth(call)
    }

    /// Sends the next status if it has changed since the last message.
    func healthSendCompleted(_ call: CallID) {
        sendHealth(call)
    }

    private func sendHealth(_ call: CallID) {
        guard let status = health.nextStatus(for: call) else { return }
        send(call, message: HealthService.response(status))
    }

    private static let malformedMessage = EtcdError(
        .internal, "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data")
}
