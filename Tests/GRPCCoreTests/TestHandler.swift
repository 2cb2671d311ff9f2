import GRPCCore
import Glibc
import Primitives
import Synchronization

/// Methods for tests.
enum TestMethod: Int, CaseIterable {
    /// Responds immediately with the request.
    case echo
    /// Responds with the request after a call of `TestServer.release`.
    case hold
    /// Fails with the code in the first byte and the message in the other bytes.
    case fail
    /// Sends messages of 64 KiB. The request is their number in decimal digits.
    case count
    /// Returns each message until the client half-closes the stream. The stream then stays open until the test ends it.
    case stream
    /// Responds with the value of the metadata key in the request.
    case metadata
    /// Responds with zeros. The request is their number in decimal digits.
    case zeros
    /// Pauses reading when the stream opens, and never responds.
    case pause

    var path: String { "/test.Test/\(self)" }

    var kind: GRPCMethod.Kind {
        switch self {
        case .echo, .hold, .fail, .metadata, .zeros: .unary
        case .count: .serverStream
        case .stream, .pause: .bidirectional
        }
    }

    static var methods: [GRPCMethod] {
        allCases.map { GRPCMethod(path: $0.path, kind: $0.kind) }
    }
}

/// The events that the handler received, for the test's thread.
struct Seen: Sendable {
    var held: [CallID] = []
    var ended: [CallID] = []
    var opened: [CallID] = []
    var halfClosed: [CallID] = []
    var sendsCompleted = 0
    var messages = 0
    var lastMethod: TestMethod?
    var lastPeer: String?
    var lastHasDeadline = false
}

/// Implements the test methods.
final class TestHandler: CallHandler {
    unowned let server: GRPCServer
    let seen: Mutexed<Seen>
    /// The time that the end of a call takes.
    var endMicroseconds: UInt32 = 0
    /// The time that the opening of a stream takes.
    var openMicroseconds: UInt32 = 0
    private var held: [CallID: Bytes] = [:]
    private var remaining: [CallID: Int] = [:]
    private var queued: [CallID: [Bytes]] = [:]

    init(server: GRPCServer, seen: Mutexed<Seen>) {
        self.server = server
        self.seen = seen
    }

    func unaryCall(_ call: CallID, method: MethodIndex, message: RawSpan) {
        let test = TestMethod(rawValue: method.rawValue)
        seen.update {
            $0.lastMethod = test
            $0.messages += 1
        }
        switch test {
        case .hold:
            held[call] = Bytes(copying: message)
            let peer = server.peer(call)
            let hasDeadline = server.deadlineNanoseconds(call) != nil
            seen.update {
                $0.held.append(call)
                $0.lastPeer = peer
                $0.lastHasDeadline = hasDeadline
            }
        case .fail:
            let bytes = Bytes(copying: message)
            server.fail(call, status: Int32(bytes[0]), text: Bytes(bytes.dropFirst()).span.bytes)
        case .metadata:
            if let value = server.metadata(call, "token") {
                server.respond(to: call, message: value)
            } else {
                server.fail(call, EtcdError(.notFound, "no token"))
            }
        case .zeros:
            server.respond(to: call, message: Bytes(repeating: 0, count: Int(Bytes(copying: message).text) ?? 0))
        default:
            let bytes = Bytes(copying: message)
            // The echo has two parts, so that every length tests how they are joined.
            let prefix = Bytes(bytes.prefix(3))
            server.respond(to: call, prefix: prefix.span.bytes, body: Bytes(bytes.dropFirst(3)))
        }
        // A second response uses an outdated call ID and must be ignored.
        if test != .hold { server.respond(to: call, message: [1]) }
    }

    func serverStreamCall(_ call: CallID, method: MethodIndex, message: RawSpan) {
        seen.update { $0.opened.append(call) }
        remaining[call] = Int(Bytes(copying: message).text) ?? 0
        sendNext(call)
    }

    private func sendNext(_ call: CallID) {
        guard let count = remaining[call] else { return }
        if count == 0 {
            remaining[call] = nil
            server.finish(call)
            return
        }
        remaining[call] = count - 1
        server.send(call, prefix: [UInt8(truncatingIfNeeded: count)].span.bytes, body: Self.block)
    }

    static let block = Bytes(repeating: 7, count: 65535)

    func streamOpened(_ call: CallID, method: MethodIndex) {
        if openMicroseconds > 0 { usleep(openMicroseconds) }
        seen.update {
            $0.opened.append(call)
            $0.lastMethod = TestMethod(rawValue: method.rawValue)
        }
        if method.rawValue == TestMethod.pause.rawValue { server.pauseReads(call) } else { queued[call] = [] }
    }

    func streamMessage(_ call: CallID, message: RawSpan) {
        seen.update { $0.messages += 1 }
        guard queued[call] != nil else { return }
        queued[call]?.append(Bytes(copying: message))
        pump(call)
    }

    /// Sends a message after the previous ones were sent.
    func push(_ call: CallID, _ message: Bytes) {
        queued[call]?.append(message)
        pump(call)
    }

    private func pump(_ call: CallID) {
        guard server.canSend(call), var waiting = queued[call], !waiting.isEmpty else { return }
        let message = waiting.removeFirst()
        queued[call] = waiting
        server.send(call, message: message)
    }

    func streamHalfClosed(_ call: CallID) {
        seen.update { $0.halfClosed.append(call) }
    }

    func sendCompleted(_ call: CallID) {
        seen.update { $0.sendsCompleted += 1 }
        if remaining[call] != nil { sendNext(call) } else { pump(call) }
    }

    func callEnded(_ call: CallID) {
        if endMicroseconds > 0 { usleep(endMicroseconds) }
        held[call] = nil
        remaining[call] = nil
        queued[call] = nil
        seen.update { $0.ended.append(call) }
    }

    func release(_ call: CallID) {
        guard let message = held.removeValue(forKey: call) else { return }
        server.respond(to: call, message: message)
    }
}

/// A value that the loop's thread and the test's thread share.
final class Mutexed<Value: Sendable>: Sendable {
    private let mutex: Mutex<Value>

    init(_ value: Value) { mutex = Mutex(value) }

    var value: Value { mutex.withLock { $0 } }

    func update(_ body: (inout Value) -> Void) { mutex.withLock { body(&$0) } }
}
