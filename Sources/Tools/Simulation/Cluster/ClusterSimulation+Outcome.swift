extension ClusterSimulation {
    /// The result of a run.
    package struct Outcome: Equatable, Sendable {
        /// Hash of all events. Runs with equal seeds have equal hashes.
        package var traceHash: UInt64 = 0
        /// Number of all client requests.
        package var requestCount = 0
        /// Total duration of the minutes of virtual time with enough requests and a fault, in nanoseconds
        /// (`LoadCount`).
        package var countedNanoseconds: UInt64 = 0
        package var acknowledgedWriteCount = 0
        package var readCount = 0
        /// Number of requests with an unknown outcome.
        package var unknownCount = 0
        package var watchEventCount = 0
        /// Number of faults of each kind, by name.
        package var faultCounts: [String: Int] = [:]
        /// Number of terms with a leader.
        package var electionCount = 0
        /// Number of leases that expired.
        package var expiryCount = 0
        /// Number of times that a client acquired a lock or became leader of an election.
        package var acquisitionCount = 0
        /// Number of successful changes of users, roles and permissions.
        package var userChangeCount = 0
        /// Number of tokens that clients received.
        package var tokenCount = 0
        /// Number of requests that were rejected because of their sender.
        package var denialCount = 0
        /// Number of requests that a limit rejected in a run with floods.
        package var limitedCount = 0
        /// Number of snapshots sent to members.
        package var installationCount = 0
        package var deliveredPacketCount = 0
        /// Number of times the cluster recovered from a lack of space.
        package var alarmCount = 0
        /// Number of times a core of the members reached a stable state without the others.
        package var coreCount = 0
        /// Number of processes that ended after a shutdown request.
        package var shutdownCount = 0
        package var bootstrapCount = 0
        /// Number of times two members had the same state after the same entry.
        package var comparisonCount = 0
        package var eventCount = 0
        package var virtualNanoseconds: UInt64 = 0

        package init() {}

        /// Adds the result of another run, except for its hash.
        package mutating func add(_ other: Outcome) {
            requestCount += other.requestCount
            countedNanoseconds += other.countedNanoseconds
            acknowledgedWriteCount += other.acknowledgedWriteCount
            readCount += other.readCount
            unknownCount += other.unknownCount
            watchEventCount += other.watchEventCount
            faultCounts.merge(other.faultCounts) { $0 + $1 }
            electionCount += other.electionCount
            expiryCount += other.expiryCount
            acquisitionCount += other.acquisitionCount
            userChangeCount += other.userChangeCount
            tokenCount += other.tokenCount
            denialCount += other.denialCount
            limitedCount += other.limitedCount
            installationCount += other.installationCount
            deliveredPacketCount += other.deliveredPacketCount
            alarmCount += other.alarmCount
            coreCount += other.coreCount
            comparisonCount += other.comparisonCount
            eventCount += other.eventCount
            virtualNanoseconds += other.virtualNanoseconds
        }

        /// A summary of the result.
        package var text: String {
            let faults = faultCounts.sorted { $0.key < $1.key }.map { "\($0.value) \($0.key)" }.joined(separator: ", ")
            return
                "\(requestCount) requests, \(acknowledgedWriteCount) acknowledged writes, \(readCount) reads, \(unknownCount) without an answer, "
                + "\(watchEventCount) events watched, \(expiryCount) leases expired, \(acquisitionCount) locks acquired, \(electionCount) elections, "
                + "\(installationCount) snapshots sent, \(deliveredPacketCount) packets, "
                + "\(virtualNanoseconds / 1_000_000_000) virtual seconds, of which "
                + "\(countedNanoseconds / 1_000_000_000) count; faults: \(faults)"
        }
    }
}

/// Counts the minutes of virtual time with enough requests and at least one fault.
///
/// A run with little activity tests little, however long it is (docs/simulation.md).
struct LoadCount {
    private static let minute: UInt64 = 60_000_000_000
    private var start: UInt64 = 0
    private var requestCount: UInt64 = 0
    private var faultCount = 0
    private(set) var countedNanoseconds: UInt64 = 0

    mutating func requested(now: UInt64) {
        advance(now)
        requestCount += 1
    }

    mutating func faulted(now: UInt64) {
        advance(now)
        faultCount += 1
    }

    /// Returns whether the clients must send more requests to reach the minimum in this minute, with a small reserve.
    func isBehind(now: UInt64) -> Bool {
        requestCount * 1_000_000_000 < (RunOutcome.leastOperationsASecond + 2) * (now - min(now, start))
    }

    /// Ends the phase with client requests. An incomplete minute is counted with its actual length.
    mutating func end(now: UInt64) {
        advance(now)
        close(now)
    }

    private mutating func advance(_ now: UInt64) {
        while now >= start + Self.minute { close(start + Self.minute) }
    }

    private mutating func close(_ end: UInt64) {
        let length = end - start
        if requestCount * 1_000_000_000 >= RunOutcome.leastOperationsASecond * length,
            faultCount >= RunOutcome.leastFaultsAMinute
        {
            countedNanoseconds += length
        }
        (start, requestCount, faultCount) = (end, 0, 0)
    }
}
