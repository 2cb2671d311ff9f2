import ClientAPI
import EtcdMessages
import HTTPMessages
import Node
import Primitives
import Raft
import Replica
import Store
import Watch

/// Makes any calls to a cluster of one to three members, while time passes, leaders change and disks stall.
///
/// Every call must end exactly once. After the clients have left, no member may remember a call.
func fuzzReplica(_ choices: Choices, _ traffic: Traffic) {
    let session = Session(choices, traffic)
    while !choices.isEmpty {
        session.step()
        // Otherwise the members receive several events in one turn.
        if !choices.oneIn(4) { session.cluster.settle() }
    }
    session.finish()
}

private final class Session {
    let cluster: FuzzCluster
    private let choices: Choices
    private let traffic: Traffic
    private let generator: MessageGenerator
    private let tokens: [Bytes]
    private var calls: [(call: any FuzzCall, member: FuzzMember)] = []

    init(_ choices: Choices, _ traffic: Traffic) {
        (self.choices, self.traffic) = (choices, traffic)
        cluster = FuzzCluster(memberCount: choices.pick([1, 1, 2, 3]), hasLowLimits: choices.oneIn(2), traffic)
        generator = MessageGenerator(choices: choices, memberIDs: cluster.members.map(\.node.memberID.rawValue))
        cluster.addKeys()
        tokens = choices.oneIn(2) ? cluster.enableAuthentication() : [[]]
    }

    private var openCalls: [any FuzzCall] { calls.filter { !$0.call.isEnded && !$0.member.isRemoved }.map(\.call) }

    func step() {
        let member = choices.pick(cluster.members)
        let open = openCalls
        let call = open.isEmpty ? nil : open[open.count - 1 - choices.below(min(open.count, 256))]
        switch choices.below(16) {
        case 0...5: start(at: member)
        case 6, 7: call?.send(generator)
        case 8: call?.halfClose()
        case 9: call?.cancel()
        case 10: call?.isReading.toggle()
        case 11, 12: cluster.advance(seconds: choices.pick([0.01, 0.3, 1.1, 4, 8]))
        case 13: cluster.setIsolated(member, !member.isIsolated)
        case 14: member.isStalled.toggle()
        default: if !member.isRemoved { member.node.leadership.transferBeforeShutdown() }
        }
    }

    private func start(at member: FuzzMember) {
        let method = EtcdMethod(choices)
        let metadata = metadata(member)
        // The cost of these methods depends on the size of the store.
        if [.defragment, .hash, .hashKV, .snapshot].contains(method) { traffic.byteCount += 1024 }
        if choices.oneIn(4) {
            let fields = metadata.sorted { $0.key < $1.key }.map { HTTPField("Grpc-Metadata-" + $0, $1.text) }
            guard let call = member.gateway.start(method, generator, fields: fields) else { return }
            calls.append((call, member))
        } else {
            let message = method.kind == .bidirectional ? [] : generator.message(method.request.type.schema)
            calls.append((member.transport.start(method, choices.damaged(message), metadata: metadata), member))
        }
        if !choices.oneIn(4) { calls.last?.call.send(generator) }
    }

    private func metadata(_ member: FuzzMember) -> [String: Bytes] {
        var metadata: [String: Bytes] = [:]
        switch choices.below(8) {
        case 0...2: metadata["token"] = choices.pick(tokens)
        case 3: metadata["authorization"] = choices.damaged(Bytes(text: "Bearer ") + choices.pick(tokens))
        // A simple token ends with the index of a log entry.
        case 4, 5:
            metadata["token"] = Bytes(text: "a.\(member.node.state.raft.log.appliedIndex.rawValue &+ choices.number())")
        case 6: metadata["certificate"] = Bytes(text: choices.pick(["root", "a", ""]))
        default: break
        }
        if choices.oneIn(3) { metadata["hasleader"] = Bytes(text: "true") }
        if choices.oneIn(8) { metadata["client-api-version"] = choices.bytes(maxCount: 4) }
        return metadata
    }

    func finish() {
        for member in cluster.members {
            member.isStalled = false
            cluster.setIsolated(member, false)
        }
        for call in openCalls {
            call.isReading = true
            call.halfClose()
        }
        // These calls may wait for other clients.
        let endless: [EtcdMethod] = [.watch, .observe, .lock, .campaign]
        var overdue: [EtcdMethod] { openCalls.map(\.method).filter { !endless.contains($0) } }
        cluster.advance(seconds: 120) { overdue.isEmpty }
        assertAlways(overdue.isEmpty, "every call ends: \(overdue)")
        for call in openCalls { call.cancel() }
        // The node keeps the request of a cancelled call until its timeout, and a lock then deletes its key.
        for _ in 0..<4 {
            cluster.advance(seconds: 0.2)
            if remains == nil { return }
            cluster.advance(seconds: 8)
        }
        if let remains { unreachable("a call has left state: \(remains)") }
    }

    /// The place of any state that belongs to a call; nil if there is none.
    private var remains: String? {
        for member in cluster.members where !member.isRemoved {
            if member.gateway.hasOpenCalls { return "transport" }
            // The store itself has one view.
            if member.node.store.openViewCount > 1 { return "views of the store" }
            var visited: Set<ObjectIdentifier> = []
            if let path = Self.callState(in: member.replica.services, &visited) { return path }
        }
        return nil
    }

    /// Properties that contain the data, the settings or the fuzzer's own objects.
    private static let ignored: Set<String> = ["state", "mvcc", "transports", "certificates", "settings", "decoder"]

    /// Searches all stored properties for the identifier of a call, so that new components need no new check.
    private static func callState(in value: Any, _ visited: inout Set<ObjectIdentifier>) -> String? {
        let type = type(of: value)
        if type == CallID.self || type == WatchStreamID.self { return "\(value)" }
        if type == RequestToken.self, let token = value as? RequestToken {
            return token.requester == .member ? nil : "\(value)"
        }
        if type == Bytes.self { return nil }
        if type is AnyClass, !visited.insert(ObjectIdentifier(value as AnyObject)).inserted { return nil }
        for (label, child) in Mirror(reflecting: value).children where !ignored.contains(label ?? "") {
            if let path = callState(in: child, &visited) { return "\(label ?? "_").\(path)" }
        }
        return nil
    }
}
