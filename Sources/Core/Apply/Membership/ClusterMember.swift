package import EtcdMessages
package import Primitives

/// A member of the cluster as stored in the `members` bucket and in the context of configuration changes (etcd v3.6
/// `server/etcdserver/api/membership/member.go`).
package struct ClusterMember: Equatable, Sendable {
    package var id: MemberID
    /// Empty until the member has started and published its attributes.
    package var name: Bytes
    package var peerURLs: [Bytes]
    package var clientURLs: [Bytes]
    /// Whether the member is a learner, which has no vote.
    package var isLearner: Bool

    package init(
        id: MemberID, name: Bytes = [], peerURLs: [Bytes], clientURLs: [Bytes] = [], isLearner: Bool = false
    ) {
        self.id = id
        self.name = name
        self.peerURLs = peerURLs
        self.clientURLs = clientURLs
        self.isLearner = isLearner
    }

    /// Creates a member of a new cluster. Its ID is derived from its URLs and the cluster token.
    package init(bootstrapName name: Bytes, peerURLs: [Bytes], clusterToken: Bytes) {
        let id = MemberID(peerURLs: peerURLs, clusterToken: clusterToken, unixSeconds: nil)
        // etcd sorts the URLs (etcd v3.6 `client/pkg/types/urls.go`).
        self.init(id: id, name: name, peerURLs: peerURLs.sorted { $0.precedes($1) })
    }

    /// True for a member that has published its attributes, and for every founder.
    package var isStarted: Bool { !name.isEmpty }

    /// True if the member has published its attributes, which it does before it serves clients.
    package var hasServed: Bool { !clientURLs.isEmpty }

    /// The member in responses of the Cluster service.
    package var message: Member {
        var member = Member()
        member.id = id.rawValue
        member.name = name
        member.peerURLs = peerURLs
        member.clientURLs = clientURLs
        member.isLearner = isLearner
        return member
    }
}

/// JSON in Go's format: empty names and lists and the value false are omitted, but missing peer URLs are `null`.
extension ClusterMember {
    /// The member's record in the `members` bucket. Configuration changes have the same format.
    package var json: JSONValue {
        var fields = [
            JSONMember("id", .number(id.rawValue)),
            JSONMember("peerURLs", peerURLs.isEmpty ? .null : .array(peerURLs.map { .string($0) })),
        ]
        if isLearner { fields.append(JSONMember("isLearner", .bool(true))) }
        if !name.isEmpty { fields.append(JSONMember("name", .string(name))) }
        if !clientURLs.isEmpty { fields.append(JSONMember("clientURLs", .array(clientURLs.map { .string($0) }))) }
        return .object(fields)
    }

    /// Parses a record like Go: missing fields and null become empty values. Returns nil if a field has the wrong type.
    package init?(json: JSONValue) {
        guard case .object = json, let id = Self.read(json, "id", \.uint64Value, absent: 0),
            let name = Self.read(json, "name", \.stringValue, absent: []),
            let peerURLs = Self.read(json, "peerURLs", \.stringsValue, absent: []),
            let clientURLs = Self.read(json, "clientURLs", \.stringsValue, absent: []),
            let isLearner = Self.read(json, "isLearner", \.boolValue, absent: false)
        else { return nil }
        self.init(
            id: MemberID(id), name: name, peerURLs: peerURLs, clientURLs: clientURLs, isLearner: isLearner)
    }

    /// Parses a field. Returns nil if it has the wrong type.
    static func read<Value>(
        _ json: JSONValue, _ name: String, _ value: (JSONValue) -> Value?, absent: Value
    ) -> Value? {
        switch json[field: name] {
        case nil, .some(.null): absent
        case .some(let field): value(field)
        }
    }
}

/// The initial state of a new cluster. Each member computes it independently, with the same result (etcd v3.6
/// `server/etcdserver/raft.go`, etcd raft v3.6 `bootstrap.go`).
package struct ClusterBootstrap: Sendable {
    /// Sorted by ID.
    package let members: [ClusterMember]
    package let clusterID: ClusterID

    package init(members: [ClusterMember]) {
        self.members = members.sorted { $0.id < $1.id }
        clusterID = ClusterID(bootstrapMembers: members.map(\.id))
    }

    /// Term of the initial entries.
    package static let term = Term(1)

    /// The initial log entries, which are committed from the start. Each adds one member.
    package var entries: [RaftEntry] {
        members.enumerated().map { position, member in
            var change = ConfChange()
            change.type = .addNode
            change.nodeID = member.id.rawValue
            change.context = member.json.encoded()
            var entry = RaftEntry()
            entry.type = .confChange
            entry.term = Self.term.rawValue
            entry.index = UInt64(position) + 1
            entry.data = change.encoded()
            return entry
        }
    }

    /// Raft's configuration after the initial entries.
    package var confState: ConfState {
        var state = ConfState()
        state.voters = members.map(\.id.rawValue)
        return state
    }
}

/// Generation of member and cluster IDs as in etcd (etcd v3.6 `server/etcdserver/api/membership/member.go`,
/// `cluster.go`).
extension MemberID {
    /// Creates an ID from the first 8 bytes, big-endian, of a SHA-1 hash. The input consists of the sorted peer URLs,
    /// the cluster token and, for a member added to a running cluster, the time.
    ///
    /// - Parameters:
    ///   - clusterToken: `--initial-cluster-token` of a new cluster; empty for a member added later.
    ///   - unixSeconds: Seconds since 1970; nil for a new cluster, so that all members compute the same IDs.
    package init(peerURLs: [Bytes], clusterToken: Bytes, unixSeconds: Int64?) {
        var text = peerURLs.sorted { $0.precedes($1) }.reduce(into: Bytes()) { $0 += $1 } + clusterToken
        if let unixSeconds { text += Bytes(text: String(unixSeconds)) }
        self.init(firstBytes(of: SHA1.digest(text)))
    }

    /// Parses a hexadecimal ID. Returns nil if it is invalid.
    package init?(hexadecimal text: Bytes) {
        // Swift's parser would also accept a sign.
        guard text.first != UInt8(ascii: "+"), text.first != UInt8(ascii: "-"),
            let value = UInt64(text.text, radix: 16)
        else { return nil }
        self.init(value)
    }
}

extension ClusterID {
    /// Creates the ID of a new cluster from the first 8 bytes, big-endian, of the SHA-1 hash of its sorted member IDs.
    package init(bootstrapMembers members: [MemberID]) {
        let text = members.sorted().reduce(into: Bytes()) { $0 += Bytes(bigEndian: $1.rawValue) }
        self.init(firstBytes(of: SHA1.digest(text)))
    }
}

private func firstBytes(of digest: Bytes) -> UInt64 {
    digest.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
}
