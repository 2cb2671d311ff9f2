import Testing

@testable import Platform

@Suite struct SystemMemoryTests {
    @Test func limitsOfContainersAreRead() {
        #expect(SystemMemory.limit(in: "536870912\n") == 512 << 20)
        #expect(SystemMemory.limit(in: "max\n") == nil && SystemMemory.limit(in: "") == nil)
    }

    @Test func theMachineHasMemory() {
        #expect(SystemMemory.byteCount() > 64 << 20)
    }

    @Test func theGroupOfTheProcessAndItsParentsCanHaveALimit() {
        #expect(
            SystemMemory.limitFiles(ofGroups: "5:cpu:/other\n4:memory:/docker\n0::/system.slice/etcd.service\n") == [
                "/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/system.slice/memory.max",
                "/sys/fs/cgroup/system.slice/etcd.service/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/docker/memory.limit_in_bytes",
            ])
        #expect(SystemMemory.limitFiles(ofGroups: "") == SystemMemory.limitFiles(ofGroups: "0::/\n"))
    }
}
