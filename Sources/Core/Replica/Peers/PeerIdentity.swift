package import EtcdMessages
package import HTTPMessages
package import Primitives

/// The information about a member in the header of each of its peer requests (etcd v3.6
/// `server/etcdserver/api/rafthttp/util.go`).
package struct PeerIdentity: Equatable, Sendable {
    package var memberID: MemberID
    package var clusterID: ClusterID
    /// The etcd version that the member reports.
    package var version: EtcdVersion
    /// URLs at which other members reach it.
    package var peerURLs: [Bytes]

    /// The oldest cluster version with which the member is compatible. etcd has used the same value since 3.0.
    package static let minClusterVersion = EtcdVersion(major: 3, minor: 0)

    package init(memberID: MemberID, clusterID: ClusterID, version: EtcdVersion, peerURLs: [Bytes]) {
        self.memberID = memberID
        self.clusterID = clusterID
        self.version = version
        self.peerURLs = peerURLs
    }

    /// The header field that identifies the cluster in responses.
    package var clusterField: HTTPField { HTTPField(PeerHeader.clusterID, "\(clusterID)") }

    /// Returns the header fields of a peer request.
    ///
    /// - Parameter receiver: The member that is to send a stream. Only stream requests contain it.
    package func fields(to receiver: MemberID? = nil) -> [HTTPField] {
        var fields = [
            HTTPField(PeerHeader.from, "\(memberID)"), HTTPField(PeerHeader.version, "\(version)"),
            HTTPField(PeerHeader.minClusterVersion, "\(Self.minClusterVersion)"),
            clusterField,
        ]
        if let receiver { fields.append(HTTPField(PeerHeader.to, "\(receiver)")) }
        if !peerURLs.isEmpty {
            fields.append(HTTPField(PeerHeader.peerURLs, peerURLs.map(\.text).joined(separator: ",")))
        }
        return fields
    }
}

/// Names of the header fields of peer requests and responses.
package enum PeerHeader {
    package static let from = "X-Server-From"
    package static let version = "X-Server-Version"
    package static let minClusterVersion = "X-Min-Cluster-Version"
    package static let clusterID = "X-Etcd-Cluster-ID"
    package static let to = "X-Raft-To"
    package static let peerURLs = "X-PeerURLs"
    /// Trailer after the body of a snapshot: CRC-32C of the database file, in hexadecimal. Only Martlet sends it; etcd
    /// ignores it.
    package static let snapshotChecksum = "X-Martlet-Snapshot-CRC32C"
}

/// Version and cluster compatibility of two members (etcd v3.6 `server/etcdserver/api/rafthttp/util.go`,
/// `checkVersionCompatibility`, and `http.go`, `checkClusterCompatibilityFromHeader`).
package enum PeerCompatibility {
    /// Reason why two members are incompatible.
    package enum Mismatch: Equatable, Sendable {
        /// One member is too old for the other. The value is the version in the request.
        case version(String)
        /// The members belong to different clusters. The value is the cluster ID in the request.
        case cluster(String)

        /// etcd's error message.
        package var text: String {
            switch self {
            case .version: "incompatible version"
            case .cluster: "cluster ID mismatch"
            }
        }
    }

    /// Checks the header of a request. An invalid version counts as incompatible; etcd's handler panics instead.
    package static func check(_ request: HTTPRequest, _ local: PeerIdentity) -> Mismatch? {
        let versionText = request.value(of: PeerHeader.version)
        guard let server = version(versionText), let minimum = version(request.value(of: PeerHeader.minClusterVersion)),
            server.release >= PeerIdentity.minClusterVersion, minimum.release <= local.version.release
        else { return .version(versionText) }
        let cluster = request.value(of: PeerHeader.clusterID)
        return cluster == "\(local.clusterID)" ? nil : .cluster(cluster)
    }

    /// Parses a version. A missing header field means a version from before the field existed.
    private static func version(_ text: String) -> EtcdVersion? {
        text.isEmpty ? EtcdVersion(major: 2, minor: 0) : EtcdVersion(text)
    }
}

/// The URLs of a peer. The same URL is used until it fails (etcd v3.6 `server/etcdserver/api/rafthttp/urlpick.go`).
package struct PeerEndpoints: Equatable, Sendable {
    let all: [HTTPEndpoint]
    private var index = 0

    /// - Parameter urls: The peer's URLs. Invalid ones are ignored.
    package init(_ urls: [Bytes]) {
        all = urls.compactMap { HTTPEndpoint($0) }
    }

    /// The endpoint to dial next; nil if the peer has no valid URL.
    package var current: HTTPEndpoint? { all.isEmpty ? nil : all[index] }

    /// Selects the next endpoint after a failure, unless another one was selected meanwhile.
    package mutating func failed(_ endpoint: HTTPEndpoint) {
        if current == endpoint { index = (index + 1) % all.count }
    }
}

/// Error in data from a peer. Texts that etcd sends to other members are the same as in Go.
package enum PeerProtocolError: Error, Equatable, Sendable, CustomStringConvertible {
    /// A length exceeds the limit.
    case limitExceeded(byteCount: UInt64)
    /// A message has more entries than any leader sends.
    case tooManyEntries(UInt64)
    /// The frame type is unknown.
    case unknownFrame(UInt8)
    case message(MessageError)
    /// A body ended before it was complete. `isEmpty` is true if it ended between two items, as in Go's `io.EOF`.
    case endOfBody(isEmpty: Bool)
    /// The message of a snapshot has a different type or contains no snapshot.
    case notASnapshot

    package var description: String {
        switch self {
        case .limitExceeded: "rafthttp: error limit exceeded"
        case .tooManyEntries(let count): "rafthttp: \(count) entries in one message"
        case .unknownFrame(let type): "failed to parse type \(type) in msgappv2 stream"
        case .message(let error): "\(error)"
        case .endOfBody(let isEmpty): isEmpty ? "EOF" : "unexpected EOF"
        case .notASnapshot: "wrong raft message type"
        }
    }
}
