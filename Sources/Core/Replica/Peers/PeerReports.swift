package import Apply
package import EtcdMessages
package import HTTPMessages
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

/// The response of `/raft/probing`. It shows that a member is alive and contains its time, so that others can measure
/// the clock difference (etcd v3.6 `server/etcdserver/api/rafthttp/probing_status.go`).
package struct ProbingReport: Equatable, Sendable {
    /// Nanoseconds since 1970.
    package var unixNanoseconds: Int64

    package init(unixNanoseconds: Int64) {
        self.unixNanoseconds = unixNanoseconds
    }

    package var response: HTTPResponse { HTTPResponse(200, fields: [.plainText], body: body) }

    package var body: Bytes {
        JSONValue.object([JSONMember("OK", .bool(true)), JSONMember("Now", .string(text: date))]).encoded()
            + [UInt8(ascii: "\n")]
    }

    /// Parses a response. Returns nil if it is invalid or does not report `OK`.
    package init?(_ body: Bytes) {
        guard let json = try? JSONValue.parse(body), json[field: "OK"]?.boolValue == true,
            let date = json[field: "Now"]?.stringValue, let nanoseconds = Self.parse(date)
        else { return nil }
        unixNanoseconds = nanoseconds
    }

    // MARK: RFC 3339

    /// The date in UTC, without trailing zeros in the fraction of the second.
    private var date: String {
        let (seconds, nanoseconds) = CivilDate.divide(unixNanoseconds, by: 1_000_000_000)
        let date = CivilDate(unixSeconds: seconds)
        var fraction = nanoseconds == 0 ? "" : "." + CivilDate.padded(nanoseconds, 9)
        while fraction.hasSuffix("0") { fraction.removeLast() }
        let (month, day) = (CivilDate.padded(date.month, 2), CivilDate.padded(date.day, 2))
        return "\(CivilDate.padded(date.year, 4))-\(month)-\(day)T\(date.clock)\(fraction)Z"
    }

    /// Parses a date such as `2006-01-02T15:04:05.999999999+07:00`. Returns nil if it is invalid or out of range.
    private static func parse(_ text: Bytes) -> Int64? {
        let pattern = Bytes(text: "0000-00-00T00:00:00")
        guard text.count > pattern.count, text.count <= 64 else { return nil }
        for (byte, expected) in zip(text, pattern) {
            guard expected == UInt8(ascii: "0") ? isDigit(byte) : byte == expected else { return nil }
        }
        func number(_ range: Range<Int>) -> Int64 { text[range].reduce(0) { $0 * 10 + Int64($1 - 0x30) } }
        var position = pattern.count
        var nanoseconds: Int64 = 0
        if text[position] == UInt8(ascii: ".") {
            let digits = text[(position + 1)...].prefix { isDigit($0) }
            guard !digits.isEmpty else { return nil }
            for index in 0..<9 {
                nanoseconds = nanoseconds * 10
                if index < digits.count { nanoseconds += Int64(digits[digits.startIndex + index] - 0x30) }
            }
            position = digits.endIndex
        }
        guard let offset = offsetSeconds(text[position...]), (1...12).contains(number(5..<7)) else { return nil }
        let time = number(11..<13) * 3600 + number(14..<16) * 60 + number(17..<19)
        let date = CivilDate(year: number(0..<4), month: number(5..<7), day: number(8..<10), second: time)
        let seconds = date.unixSeconds - offset
        let (scaled, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
        let (sum, isTooLate) = scaled.addingReportingOverflow(nanoseconds)
        return overflow || isTooLate ? nil : sum
    }

    /// Parses a time zone: `Z` or an offset such as `+07:00`.
    private static func offsetSeconds(_ text: ArraySlice<UInt8>) -> Int64? {
        let zone = Bytes(text)
        if zone == [UInt8(ascii: "Z")] { return 0 }
        guard zone.count == 6, zone[0] == UInt8(ascii: "+") || zone[0] == UInt8(ascii: "-"), isDigit(zone[1]),
            isDigit(zone[2]), zone[3] == UInt8(ascii: ":"), isDigit(zone[4]), isDigit(zone[5])
        else { return nil }
        let hours = Int64(zone[1] - 0x30) * 10 + Int64(zone[2] - 0x30)
        let seconds = hours * 3600 + (Int64(zone[4] - 0x30) * 10 + Int64(zone[5] - 0x30)) * 60
        return zone[0] == UInt8(ascii: "-") ? -seconds : seconds
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) }
}
