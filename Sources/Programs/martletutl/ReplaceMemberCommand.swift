internal import ArgumentParser
internal import Configuration
internal import EtcdMessages
internal import Platform
internal import Primitives

/// `replace-member`. The list of members alone determines the next step, so the command can be repeated after any
/// interruption.
struct ReplaceMemberCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "replace-member",
        abstract: "Adds a learner, waits until it can be promoted, and removes the old member.",
        discussion:
            "Start the new member with the printed settings while this command waits. After an interruption, repeat the command."
    )

    @Argument(help: "The ID of the old member, as in `etcdctl member list`.")
    var id: String

    @Option(help: "The name of the new member.")
    var name: String

    @Option(help: "The peer URLs of the new member, separated by commas.")
    var peerUrls: String

    @Flag(help: "Remove the old member first. Required if it is not running, or if the new one has its peer URLs.")
    var removeFirst = false

    @Option(help: "The maximum duration.")
    var timeout = "1h"

    @OptionGroup var client: ClientOptions

    /// Errors that end when the learner has caught up, or that show that an earlier attempt has succeeded.
    private static let repeatable: [EtcdError] = [
        .learnerNotReady, .memberNotLearner, .memberNotFound, .memberNotEnoughStarted, .notLeader, .memberExist,
        .peerURLExist,
    ]

    func run() throws {
        guard let oldID = UInt64(id, radix: 16) else { throw ValidationError("\(id) is not a hexadecimal member ID.") }
        // These characters are the separators of `--initial-cluster`.
        guard !name.isEmpty, !name.contains(where: ",=".contains) else {
            throw ValidationError("The name must not be empty, or contain a comma or an equals sign.")
        }
        guard let duration = GoText.nanoseconds(timeout) else { throw ValidationError("\(timeout) is not a duration.") }
        let deadline = RealClock().monotonicNanoseconds() + UInt64(clamping: duration)
        var replacement = Replacement(
            command: self, oldID: oldID, peerURLs: try ServerURL.list(peerUrls).map { Bytes(text: $0.text) })
        var lastReason = ""
        repeat {
            do {
                if try replacement.step() { return ConsoleLog.info("replaced the member", ["old": id, "new": name]) }
            } catch let error as EtcdError where error.isTemporary || Self.repeatable.contains(error) {
                let reason =
                    error.message
                    + (error == .unhealthy && !removeFirst ? "; if the old member is lost, use --remove-first" : "")
                if reason != lastReason { ConsoleLog.info("waiting", ["reason": reason]) }
                lastReason = reason
                Pause.sleep(nanoseconds: 500_000_000)
            }
        } while RealClock().monotonicNanoseconds() < deadline
        let reason = lastReason.isEmpty ? "the timeout has passed" : lastReason
        throw CommandFailure(
            message: "the replacement is not complete (\(reason)); repeat the command without the old member's endpoint"
        )
    }
}

private struct Replacement {
    let command: ReplaceMemberCommand
    let oldID: UInt64
    let peerURLs: [Bytes]
    var members: [Member] = []
    var clusterID: UInt64?
    var hasPrintedSettings = false
    var hasTriedTransfer = false
    /// URLs that have not responded in time. Later calls try them last.
    var silentURLs: Set<String> = []

    /// Executes the next step. Returns true if none is left.
    mutating func step() throws -> Bool {
        var list = MemberListRequest()
        list.linearizable = true
        let response: MemberListResponse = try call("Cluster/MemberList", list)
        (members, clusterID) = (response.members, response.header?.clusterID)
        let old = members.first { $0.id == oldID }
        let new = members.first { $0.id != oldID && Set($0.peerURLs) == Set(peerURLs) }
        if let new, !new.name.isEmpty, new.name.text != command.name {
            throw CommandFailure(message: "member \(new.name.text) already has these peer URLs")
        }
        if !command.removeFirst, new == nil, old?.name.text == command.name {
            throw CommandFailure(message: "the new member needs another name, unless the old one is removed first")
        }
        let remaining = members.filter { $0.id != new?.id && !(command.removeFirst && $0.id == oldID) }
        if remaining.flatMap(\.peerURLs).contains(where: peerURLs.contains) {
            throw CommandFailure(message: EtcdError.peerURLExist.message)
        }
        if remaining.contains(where: { $0.id != oldID && $0.name.text == command.name }) {
            throw CommandFailure(message: "another member has the name \(command.name)")
        }
        // A voter that has never started would not count for the quorum.
        if let new, !new.isLearner, new.name.isEmpty { throw EtcdError.memberNotEnoughStarted }
        if let old, command.removeFirst || new?.isLearner == false {
            try remove(old)
        } else if let new {
            guard new.isLearner else { return true }
            try promote(new)
        } else {
            guard old != nil || command.removeFirst else {
                throw CommandFailure(message: "there is no member \(command.id)")
            }
            try addLearner()
        }
        return false
    }

    private mutating func addLearner() throws {
        var request = MemberAddRequest()
        (request.peerURLs, request.isLearner) = (peerURLs, true)
        let _: MemberAddResponse = try call("Cluster/MemberAdd", request)
        ConsoleLog.info("added the new member as a learner")
    }

    private mutating func promote(_ learner: Member) throws {
        if learner.name.isEmpty {
            if !hasPrintedSettings { printSettings(of: learner) }
            hasPrintedSettings = true
            throw EtcdError(.unavailable, "the new member has not started")
        }
        var request = MemberPromoteRequest()
        request.id = learner.id
        let _: MemberPromoteResponse = try call("Cluster/MemberPromote", request)
        ConsoleLog.info("promoted the new member")
    }

    /// Prints the same variables as `etcdctl member add`.
    private func printSettings(of learner: Member) {
        let cluster = members.flatMap { member in
            member.peerURLs.map { "\(member.id == learner.id ? command.name : member.name.text)=\($0.text)" }
        }
        StandardStream.output.write(
            """
            ETCD_NAME="\(command.name)"
            ETCD_INITIAL_CLUSTER="\(cluster.joined(separator: ","))"
            ETCD_INITIAL_ADVERTISE_PEER_URLS="\(command.peerUrls)"
            ETCD_INITIAL_CLUSTER_STATE="existing"

            """)
    }

    private mutating func remove(_ old: Member) throws {
        guard let successor = members.first(where: { $0.id != oldID && !$0.isLearner }) else {
            throw CommandFailure(message: "the only voting member cannot be removed first")
        }
        // Saves an election if the old member is the leader. Otherwise it rejects the request. A leader drops proposals
        // while it waits for a lost successor, so there is only one attempt.
        if !exchange(&hasTriedTransfer, with: true) {
            var transfer = MoveLeaderRequest()
            transfer.targetID = successor.id
            let _: MoveLeaderResponse? = try? command.client.call(
                "/etcdserverpb.Maintenance/MoveLeader", transfer, at: command.client.advertisedURLs(of: old),
                clusterID: clusterID)
        }
        var request = MemberRemoveRequest()
        request.id = oldID
        let _: MemberRemoveResponse = try call("Cluster/MemberRemove", request)
        ConsoleLog.info("removed the old member")
    }

    /// Also tries the other members, because the only given endpoint may be that of the old one.
    private mutating func call<Response: EtcdMessage>(_ method: String, _ request: some EtcdMessage) throws -> Response
    {
        let others = members.filter { $0.id != oldID && !$0.isLearner }.flatMap(command.client.advertisedURLs)
        let urls = command.client.urls + others.filter { $0.hasPrefix("http") }
        let ordered = urls.filter { !silentURLs.contains($0) } + urls.filter(silentURLs.contains)
        return try command.client.call("/etcdserverpb." + method, request, at: ordered, clusterID: clusterID) {
            silentURLs.insert($0)
        }
    }
}
