package import Environment
internal import Primitives
package import SimulatedPlatform

/// A fixed workload that is tested with a power failure and with an error at every disk call, as SQLite is tested
/// (sqlite.org/testing.html, "I/O error testing" and "crash testing").
package struct CrashEverywhere: Equatable, Sendable {
    /// The result of a test.
    package struct Outcome: Sendable {
        /// Number of disk calls with a fault.
        package var operationCount = 0
        /// Number of restarts after a fault. After each of them, the member served requests.
        package var recoveryCount = 0
        /// Number of those disk calls during which a single member was committing to its backend file.
        package var commitOperationCount = 0
        /// Hash of all disks on which a member was restarted.
        package var hash = TraceHash()

        mutating func started(on disk: SimulatedDisk) {
            recoveryCount += 1
            hash.mix(disk.traceHash.value)
        }
    }

    /// The policies used at each disk call. Random policies make new decisions for each call.
    package static let policies: [CrashPolicy] = [
        .loseAllUnsynced, .keepAll, .latestOnly, .random(survivalPercent: 50), .torn,
    ]

    package let workload: FixedWorkload
    /// Determines the keys and values, the order of events, and the changes that survive crashes.
    let seed: UInt64
    var requestCount: Int
    /// Numbers of the first and the last disk call with a fault.
    package var firstPoint = 1
    /// See `firstPoint`.
    package var lastPoint = 1_000_000

    package init(_ workload: FixedWorkload, seed: UInt64) {
        self.workload = workload
        self.seed = seed
        requestCount = workload.settings == nil ? 6 : 60
    }

    private var settings: SimulationSettings? {
        var settings = workload.settings
        settings?.requestCount = requestCount
        return settings
    }

    func includes(_ point: Int) -> Bool { point >= firstPoint && point <= lastPoint }

    /// Before every disk call of a run, clones the disk with each policy and starts a member on the clone.
    package func crash() throws(SimulationFailure) -> Outcome {
        guard let settings else { return try crashInstallation() }
        var outcome = Outcome()
        var failure: SimulationFailure?
        var entropy = SeededEntropy(seed: seed)
        let disk = SimulatedDisk(seed: seed)
        var simulation: Simulation?
        disk.beforeOperation = { [unowned disk] number, operation in
            guard failure == nil, includes(number) else { return }
            outcome.operationCount += 1
            if simulation?.isCommitting == true { outcome.commitOperationCount += 1 }
            for policy in Self.policies {
                let clone = disk.crashClone(policy, entropy: &entropy)
                do throws(SimulationFailure) {
                    try Simulation.recover(on: clone, from: simulation, settings: settings)
                    outcome.started(on: clone)
                } catch {
                    failure = error.at("power lost before call \(number), \(operation); \(policy)")
                    return
                }
            }
        }
        defer { disk.beforeOperation = nil }
        let running = try Simulation(seed: seed, settings: settings, disk: disk)
        simulation = running
        _ = try running.run()
        if let failure { throw failure }
        return outcome
    }

    /// Repeats a run with an error at the first disk call, at the second, and so on, until the run has fewer calls.
    /// After each error, simulates a power failure and starts a member on what each policy leaves.
    package func fail(_ kind: DiskError.Kind) throws(SimulationFailure) -> Outcome {
        guard let settings else { return try failInstallation(kind) }
        var outcome = Outcome()
        var number = firstPoint
        while includes(number) {
            let disk = SimulatedDisk(seed: seed)
            disk.inject(.fail(kind), at: number)
            do throws(SimulationFailure) {
                let starts = try Simulation.recoveries(seed: seed, settings: settings, disk: disk)
                for start in starts { outcome.started(on: start) }
            } catch {
                throw error.at("call \(number) failed with \(kind)")
            }
            if disk.operationCount < number { break }
            outcome.operationCount += 1
            number += 1
        }
        return outcome
    }
}

extension SimulationFailure {
    /// Returns the failure with a description of the operation at which it occurred.
    func at(_ index: String) -> SimulationFailure {
        var failure = self
        failure.text = "\(index): \(text)"
        return failure
    }
}

/// Workloads that are tested with a power failure and with an error at every disk call.
package enum FixedWorkload: String, CaseIterable, Sendable {
    case puts, transactions, compactions, defragmentation
    /// A leader sends a snapshot to a member that has fallen behind (`InstallationRun`).
    case installation
    case largeValues, deletes, segments
    /// Like `installation`, but the log of the member that has fallen behind is longer than the leader's. Its
    /// additional entries were never committed.
    case installationOverLog

    /// Parameters of the simulation of a single member; nil for workloads with two members.
    package var settings: SimulationSettings? {
        var settings = SimulationSettings()
        settings.crashCount = 0
        settings.clientCount = 4
        settings.commitChangeCount = 12
        settings.snapshotEntryCount = 1000
        settings.greatestValueByteCount = 200
        settings.mix = WorkloadMix(put: 60, deleteRange: 5, compareAndPut: 20, compact: 0, range: 15)
        switch self {
        case .puts: break
        case .transactions:
            settings.mix = WorkloadMix(put: 5, deleteRange: 5, compareAndPut: 80, compact: 0, range: 10)
        case .largeValues: settings.greatestValueByteCount = 60_000
        case .deletes: settings.mix = WorkloadMix(put: 50, deleteRange: 40, compareAndPut: 5, compact: 0, range: 5)
        case .compactions:
            settings.keyCount = 3
            settings.mix = WorkloadMix(put: 60, deleteRange: 15, compareAndPut: 0, compact: 20, range: 5)
        case .defragmentation:
            settings.mix = WorkloadMix(put: 60, deleteRange: 25, compareAndPut: 5, compact: 8, range: 2)
            settings.greatestValueByteCount = 30_000
            settings.maintenancePercent = 6
        case .segments:
            settings.segmentByteCount = 4_000
            settings.snapshotEntryCount = 10
        case .installation, .installationOverLog: return nil
        }
        return settings
    }
}
