package import HTTPMessages
package import Primitives

/// The paths of the peer port (etcd v3.6 `server/etcdserver/api/etcdhttp/peer.go`,
/// `server/etcdserver/api/rafthttp/http.go`).
package enum PeerRoute: Sendable {
    /// A single Raft message in the body.
    case message
    /// A Raft message and the database file in the body.
    case snapshot
    /// A stream of Raft messages from this member.
    case stream
    case probing
    /// A request that the core handles.
    case core(Core)

    /// Requests that the core handles.
    package enum Core: Sendable {
        case version
        case members
        case promotion
        case hashKV
        case leaseRenewal
        case leaseTimeToLive
        case downgradeEnabled

        /// Maximum length of the body, in bytes; nil if the request has no parameters in the body. etcd before 3.5.33
        /// does not limit the body of lease requests, which is a bug.
        package var maxBodyByteCount: Int? {
            switch self {
            case .hashKV, .leaseRenewal, .leaseTimeToLive: 64 * 1024
            case .version, .members, .promotion, .downgradeEnabled: nil
            }
        }
    }

    package static let table = HTTPRouteTable<PeerRoute>([
        .init("/raft", .message, .only("POST")), .init("/raft/snapshot", .snapshot, .only("POST")),
        .init("/raft/probing", .probing, .any), .init("/raft/stream/", .stream), .init("/version", .core(.version)),
        .init("/members", .core(.members)), .init("/members/hashkv", .core(.hashKV)),
        .init("/members/promote/", .core(.promotion), .only("POST")),
        .init("/leases", .core(.leaseRenewal), .onlyUnreported("POST")),
        .init("/leases/internal", .core(.leaseTimeToLive), .onlyUnreported("POST")),
        .init("/downgrade/enabled", .core(.downgradeEnabled)),
    ])
}

/// The two streams in each direction between two members (etcd v3.6 `server/etcdserver/api/rafthttp/stream.go`).
package enum PeerStreamKind: String, CaseIterable, Sendable {
    /// Log entries, which are most of the traffic. They have a compact format and do not delay other messages.
    case append = "msgapp"
    case message = "message"

    /// Path prefix of the stream. The ID of the requesting member follows it.
    package var prefix: String { "/raft/stream/\(rawValue)/" }

    /// Name of the stream in etcd's log.
    package var logName: String {
        switch self {
        case .append: "stream MsgApp v2"
        case .message: "stream Message"
        }
    }
}

/// The members of the cluster as known to this member.
package struct PeerDirectory: Equatable, Sendable {
    /// The other members.
    package var members: Set<MemberID> = []
    /// Removed members. Their IDs are never reused.
    package var removed: Set<MemberID> = []

    package init(members: Set<MemberID> = [], removed: Set<MemberID> = []) {
        self.members = members
        self.removed = removed
    }
}

/// Decides how to handle a request on the peer port, and checks whether its sender is a compatible member.
package enum PeerRouter {
    /// How to handle a request.
    package enum Action: Equatable, Sendable {
        case respond(HTTPResponse)
        case receiveMessage
        case receiveSnapshot
        /// Send a stream of messages that lasts as long as the connection.
        case sendStream(PeerStreamKind, to: MemberID)
        case reportTime
        /// Pass the request to the core.
        case callCore(maxBodyByteCount: Int?)
    }

    /// Reason of a rejected request, for the log.
    package enum Notice: Equatable, Sendable {
        case mismatch(PeerCompatibility.Mismatch)
        case removed(MemberID)
        case unknownSender(MemberID)
        case otherReceiver(String)
    }

    /// The result of routing a request.
    package struct Decision: Equatable, Sendable {
        package var action: Action
        /// The sender's ID and URLs according to the request. The sender may not be in the known configuration yet.
        package var sender: Sender?
        package var notice: Notice?

        init(_ action: Action, sender: Sender? = nil, notice: Notice? = nil) {
            self.action = action
            self.sender = sender
            self.notice = notice
        }
    }

    /// A member as described in its own request.
    package struct Sender: Equatable, Sendable {
        package var id: MemberID
        package var peerURLs: [Bytes]
    }

    package static func route(_ request: HTTPRequest, _ local: PeerIdentity, _ directory: PeerDirectory) -> Decision {
        switch PeerRoute.table.match(request) {
        case .response(let response): Decision(.respond(response))
        case .route(.message): raft(request, local, .receiveMessage)
        case .route(.snapshot): raft(request, local, .receiveSnapshot)
        case .route(.stream): stream(request, local, directory)
        case .route(.probing): Decision(.reportTime)
        case .route(.core(let route)): core(route, request, local)
        }
    }

    private static func core(_ route: PeerRoute.Core, _ request: HTTPRequest, _ local: PeerIdentity) -> Decision {
        let cluster = request.value(of: PeerHeader.clusterID)
        if case .hashKV = route, !cluster.isEmpty, cluster != "\(local.clusterID)" {
            let mismatch = PeerCompatibility.Mismatch.cluster(cluster)
            return Decision(.respond(.error(412, mismatch.text)), notice: .mismatch(mismatch))
        }
        return Decision(.callCore(maxBodyByteCount: route.maxBodyByteCount))
    }

    // MARK: Raft

    private static func raft(_ request: HTTPRequest, _ local: PeerIdentity, _ action: Action) -> Decision {
        if let rejection = rejection(request, local, []) { return rejection }
        let from = memberID(request.value(of: PeerHeader.from))
        return Decision(action, sender: from.flatMap { sender($0, request) })
    }

    private static func stream(
        _ request: HTTPRequest, _ local: PeerIdentity, _ directory: PeerDirectory
    ) -> Decision {
        let version = HTTPField(PeerHeader.version, "\(local.version)")
        if let rejection = rejection(request, local, [version]) { return rejection }
        let fields = [version, local.clusterField]
        func reject(_ status: Int, _ text: String, _ notice: Notice? = nil, sender: Sender? = nil) -> Decision {
            Decision(.respond(.error(status, text, fields: fields)), sender: sender, notice: notice)
        }
        guard let kind = PeerStreamKind.allCases.first(where: { request.path.hasPrefix($0.prefix) }) else {
            return reject(404, "invalid path")
        }
        let name = request.path.dropFirst(kind.prefix.count)
        guard !name.contains("/") else { return reject(404, "invalid path") }
        guard let from = memberID(String(name)) else { return reject(404, "invalid from") }
        if directory.removed.contains(from) { return reject(410, "removed member", .removed(from)) }
        guard directory.members.contains(from) else {
            return reject(404, "error sender not found", .unknownSender(from), sender: sender(from, request))
        }
        let to = request.value(of: PeerHeader.to)
        guard to == "\(local.memberID)" else { return reject(412, "to field mismatch", .otherReceiver(to)) }
        return Decision(.sendStream(kind, to: from))
    }

    private static func rejection(_ request: HTTPRequest, _ local: PeerIdentity, _ fields: [HTTPField]) -> Decision? {
        guard let mismatch = PeerCompatibility.check(request, local) else { return nil }
        return Decision(
            .respond(.error(412, mismatch.text, fields: fields + [local.clusterField])), notice: .mismatch(mismatch))
    }

    private static func sender(_ id: MemberID, _ request: HTTPRequest) -> Sender? {
        let urls = request.value(of: PeerHeader.peerURLs)
        if urls.isEmpty { return nil }
        let list = urls.split(separator: ",", omittingEmptySubsequences: false).map { Bytes(text: String($0)) }
        return Sender(id: id, peerURLs: list)
    }

    /// Parses a member ID like Go's `ParseUint` with base 16.
    private static func memberID(_ text: String) -> MemberID? {
        let isHexadecimal = text.utf8.allSatisfy { byte in
            (0x30...0x39).contains(byte) || (UInt8(ascii: "a")...UInt8(ascii: "f")).contains(byte | 0x20)
        }
        return isHexadecimal ? UInt64(text, radix: 16).map { MemberID($0) } : nil
    }
}
