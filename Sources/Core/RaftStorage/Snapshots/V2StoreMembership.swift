package import Primitives

/// The members of a cluster. Up to version 3.7, etcd stores them in Raft snapshots as the contents of its version 2
/// store:
///
///     /0/members/<id>/raftAttributes    {"peerURLs":["http://10.0.0.1:2380"],"isLearner":true}
///     /0/members/<id>/attributes        {"name":"m1","clientURLs":["http://10.0.0.1:2379"]}
///     /0/removed_members/<id>
///     /0/version                        3.6.0
///
/// etcd 3.5 reads its members from this data. 3.6 and 3.7 only require that it is valid (etcd v3.6
/// `server/etcdserver/api/membership/storev2.go`).
package struct V2StoreMembership: Equatable, Sendable {
    /// The members, sorted by id.
    package var members: [V2StoreMember]
    /// The ids of removed members, which must not join again, in ascending order.
    package var removed: [MemberID]
    /// The cluster version, such as `3.6.0`; nil before the cluster has determined one.
    package var clusterVersion: Bytes?
    /// True if the version 2 store was read from a snapshot and also contains keys, users or roles of v2 clients.
    package var hasClientData = false

    package init(members: [V2StoreMember] = [], removed: [MemberID] = [], clusterVersion: Bytes? = nil) {
        self.members = members.sorted { $0.id < $1.id }
        self.removed = removed.sorted()
        self.clusterVersion = clusterVersion
    }
}

/// A member in a Raft snapshot.
package struct V2StoreMember: Equatable, Sendable {
    package var id: MemberID
    package var peerURLs: [Bytes]
    package var isLearner: Bool
    package var name: Bytes
    /// Client URLs; empty until the member has started.
    package var clientURLs: [Bytes]

    package init(id: MemberID, peerURLs: [Bytes], isLearner: Bool = false, name: Bytes = [], clientURLs: [Bytes] = []) {
        self.id = id
        self.peerURLs = peerURLs
        self.isLearner = isLearner
        self.name = name
        self.clientURLs = clientURLs
    }
}

extension V2StoreMembership {
    /// Reads the members from the JSON of a version 2 store. Missing parts are treated as empty, unknown parts are
    /// ignored.
    ///
    /// - Throws: `corrupt` if the JSON or the data of a member is invalid.
    package init(decoding bytes: Bytes) throws(SnapshotError) {
        let json: JSONValue
        do throws(JSONError) {
            json = try JSONValue.parse(bytes)
        } catch {
            throw .corrupt("the version 2 store: \(error)")
        }
        guard let root = json[field: "Root"] else { throw .corrupt("the version 2 store has no root") }
        let cluster = child(of: root, "0")
        var members: [V2StoreMember] = []
        for entry in children(of: child(of: cluster, "members")) {
            members.append(try V2StoreMember(id: try parseID(entry.key), node: entry.value))
        }
        var removed: [MemberID] = []
        for entry in children(of: child(of: cluster, "removed_members")) { removed.append(try parseID(entry.key)) }
        self.init(
            members: members, removed: removed,
            clusterVersion: child(of: cluster, "version")?[field: "Value"]?.stringValue)
        hasClientData = Self.hasClientData(root)
    }

    /// True if a directory other than `/0` is not empty. `/2` belongs to v2 authentication: `/2/users` and `/2/roles`
    /// remain when they are empty. Hidden keys, whose names begin with `_`, do not count (etcd v3.6.14
    /// `server/etcdserver/api/membership/storev2.go`, `IsMetaStoreOnly`).
    private static func hasClientData(_ root: JSONValue) -> Bool {
        visibleChildren(of: root).contains { directory in
            switch directory.key.text {
            case "0": false
            case "2": visibleChildren(of: directory.value).contains { !visibleChildren(of: $0.value).isEmpty }
            default: !visibleChildren(of: directory.value).isEmpty
            }
        }
    }
}

private func visibleChildren(of node: JSONValue) -> [JSONMember] {
    children(of: node).filter { $0.key.first != UInt8(ascii: "_") }
}

extension V2StoreMember {
    fileprivate init(id: MemberID, node: JSONValue) throws(SnapshotError) {
        let raftAttributes = try parseValue(of: child(of: node, "raftAttributes"), id)
        guard let raftAttributes else { throw .corrupt("member \(id) has no raftAttributes") }
        let attributes = try parseValue(of: child(of: node, "attributes"), id)
        guard let peerURLs = raftAttributes[field: "peerURLs"]?.orEmptyArray.stringsValue else {
            throw .corrupt("member \(id) has no peer URLs")
        }
        self.init(
            id: id, peerURLs: peerURLs, isLearner: raftAttributes[field: "isLearner"]?.boolValue ?? false,
            name: attributes?[field: "name"]?.stringValue ?? [],
            clientURLs: attributes?[field: "clientURLs"]?.orEmptyArray.stringsValue ?? [])
    }
}

extension JSONValue {
    /// Go encodes a nil slice as `null`.
    fileprivate var orEmptyArray: JSONValue { self == .null ? .array([]) : self }
}

private func children(of node: JSONValue?) -> [JSONMember] {
    node?[field: "Children"]?.objectValue ?? []
}

private func child(of node: JSONValue?, _ name: String) -> JSONValue? {
    let key = Bytes(text: name)
    return children(of: node).last { $0.key == key }?.value
}

/// Parses the JSON value of a store node; nil if the node does not exist.
private func parseValue(of node: JSONValue?, _ id: MemberID) throws(SnapshotError) -> JSONValue? {
    guard let value = node?[field: "Value"]?.stringValue else { return nil }
    do throws(JSONError) {
        return try JSONValue.parse(value)
    } catch {
        throw .corrupt("member \(id): \(error)")
    }
}

/// Parses a hexadecimal member id.
private func parseID(_ key: Bytes) throws(SnapshotError) -> MemberID {
    guard let id = UInt64(key.text, radix: 16), !key.isEmpty, key[0] != UInt8(ascii: "+") else {
        throw .corrupt("\"\(key.text)\" is not the id of a member")
    }
    return MemberID(id)
}

extension V2StoreMembership {
    /// Returns the JSON of a version 2 store to which the members were added one after another. It is byte-identical to
    /// the output of a real etcd 3.6 or 3.7.
    package func encoded() -> Bytes {
        var store = V2StoreImage()
        for member in members {
            let path = "/0/members/\(member.id)"
            store.create("\(path)/raftAttributes", member.raftAttributes.encoded())
            // As in etcd, a member that has not started has no client URLs and no attributes.
            if !member.clientURLs.isEmpty { store.set("\(path)/attributes", member.attributes.encoded()) }
        }
        for id in removed { store.create("/0/removed_members/\(id)", []) }
        if let clusterVersion { store.set("/0/version", clusterVersion) }
        return store.json.encoded()
    }
}

extension V2StoreMember {
    fileprivate var raftAttributes: JSONValue {
        var members = [JSONMember("peerURLs", .array(peerURLs.map { .string($0) }))]
        if isLearner { members.append(JSONMember("isLearner", .bool(true))) }
        return .object(members)
    }

    fileprivate var attributes: JSONValue {
        var members: [JSONMember] = []
        if !name.isEmpty { members.append(JSONMember("name", .string(name))) }
        members.append(JSONMember("clientURLs", .array(clientURLs.map { .string($0) })))
        return .object(members)
    }
}

/// A version 2 store to which nodes are only added (etcd v3.6 `server/etcdserver/api/v2store`).
private struct V2StoreImage {
    private var root = V2StoreNode(path: "", index: 0)
    private var index = 0
    private var createCount = 0
    private var setCount = 0
    private var history = V2StoreHistory()

    init() {
        root.insert("/0", nil, index: 0)
        root.insert("/1", nil, index: 0)
    }

    mutating func create(_ path: String, _ value: Bytes) {
        createCount += 1
        add(path, value, action: "create")
    }

    mutating func set(_ path: String, _ value: Bytes) {
        setCount += 1
        add(path, value, action: "set")
    }

    private mutating func add(_ path: String, _ value: Bytes, action: String) {
        index += 1
        root.insert(path, value, index: index)
        history.append(action: action, path: path, value: value, index: index)
    }

    var json: JSONValue {
        .object([
            JSONMember("Root", root.json),
            JSONMember("WatcherHub", .object([JSONMember("EventHistory", history.json)])),
            JSONMember("CurrentIndex", .number(index)),
            JSONMember("Stats", statistics),
            JSONMember("CurrentVersion", .number(2)),
        ])
    }

    /// The statistics are the same as in etcd, which checks once whether there are members (`getsFail` is 1).
    private var statistics: JSONValue {
        let counts: [(String, Int)] = [
            ("getsSuccess", 0), ("getsFail", 1), ("setsSuccess", setCount), ("setsFail", 0), ("deleteSuccess", 0),
            ("deleteFail", 0), ("updateSuccess", 0), ("updateFail", 0), ("createSuccess", createCount),
            ("createFail", 0), ("compareAndSwapSuccess", 0), ("compareAndSwapFail", 0), ("compareAndDeleteSuccess", 0),
            ("compareAndDeleteFail", 0), ("expireCount", 0), ("watchers", 0),
        ]
        return .object(counts.map { JSONMember($0, .number($1)) })
    }
}

/// A key or directory of a version 2 store.
private struct V2StoreNode {
    let path: String
    let index: Int
    /// The value of a key; nil for a directory.
    var value: Bytes?
    /// The children of a directory, in the order of their creation.
    var children: [V2StoreNode] = []

    init(path: String, index: Int) {
        self.path = path
        self.index = index
    }

    /// Adds a node at a path below this directory. Creates missing directories.
    mutating func insert(_ target: String, _ newValue: Bytes?, index: Int) {
        let rest = target.utf8.dropFirst(path.utf8.count + 1)
        let nameEnd = rest.firstIndex(of: UInt8(ascii: "/")) ?? target.utf8.endIndex
        let childPath = String(target[..<nameEnd])
        let position: Int
        if let found = children.firstIndex(where: { $0.path == childPath }) {
            position = found
        } else {
            children.append(V2StoreNode(path: childPath, index: index))
            position = children.count - 1
        }
        if nameEnd == target.utf8.endIndex {
            children[position].value = newValue
        } else {
            children[position].insert(target, newValue, index: index)
        }
    }

    var json: JSONValue {
        // Go encodes maps in the order of their keys.
        let sorted = children.sorted { $0.path.utf8.lexicographicallyPrecedes($1.path.utf8) }
        let members = sorted.map { child in
            JSONMember(key: Bytes(child.path.utf8.dropFirst(path.utf8.count + 1)), value: child.json)
        }
        return .object([
            JSONMember("Path", .string(text: path.isEmpty ? "/" : path)),
            JSONMember("CreatedIndex", .number(index)),
            JSONMember("ModifiedIndex", .number(index)),
            JSONMember("ExpireTime", .string(text: "0001-01-01T00:00:00Z")),
            JSONMember("Value", .string(value ?? [])),
            JSONMember("Children", value == nil ? .object(members) : .null),
        ])
    }
}

/// The last 1,000 changes of a version 2 store, in a ring buffer.
private struct V2StoreHistory {
    private static let capacity = 1000
    private var events: [JSONValue] = []
    private var lastIndex = 0

    mutating func append(action: String, path: String, value: Bytes, index: Int) {
        let node: JSONValue = .object([
            JSONMember("key", .string(text: path)), JSONMember("value", .string(value)),
            JSONMember("modifiedIndex", .number(index)), JSONMember("createdIndex", .number(index)),
        ])
        events.append(.object([JSONMember("action", .string(text: action)), JSONMember("node", node)]))
        lastIndex = index
    }

    var json: JSONValue {
        let size = min(events.count, V2StoreHistory.capacity)
        let back = events.count % V2StoreHistory.capacity
        let front = events.count > V2StoreHistory.capacity ? back : 0
        var ring = [JSONValue](repeating: .null, count: V2StoreHistory.capacity)
        for (position, event) in events.enumerated().suffix(size) { ring[position % V2StoreHistory.capacity] = event }
        let queue: JSONValue = .object([
            JSONMember("Events", .array(ring)), JSONMember("Size", .number(size)), JSONMember("Front", .number(front)),
            JSONMember("Back", .number(back)), JSONMember("Capacity", .number(V2StoreHistory.capacity)),
        ])
        // Each index has exactly one change, so the index of the oldest change can be computed.
        let startIndex = events.isEmpty ? 0 : lastIndex - size + 1
        return .object([
            JSONMember("Queue", queue), JSONMember("StartIndex", .number(startIndex)),
            JSONMember("LastIndex", .number(lastIndex)),
        ])
    }
}
