internal import Auth
internal import EtcdMessages
internal import MVCC
internal import Node
package import Primitives

/// Creates the records of the audit log (`--audit-log`). etcd has no such log.
///
/// There is a record for the first response to each call with a single request, and for each request on a
/// bidirectional stream.
final class AuditTrail {
    /// A request that has no response yet.
    private struct Entry {
        var record: AuditRecord
        /// True if this member does not know the token yet.
        var lacksUser: Bool
        /// True for a large transaction, until its sender is checked.
        var lacksSubject: Bool
    }

    private let output: AuditOutput
    private let node: Node
    private let responder: Responder
    private let decoder = MessageDecoder()
    private var entries: [CallID: Entry] = [:]

    static let unavailable = EtcdError(.unavailable, "etcdserver: the audit log cannot be written")

    init(output: AuditOutput, node: Node, responder: Responder) {
        self.output = output
        self.node = node
        self.responder = responder
    }

    var acceptsRequests: Bool { output.acceptsRequests() }

    /// Records the start of a call with a single request.
    func begin(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan) {
        entries[call] = entry(call, method, message)
    }

    /// Adds the subject of a large message to its record, if its user was unknown at its arrival.
    func largeMessageAccepted(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan) {
        guard entries[call]?.lacksSubject == true else { return }
        entries[call]?.lacksSubject = false
        entries[call]?.record.add(AuditSubject(method, message, decoder).members)
    }

    /// Writes the record of a call before its first response is sent. Does nothing if no record is pending.
    func end(_ call: CallID, _ result: Result<Int64, EtcdError>) {
        guard var entry = entries.removeValue(forKey: call) else { return }
        if entry.lacksUser, case .user(let name, _) = responder.sender(of: call) {
            var user: [JSONMember] = []
            user.add("user", text: name)
            entry.record.add(user)
        }
        write(entry.record, result)
    }

    /// Records a request on a stream. Other messages, such as the cancellation of a watch, have no record.
    ///
    /// - Parameter error: The reason for the end of the stream, if the request ended it.
    func streamReceived(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan, _ error: EtcdError?) {
        guard method.kind == .bidirectional else {
            if error == nil { largeMessageAccepted(call, method, message) }
            return
        }
        var error = error
        if method == .watch, mayDecode(message, method, from: responder.sender(of: call)) {
            guard case .create(let create)? = (try? decoder.decode(WatchRequest.self, message))?.requestUnion else {
                return
            }
            // A rejected watch does not end its stream.
            error = error ?? rejection(of: create, call)
        }
        write(entry(call, method, message).record, error.map { .failure($0) } ?? .success(node.mvcc.currentRevision))
    }

    private func rejection(of watch: WatchCreateRequest, _ call: CallID) -> EtcdError? {
        do throws(EtcdError) {
            try node.check(.watch(key: watch.key, rangeEnd: watch.rangeEnd), responder.sender(of: call))
            return nil
        } catch {
            return error
        }
    }

    private func write(_ record: AuditRecord, _ result: Result<Int64, EtcdError>) {
        var record = record
        record.add(result)
        output.write(record)
    }

    private func entry(_ call: CallID, _ method: EtcdMethod, _ message: RawSpan) -> Entry {
        var request = [
            JSONMember("method", .string(text: method.path)),
            JSONMember(
                "remote", .string(text: ClientAddress(peer: responder.transport(of: call).peer(call) ?? "").text)),
        ]
        if let name = responder.certificateName(of: call), !name.isEmpty { request.add("common_name", text: name) }
        let sender = responder.sender(of: call)
        if case .user(let name, _) = sender, !name.isEmpty { request.add("user", text: name) }
        let hasSubject = mayDecode(message, method, from: sender)
        if hasSubject { request += AuditSubject(method, message, decoder).members }
        return Entry(
            record: AuditRecord(request: request), lacksUser: sender == .invalidToken, lacksSubject: !hasSubject)
    }

    /// Decoding the large messages of strangers would let them occupy the loop.
    private func mayDecode(_ message: RawSpan, _ method: EtcdMethod, from sender: Sender) -> Bool {
        !method.needsUser(forByteCount: message.byteCount) || (try? node.check(.largeMessage, sender)) != nil
    }
}

/// A record of the audit log: who sent which request, and its result. It contains no values, passwords or tokens.
package struct AuditRecord: Equatable, Sendable {
    /// The encoded JSON members, each after a comma. No limit counts the record of a waiting call, and a tree of JSON
    /// values would need ten times as much memory.
    private var members = Bytes()

    init(request: [JSONMember]) { add(request) }

    /// Returns the record as a line of JSON, with a newline.
    ///
    /// - Parameter time: The current time in the format of the log.
    package func line(time: String) -> Bytes {
        Bytes(text: #"{"ts":"#) + JSONValue.string(text: time).encoded() + members + Bytes(text: "}\n")
    }

    mutating func add(_ newMembers: [JSONMember]) {
        guard !newMembers.isEmpty else { return }
        let object = JSONValue.object(newMembers).encoded()
        members.append(UInt8(ascii: ","))
        members += object.dropFirst().dropLast()
    }

    mutating func add(_ result: Result<Int64, EtcdError>) {
        switch result {
        case .success(let revision):
            add([JSONMember("code", .string(text: "ok"))])
            if revision != 0 { add([JSONMember("revision", .number(revision))]) }
        case .failure(let error):
            add([JSONMember("code", .string(text: "\(error.code)")), JSONMember("error", .string(text: error.message))])
        }
    }
}

/// The destination of the audit log. Its functions are called on the loop's thread and must not block.
package struct AuditOutput: Sendable {
    /// Receives the records in the order of the responses.
    var write: @Sendable (AuditRecord) -> Void
    /// Returns whether requests may be executed. False if all of them must be recorded, but the log cannot be written.
    var acceptsRequests: @Sendable () -> Bool

    package init(
        write: @escaping @Sendable (AuditRecord) -> Void, acceptsRequests: @escaping @Sendable () -> Bool = { true }
    ) {
        self.write = write
        self.acceptsRequests = acceptsRequests
    }
}

extension [JSONMember] {
    /// Adds a name or key that a client has chosen. One that is not UTF-8 becomes Base64 in a member `<name>_base64`.
    /// The length is limited, so that clients cannot fill the disk with long keys; `<name>_bytes` is then the whole
    /// length.
    mutating func add(_ name: String, text: Bytes) {
        let maxByteCount = 1024
        let shown = Bytes(text.prefix(maxByteCount))
        if String(validating: shown, as: UTF8.self) != nil {
            append(JSONMember(name, .string(shown)))
        } else {
            append(JSONMember(name + "_base64", .string(Base64.encode(shown))))
        }
        if text.count > maxByteCount { append(JSONMember(name + "_bytes", .number(text.count))) }
    }
}
