import Glibc
import Platform
import Testing

/// Returns the number of page faults that this thread causes when it uses 4 MiB of the heap for the third time.
/// It does not use `#expect`, whose allocations would divide the free blocks.
private func faultCountOfReuse() -> Int {
    func faultCount() -> Int {
        var usage = rusage()
        // 1 is RUSAGE_THREAD, which Swift does not import.
        precondition(getrusage(1, &usage) == 0)
        return usage.ru_minflt
    }
    func use() {
        let byteCount = 1 << 20
        let blocks = (0..<4).map { _ in malloc(byteCount)! }
        for block in blocks { memset(block, 1, byteCount) }
        // Read the memory, so that the compiler cannot remove the writes.
        precondition(blocks.allSatisfy { $0.load(fromByteOffset: byteCount - 1, as: UInt8.self) == 1 })
        for block in blocks { free(block) }
    }
    use()
    use()
    let before = faultCount()
    use()
    return faultCount() - before
}

/// The test runs in a separate process, because other threads would change the heap.
@Suite struct FreedMemoryTests {
    @Test func freedMemoryIsReused() async {
        await #expect(processExitsWith: .success) {
            FreedMemory.keepForReuse()
            // Memory from the system would cause a fault for each of its 1,024 pages.
            #expect(faultCountOfReuse() < 64)
        }
    }
}
