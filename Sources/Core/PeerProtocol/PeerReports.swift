package import Apply
package import EtcdMessages
package import Primitives

/// JSON bodies of peer requests and responses, in the format of Go's `encoding/json`.
package enum PeerReports {
    // MARK: Members

    /// Returns the response body of `/members` and `/members/promote`.
    package static func members(_ members: [ClusterMember]) -> Bytes {
        JSONValue.array(members.map(\.json)).encoded() + [UInt8(ascii: "\n")]
    }

    /// Parses the response body of `/members`. Returns nil if it is invalid.
    package static func readMembers(_ body: Bytes) -> [ClusterMember]? {
        guard let json = try? JSONValue.parse(body), let values = json.arrayValue else { return nil }
        var members: [ClusterMember] = []
        for value in values {
            guard let member = ClusterMember(json: value) else { return nil }
            members.append(member)
        }
        return members
    }

    // MARK: Hashes

    /// Returns the response body of `/members/hashkv`. Fields with the value 0 are omitted.
    package static func hash(_ report: KeyspaceHash) -> Bytes {
        var fields: [JSONMember] = []
        let revision = report.headerRevision == 0 ? [] : [JSONMember("revision", .number(report.headerRevision))]
        fields.append(JSONMember("header", .object(revision)))
        if report.hash != 0 { fields.append(JSONMember("hash", .number(report.hash))) }
        if report.compactRevision != 0 {
            fields.append(JSONMember("compact_revision", .number(report.compactRevision)))
        }
        if report.hashRevision != 0 { fields.append(JSONMember("hash_revision", .number(report.hashRevision))) }
        return JSONValue.object(fields).encoded()
    }

    /// Parses the response body of `/members/hashkv`. Returns nil if it is invalid.
    package static func readHash(_ body: Bytes) -> KeyspaceHash? {
        guard let json = try? JSONValue.parse(body), case .object = json else { return nil }
        guard let revision = number(json[field: "header"]?[field: "revision"]), let hash = number(json[field: "hash"]),
            let hash = UInt32(exactly: hash), let compactRevision = number(json[field: "compact_revision"]),
            let hashRevision = number(json[field: "hash_revision"])
        else { return nil }
        return KeyspaceHash(
            hash: hash, compactRevision: compactRevision, hashRevision: hashRevision, headerRevision: revision)
    }

    /// Returns the request body of `/members/hashkv`, which is a GET request with a body.
    package static func hashRequest(revision: Int64) -> Bytes {
        JSONValue.object(revision == 0 ? [] : [JSONMember("revision", .number(revision))]).encoded()
    }

    /// Parses the request body of `/members/hashkv`. Returns nil if it is invalid.
    package static func readHashRequest(_ body: Bytes) -> Int64? {
        // Go's `encoding/json` treats null as an empty struct.
        guard let json = try? JSONValue.parse(body) else { return nil }
        if case .null = json { return 0 }
        guard case .object = json else { return nil }
        return number(json[field: "revision"])
    }

    /// Returns an integer, 0 if the value is missing, or nil if the value has another type.
    private static func number(_ value: JSONValue?) -> Int64? {
        switch value {
        case nil, .some(.null): 0
        case .some(let value): value.int64Value
        }
    }
}
