import Environment
import OfflineTools
import Primitives
import SimulatedPlatform
import Testing

@Suite struct DirectoryCheckTests {
    static func check(_ disk: SimulatedDisk, directory: String = "/data") throws -> CheckReport {
        let check = try DirectoryCheck(disk: disk, files: MemberFiles(dataDirectory: directory))
        defer { check.close() }
        return check.report
    }

    private func sampleDisk() throws -> SimulatedDisk {
        let member = try SampleMember()
        try member.fill(seed: 1, count: 300)
        return SampleMember.stoppedDisk(member.disk)
    }

    @Test func aStoppedMemberHasNoProblems() throws {
        let report = try Self.check(try sampleDisk())
        #expect(report.findings == [])
        #expect(report.json[field: "errors"] == .number(0) && report.json[field: "members"] == .number(1))
    }

    @Test func theDirectoryIsNotChanged() throws {
        let disk = try sampleDisk()
        var changes: [String] = []
        disk.beforeOperation = { _, operation in
            if [.write, .sync].contains(operation.category) || operation.category == .entry && operation != .open {
                changes.append("\(operation)")
            }
        }
        _ = try Self.check(disk)
        #expect(changes == [])
    }

    @Test func aRunningMemberIsReported() throws {
        let member = try SampleMember()
        #expect(throws: RecoveryError.inUse("/data")) { try Self.check(member.disk) }
        member.close()
        #expect(try Self.check(member.disk).errorCount == 0)
    }

    @Test func anotherDirectoryIsRejected() throws {
        #expect(throws: RecoveryError.notDataDirectory("/data")) { try Self.check(SimulatedDisk()) }
    }
}
