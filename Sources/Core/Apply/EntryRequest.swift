internal import EtcdMessages
internal import Primitives

/// The request in an entry's data.
enum EntryRequest {
    case current(InternalRaftRequest)
    /// A request whose transaction is too deep for a `TxnRequest`. Only members of etcd propose it.
    case deep(InternalRaftRequest, FlatTxn)
    /// A request of the v2 API.
    case old(V2Request)
    case malformed

    /// Decodes an entry's data. Field 2 is checked first. In an `InternalRaftRequest` it contains a v2 request. In a
    /// plain v2 request it contains the method, which is not a valid message (etcd v3.6 `server/etcdserver/server.go`,
    /// `applyEntryNormal`).
    init(_ data: Bytes, _ decoder: MessageDecoder) {
        do throws(MessageError) {
            let request = try unsafe decoder.decode(InternalRaftRequest.self, data.span.bytes)
            if request.v2.isEmpty {
                self = .current(request)
                return
            }
            if let old = try? V2Request(decoding: request.v2) {
                self = .old(old)
                return
            }
        } catch {
            if case .nestedTooDeeply = error, let (txn, request) = try? FlatTxn.decode(entry: data) {
                self = .deep(request, txn)
                return
            }
        }
        // Other messages can also decode as a v2 request, but then have no method.
        self = if let old = try? V2Request(decoding: data), !old.method.isEmpty { .old(old) } else { .malformed }
    }
}

/// A v2 request created by a member.
enum OldRequest {
    case attributes(of: MemberID, name: Bytes, clientURLs: [Bytes])
    case version(Bytes)

    init?(_ request: V2Request) {
        guard request.method == Bytes(text: "PUT") else { return nil }
        if request.path == Bytes(text: "/0/version") {
            self = .version(request.val)
            return
        }
        let parts = request.path.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false).map { Bytes($0) }
        guard parts.count == 5, parts[0].isEmpty, parts[1] == Bytes(text: "0"), parts[2] == Bytes(text: "members"),
            let id = MemberID(hexadecimal: parts[3]), parts[4] == Bytes(text: "attributes"),
            let json = try? JSONValue.parse(request.val), let attributes = ClusterMember(json: json)
        else { return nil }
        self = .attributes(of: id, name: attributes.name, clientURLs: attributes.clientURLs)
    }
}

extension V2Request {
    /// True if a client of the v2 API made the request. Members of etcd 3.5 make two requests themselves: they set
    /// their attributes and the cluster version (etcd v3.6 `server/etcdserver/apply_v2.go`, `v2ToV3Request`).
    var isFromClient: Bool {
        switch method.text {
        case "PUT": !Self.isMemberPath(path.text)
        case "POST", "DELETE", "QGET", "SYNC": true
        default: false
        }
    }

    private static func isMemberPath(_ path: String) -> Bool {
        if path == "/0/version" { return true }
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        return parts.count == 5 && parts[0].isEmpty && parts[1] == "0" && parts[2] == "members"
            && (1...16).contains(parts[3].utf8.count) && parts[3].allSatisfy(\.isHexDigit) && parts[4] == "attributes"
    }
}
