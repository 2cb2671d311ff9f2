import Glibc
import Testing
import martlet_bench

@Suite struct ProcessUsageTests {
    @Test func usageOfSeveralProcessesIsAdded() throws {
        let one = try #require(ProcessUsage(processes: [getpid()]))
        let two = try #require(ProcessUsage(processes: [getpid(), getpid()]))
        #expect(one.anonymousByteCount > 0)
        #expect(two.cpuNanoseconds >= 2 * one.cpuNanoseconds)
        #expect(two.peakByteCount >= 2 * one.peakByteCount)
    }

    @Test func missingProcessesHaveNoUsage() {
        #expect(ProcessUsage(processes: []) == nil)
        // Greater than the maximum process ID.
        #expect(ProcessUsage(processes: [getpid(), 1 << 23]) == nil)
    }
}
