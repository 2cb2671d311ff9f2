internal import Apply
internal import ClientAPI
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import SimulatedPlatform
internal import Store

/// The state of a member right after its start.
struct RecoveredState {
    let revision: Int64
    let compactedRevision: Int64
    /// Granted time to live of each lease, in seconds.
    let leases: [LeaseID: Int64]
    let records: [KeyValue]

    init(_ node: Node) throws(SimulationFailure) {
        let lessor = node.applier.leases
        try self.init(
            node.mvcc, leases: lessor.leaseIDs.reduce(into: [:]) { $0[$1] = lessor.lease($1)?.grantedTTLSeconds })
    }

    /// Reads the state of a store. The leases are not part of it and are passed separately.
    init(_ mvcc: MVCCStore, leases: [LeaseID: Int64] = [:]) throws(SimulationFailure) {
        revision = mvcc.currentRevision
        compactedRevision = mvcc.compactedRevision
        self.leases = leases
        var request = RangeRequest()
        request.key = [0]
        request.rangeEnd = [0]
        do {
            var cursor = try mvcc.openRange(request)
            while try !mvcc.step(&cursor, budget: .unbounded) {}
            records = try RangeResponse(decoding: cursor.response.body).kvs
        } catch {
            throw SimulationFailure("the recovered store cannot be read: \(error)")
        }
    }

    /// Reads the state in a snapshot that a client received: a copy of the backend file, followed by its digest.
    ///
    /// - Throws: If the digest or the file is not valid.
    init(snapshot bytes: Bytes) throws(SimulationFailure) {
        let file = Bytes(bytes.dropLast(SHA256.byteCount))
        guard bytes.count > SHA256.byteCount, SHA256.digest(file).elementsEqual(bytes[file.count...]) else {
            throw SimulationFailure("a snapshot has the wrong digest")
        }
        try self.init(file: file)
    }

    /// Reads the state in a copy of a backend file.
    ///
    /// - Throws: If the file is not valid.
    init(file bytes: Bytes) throws(SimulationFailure) {
        do {
            let disk = SimulatedDisk()
            disk.placeDirectory("/data")
            disk.place(bytes, at: "/data/db")
            let store = try Store.open(disk: disk, path: "/data/db")
            defer { store.close() }
            try store.check()
            try self.init(try MVCCStore(store: store))
        } catch {
            throw SimulationFailure("a snapshot is no sound file: \(error)")
        }
    }

    func matches(_ model: KeyValueModel) -> Bool {
        // A compaction to revision 0 removes nothing, and etcd forgets it if the member restarts before it was
        // executed.
        model.revision == revision && max(0, model.compactedRevision) == max(0, compactedRevision)
            && holdsRecords(of: model) && model.leases == leases
    }

    /// Returns whether the model has the same keys and values.
    func holdsRecords(of model: KeyValueModel) -> Bool { model.records([0], [0], at: revision) == records }
}

/// A member that was restarted after a crash, and the state it recovered.
struct Recovery {
    let member: SimulatedMember
    let state: RecoveredState

    init(disk: SimulatedDisk, clock: SimulatedClock, settings: SimulationSettings) throws(SimulationFailure) {
        do throws(NodeError) {
            member = try SimulatedMember(
                disk: disk, clock: clock, settings: settings.nodeSettings(),
                gateway: .init(percent: settings.gatewayPercent))
        } catch {
            throw SimulationFailure("the member does not start again: \(error)")
        }
        try RestartAudit.check(member, settings.nodeSettings())
        member.settle()
        if let error = member.stopError { throw SimulationFailure("the member stopped as it started: \(error)") }
        state = try RecoveredState(member.node)
    }

    /// Checks that the member serves requests: a put must succeed at the next revision.
    func serves() throws(SimulationFailure) {
        var request = PutRequest()
        request.key = Bytes(text: "afterwards")
        let number = CallNumber(rawValue: .max)
        member.call(.put, request, number)
        for _ in 0..<1000 {
            if let result = try member.takeResults().first(where: { $0.number == number })?.result {
                guard case .success(let response) = result, response.revision == state.revision + 1 else {
                    throw SimulationFailure("unexpected result of a put after the start: \(result)")
                }
                return
            }
            guard let actor = member.runnableActors.first else { break }
            member.run(actor)
        }
        throw SimulationFailure("no response to a put after the start")
    }
}
