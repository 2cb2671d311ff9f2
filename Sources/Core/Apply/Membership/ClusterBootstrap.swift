package import EtcdMessages
package import Primitives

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
