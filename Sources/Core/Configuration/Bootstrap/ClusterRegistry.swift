internal import EtcdMessages
internal import HTTPMessages
internal import Primitives

/// Discovery of the members of a new cluster by keys in another etcd (etcd v3.6
/// `server/etcdserver/api/v3discovery/discovery.go`):
///
/// ```
/// /_etcd/registry/TOKEN/_config/size     number of members, written by the operator
/// /_etcd/registry/TOKEN/members/ID       name=URL,name=URL of a member
/// ```
///
/// If more members register, the earliest registrations determine the cluster. As in etcd, a waiting member watches
/// the registrations. It keeps the size and the first value of each registration. It must not miss a deleted
/// registration, whose member may be running.
///
/// ```
///  reading the size ──> reading the members ──────> complete
///     ^                   │       │   ^ compacted     ^
///     └───── writing <────┘ once  v   │               │     A failed request leads to a growing pause.
///                                watching ────────────┘
/// ```
struct ClusterRegistry {
    enum Step {
        case request(BootstrapRequest)
        /// All members, as `--initial-cluster` would list them.
        case complete(InitialCluster)
    }

    /// The request in progress.
    private enum Phase {
        case readingSize
        /// At the current revision, or at that of a compaction.
        case readingMembers(size: Int, revision: Int64?)
        case watching(size: Int, after: Int64)
        case writing
        case pausing(beforeWriting: Bool)
    }

    private enum Registration {
        case missing
        case written
        /// The cluster lacks members. The known ones are in the order of their registration, and complete up to
        /// `revision`.
        case waiting(size: Int, members: [KeyValue], revision: Int64)
    }

    /// Maximum size of the registrations that a waiting member keeps.
    private static let maxKeptByteCount = 16 << 20
    /// Maximum number of times that the retry delay doubles: it grows from 2 s to 256 s.
    private static let greatestDoublingCount = 8
    /// The same for a waiting member, which the others may need for their quorum: its delay grows to 8 s.
    private static let greatestWaitingDoublingCount = 3

    private let token: String
    private let id: MemberID
    private let description: String
    private var phase = Phase.pausing(beforeWriting: false)
    private var registration = Registration.missing
    /// Number of consecutive failures.
    private var failureCount = 0

    /// - Parameter description: The member, as `name=URL,name=URL`.
    init(token: String, id: MemberID, description: String) {
        self.token = token
        self.id = id
        self.description = description
    }

    /// Returns the next step.
    ///
    /// - Parameter response: The response to the request of the previous step; nil for the first step.
    mutating func advance(_ response: BootstrapResponse?, log: inout [BootstrapLogLine]) throws(BootstrapError) -> Step
    {
        switch (phase, response) {
        case (.pausing(let beforeWriting), _): return beforeWriting ? write() : read()
        case (_, .failed(let reason)): return retry(reason, &log)
        case (.readingSize, .records(let records, _)):
            guard let record = records.first else { throw failure("size key not found") }
            guard let size = Int(record.value.text), size > 0 else { throw failure("size key is bad") }
            return readMembers(size: size)
        case (.readingMembers(let size, let requested), .records(let records, let current)):
            return try decide(records, size: size, revision: requested ?? current, &log)
        case (.watching(let size, let revision), .changes(let records)):
            return try decide(records, size: size, revision: records.last?.modRevision ?? revision, &log)
        case (.watching(let size, let revision), .compacted(let oldest)):
            guard oldest > revision else { return retry(EtcdError.compacted.message, &log) }
            reached(.bootstrapRegistryCompacted)
            return readMembers(size: size, revision: Canary.registryHistorySkipped.isChosen ? nil : oldest)
        case (.writing, _):
            registration = .written
            failureCount = 0
            log.append(line(.info, "register member itself successfully", ["memberInfo": description]))
            return read()
        case (.readingSize, _), (.readingMembers, _): unreachable("the response to a read has records")
        case (.watching, _): unreachable("the response to a watch has changes")
        }
    }

    private mutating func read() -> Step {
        switch registration {
        case .missing, .written:
            phase = .readingSize
            return .request(.read(key: key("_config/size"), isPrefix: false))
        case .waiting(let size, _, let revision):
            if Canary.registryReadAfterFailure.isChosen, failureCount > 0 { return readMembers(size: size) }
            phase = .watching(size: size, after: revision)
            return .request(.watch(prefix: key("members"), startRevision: min(revision, .max - 1) + 1))
        }
    }

    private mutating func readMembers(size: Int, revision: Int64? = nil) -> Step {
        phase = .readingMembers(size: size, revision: revision)
        return .request(.read(key: key("members"), isPrefix: true, revision: revision))
    }

    private mutating func write() -> Step {
        phase = .writing
        return .request(.write(key: key("members/\(id)"), value: Bytes(text: description)))
    }

    /// Registers this member, waits for others, or completes the discovery.
    private mutating func decide(_ records: [KeyValue], size: Int, revision: Int64, _ log: inout [BootstrapLogLine])
        throws(BootstrapError) -> Step
    {
        failureCount = 0
        var members: [KeyValue] = if case .waiting(_, let known, _) = registration { known } else { [] }
        var keys = Set(members.map(\.key))
        members += records.filter { $0.value.contains(UInt8(ascii: "=")) && keys.insert($0.key).inserted }
        if !Canary.registrationOrderIgnored.isChosen { members.sort { $0.createRevision < $1.createRevision } }
        let position = members.firstIndex { $0.key == key("members/\(id)") } ?? members.count
        guard position < size else { throw failure("cluster is full") }
        if case .missing = registration { return write() }
        guard members.count >= size else {
            let byteCount = members.reduce(0) { $0 + MemoryLayout<KeyValue>.stride + $1.key.count + $1.value.count }
            guard byteCount <= Self.maxKeptByteCount else {
                throw failure("registrations exceed \(Self.maxKeptByteCount >> 20) MiB")
            }
            registration = .waiting(size: size, members: members, revision: revision)
            log.append(
                line(
                    .debug, "waiting for peers from discovery service",
                    ["clusterSize": "\(size)", "found-peers": "\(members.count)"]))
            return read()
        }
        let list = members.prefix(size).map { $0.value.text.trimmingSpaces() }.joined(separator: ",")
        log.append(line(.info, "found all needed peers from discovery service", ["cluster": list]))
        guard let cluster = try? InitialCluster(parsing: list), (try? cluster.checkURLs()) != nil else {
            throw failure("invalid peer URL")
        }
        // Members with one name would have one ID, and each of them could form a quorum with the same votes.
        guard cluster.initialMembers.count >= size else {
            throw failure("members have the same name")
        }
        return .complete(cluster)
    }

    private mutating func retry(_ reason: String, _ log: inout [BootstrapLogLine]) -> Step {
        reached(.bootstrapRegistryRetried)
        let isWriting = if case .writing = phase { true } else { false }
        let limit =
            if case .waiting = registration { Self.greatestWaitingDoublingCount } else { Self.greatestDoublingCount }
        failureCount = min(failureCount + 1, limit)
        let seconds = UInt64(1) << UInt64(failureCount)
        let step = isWriting ? "register member itself" : "cluster status check"
        log.append(
            line(
                .warning, "retry connecting to discovery service",
                ["reason": step, "backoff": "\(seconds)s", "error": reason]))
        phase = .pausing(beforeWriting: isWriting)
        return .request(.pause(nanoseconds: seconds * 1_000_000_000))
    }

    /// Joins the parts of a key like Go's `path.Join`.
    private func key(_ rest: String) -> Bytes {
        let path = Bytes(text: "/_etcd/registry/\(token)/\(rest)")
        return HTTPRequest.cleaned(path[...]) ?? path
    }

    private func failure(_ reason: String) -> BootstrapError {
        BootstrapError("failed to join discovery cluster (discovery: \(reason))")
    }

    private func line(_ level: BootstrapLogLine.Level, _ message: String, _ fields: [String: String])
        -> BootstrapLogLine
    {
        BootstrapLogLine(
            level: level, message: message, fields: fields.merging(["discovery-token": token]) { own, _ in own })
    }
}
