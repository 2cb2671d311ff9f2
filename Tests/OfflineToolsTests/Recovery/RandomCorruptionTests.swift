import Environment
import Node
import OfflineTools
import Primitives
import SimulatedPlatform
import Testing

/// Damages a data directory at random. A member must reject the directory or have all its data, and the check must name
/// each file whose damage matters.
@Suite struct RandomCorruptionTests {
    /// The effect of a corruption on the member.
    enum Effect: Hashable {
        /// The member does not start.
        case rejected
        /// The member starts with all its data.
        case harmless
        /// The member starts without its last changes. A single machine cannot detect this if nothing else refers to
        /// the lost entries.
        case endLost
        case wrongData
    }

    /// The sample directory: its disk, an earlier state of it, and what clients must read.
    struct Sample {
        let disk: SimulatedDisk
        let older: SimulatedDisk
        let state: SampleMember.State

        init() throws {
            let member = try SampleMember()
            try member.fill(seed: 1, count: 250)
            older = SampleMember.stoppedDisk(member.disk)
            try member.fill(seed: 2, count: 60)
            // The last changes are only in the log.
            for number in 0..<5 { try member.put("last \(number)", [1]) }
            disk = SampleMember.stoppedDisk(member.disk)
            state = try member.state()
        }
    }

    private static func effect(on disk: SimulatedDisk, _ sample: Sample) throws -> Effect {
        do {
            let member = try SampleMember(disk: disk)
            defer { member.close() }
            let state = try member.state()
            if state == sample.state { return .harmless }
            return state.revision < sample.state.revision ? .endLost : .wrongData
        } catch is NodeError {
            return .rejected
        }
    }

    @Test func fiveHundredCorruptionsAreFoundOrHarmless() throws {
        let sample = try Sample()
        var counts: [Effect: Int] = [:]
        var seed: UInt64 = 0
        while counts.values.reduce(0, +) < 500 {
            seed += 1
            var entropy = SeededEntropy(seed: seed)
            let disk = SampleMember.stoppedDisk(sample.disk)
            guard let corruption = RandomCorruption(disk, older: sample.older, &entropy) else { continue }
            let report = try DirectoryCheckTests.check(disk)
            let effect = try Self.effect(on: disk, sample)
            counts[effect, default: 0] += 1
            let errors = report.findings.filter { $0.severity == .error }
            let comment = Comment(rawValue: "seed \(seed): \(corruption): \(effect), \(report.text)")
            switch effect {
            case .rejected:
                #expect(
                    errors.contains { $0.file.hasPrefix(corruption.file) || corruption.file.hasPrefix($0.file) },
                    comment)
            case .harmless: break
            case .endLost: #expect(corruption.file.hasPrefix("member/wal/") || !errors.isEmpty, comment)
            case .wrongData: Issue.record(comment)
            }
        }
        #expect(counts[.endLost, default: 0] < 10, "\(counts)")
        #expect(counts[.rejected, default: 0] > 100 && counts[.harmless, default: 0] > 50, "\(counts)")
    }

    @Test func aRepairWithoutErrorsHasAllData() throws {
        let sample = try Sample()
        var completeCount = 0
        for seed in UInt64(2000)..<2120 {
            var entropy = SeededEntropy(seed: seed)
            let disk = SampleMember.stoppedDisk(sample.disk)
            guard let corruption = RandomCorruption(disk, older: sample.older, &entropy) else { continue }
            let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: "/data"))
            defer { check.close() }
            guard check.report.errorCount > 0, let report = try? DirectoryRepair(of: check, to: "/repaired").run(),
                report.errorCount == 0
            else { continue }
            try disk.removeTree("/data")
            try disk.rename("/repaired", to: "/data")
            #expect(try Self.effect(on: disk, sample) == .harmless, "seed \(seed): \(corruption)")
            completeCount += 1
        }
        #expect(completeCount > 5)
    }

    /// The database of a real etcd has no page checksums. The check must still name it whenever a member does not
    /// start.
    @Test func aDatabaseWithoutChecksumsIsNamed() throws {
        let sample = try Sample()
        sample.disk.lose("/data/member/snap/db.checksums")
        var rejectedCount = 0
        for seed in UInt64(1000)..<1060 {
            var entropy = SeededEntropy(seed: seed)
            let disk = SampleMember.stoppedDisk(sample.disk)
            guard let corruption = RandomCorruption(disk, older: sample.older, &entropy) else { continue }
            let report = try DirectoryCheckTests.check(disk)
            guard try Self.effect(on: disk, sample) == .rejected else { continue }
            rejectedCount += 1
            #expect(report.errorCount > 0, "seed \(seed): \(corruption): \(report.text)")
        }
        #expect(rejectedCount > 10)
    }
}
