internal import EtcdMessages
internal import Primitives

/// Assigns revisions to a group of equal requests. Each request created at most one revision, and only after it was
/// called.
struct PossibleCreators {
    let request: HistoryOperation.Request
    /// Call times, in order, of the requests that may have created a revision but are not assigned to one.
    private var calls: [UInt64] = []
    /// The revisions created by such requests that are not assigned to one of them, with their times, in order.
    private var revisions: [(revision: Int64, time: UInt64)] = []

    init(_ request: HistoryOperation.Request) {
        self.request = request
    }

    var isEmpty: Bool { calls.isEmpty && revisions.isEmpty }

    /// Adds a request. Times must increase from call to call.
    mutating func addCall(at time: UInt64) {
        calls.append(time)
    }

    /// Adds a revision that was created by such a request.
    mutating func addRevision(_ revision: Int64, at time: UInt64) throws(Mismatch) {
        revisions.append((revision, time))
        try check()
    }

    /// Assigns a revision to the request that was called at `time`. Returns false if no such request created it after
    /// that time, or if it is already assigned.
    mutating func claim(_ revision: Int64, calledAt time: UInt64) throws(Mismatch) -> Bool {
        guard let position = revisions.lastIndex(where: { $0.revision == revision }), revisions[position].time > time
        else {
            return false
        }
        revisions.remove(at: position)
        try createdNone(calledAt: time)
        return true
    }

    /// Records that the request called at `time` created no revision.
    mutating func createdNone(calledAt time: UInt64) throws(Mismatch) {
        if let position = calls.lastIndex(of: time) { calls.remove(at: position) }
        try check()
    }

    /// Checks that each revision can be assigned to a different request that was called before (Hall's condition, for
    /// intervals without an end).
    private func check() throws(Mismatch) {
        var callCount = 0
        for (number, (revision, time)) in revisions.enumerated() {
            while callCount < calls.count, calls[callCount] < time { callCount += 1 }
            guard callCount > number else {
                throw Mismatch("no known write created revision \(revision)")
            }
        }
    }
}

extension HistoryOperation.Request {
    /// A hash that is the same for equal requests.
    var groupHash: UInt64 {
        var hash = SearchHash()
        switch self {
        case .put(let request):
            hash.mix(request.key)
            hash.mix(request.value)
        case .deleteRange(let request):
            hash.mix(request.key)
            hash.mix(request.rangeEnd)
        case .range(let request): hash.mix(request.key)
        case .txn(let request):
            hash.mix(UInt64(request.success.count))
            for operation in request.success + request.failure {
                if case .put(let put) = operation.request { hash.mix(put.value) }
            }
            for compare in request.compare { hash.mix(compare.key) }
        case .leaseRevoke(let request): hash.mix(UInt64(bitPattern: request.id))
        case .compact(let request): hash.mix(UInt64(bitPattern: request.revision))
        }
        return hash.value
    }
}
