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
