internal import Environment
internal import Primitives

// Fault model: the behaviour that a program on this disk must handle. docs/internals/simulation.md describes it in
// detail.
//
// Guarantees:
// * After `sync` of a file succeeds, its contents and length at that moment survive every power failure.
// * After `syncDirectory` succeeds, the names in that directory survive too. Nothing else makes a name durable: a
//   synced file in an unsynced directory may disappear.
// * A 512-byte sector is written completely or not at all.
// * Changes of one name, of the names of one file, or of the length of one file become durable in the order in which
//   they were made. A rename is one change: either the old or the new name survives, never neither.
// * If only the process dies, all data it wrote is kept; its locks and mappings are released.
// * Reads return the latest written data, both through the file and through its mappings.
//
// Possible effects of a power failure (`CrashPolicy`):
// * An unsynced write survives completely, in any subset of its sectors, or not at all, independently of later writes.
// * The length of a file and its contents survive independently. A file may be too long, with zeros in place of data,
//   or too short for data that survived.
// * Unsynced changes of different names survive in any combination.
//
// Possible faults of any call at any time (`DiskFault`):
// * The call fails once, with any error. The error does not affect the next call.
// * A failed write may have written any number of whole sectors from its start, or everything. This includes writes
//   that fail because the disk is full: its capacity (`capacityByteCount`) is limited and can change while a program
//   runs.
// * A failed sync makes some changes durable and loses the others permanently, even if it is repeated, while reads
//   still return them: Linux marks pages clean after a write error.
// * A write reports success but is lost, or is written to another offset of its file. Syncs do not detect this.
// * The call takes as long as `DiskLatency` draws for it, occasionally a thousand times longer than usual. The disk
//   only accumulates these durations; the simulation of the machine advances the clock.
//
// Possible damage to stored data, independent of calls (`flipBit`, `replace`, `lose`):
// * Stored data, synced or not, changes: flipped bits, older bytes, or bytes from another offset. Reads and mappings
//   return the changed data from then on. A name can disappear, together with its file unless the file is open.
//
// Faults that are not simulated:
// * A successful sync that did not make data durable, except for writes that were lost before it.
// * Reads that return different data each time: wrong data stays the same.
// * Bytes torn within a sector, or garbage after a crash in sectors that were not being written.
// * Concurrent calls: each call completes before the next one starts, whichever thread of the machine makes it.
// * Access times, permission checks, symbolic and hard links, the blocks of sparse files (a file occupies its whole
//   length), and inode quotas.

/// The disk of one simulated machine, in memory.
///
/// Calls are numbered from 1 and mixed into `traceHash`. A fault can therefore be injected into any call of a run, and
/// two runs can be compared. A clone is the state of the disk after a power failure, or after the process is killed,
/// at this moment. Clones can be created at any time and do not change this disk.
package final class SimulatedDisk: Disk, @unchecked Sendable {
    // Unchecked because the simulation is single-threaded: the disk, its files and its clones are used by one thread
    // at a time. Code that moves them to another thread must synchronize.

    /// Number of calls made so far. The next call has the number `operationCount + 1`.
    package private(set) var operationCount = 0
    /// Hash of all calls so far, including their arguments, the written bytes and the errors thrown.
    package private(set) var traceHash = TraceHash()
    /// Called before each call is executed, with its number. Tests create clones here. The closure must capture this
    /// disk as `unowned` to avoid a reference cycle.
    package var beforeOperation: ((_ number: Int, _ operation: DiskOperation) -> Void)?
    /// Capacity in bytes; nil for no limit.
    package var capacityByteCount: Int?
    /// Permission bits that `status` reports for all directories.
    package var directoryPermissions: UInt16 = 0o700
    /// Maximum size of a mapping in bytes, as with `ulimit -v`.
    package var addressSpaceByteCount = Int.max
    /// Space occupied by files, in bytes. Each file occupies whole pages of 4096 bytes.
    package private(set) var usedByteCount = 0
    /// True after a power failure.
    package private(set) var hasCrashed = false

    private var countByOperation = [Int](repeating: 0, count: DiskOperation.allCases.count)
    private var faults: [Int: DiskFault] = [:]
    private var faultsAtNext: [DiskOperation: (fault: DiskFault, path: String, leastOffset: Int)] = [:]
    /// Triggered faults that `takeTriggeredFaults` has not returned yet.
    private var triggeredFaults: [TriggeredFault] = []
    /// Latency distribution of calls; nil if calls take no time.
    package var latency: DiskLatency?
    private var busyNanoseconds: UInt64 = 0
    /// Random numbers that decide which part of a failed call takes effect.
    var faultEntropy: SeededEntropy
    let root: DirectoryNode
    var pendingEntries: [EntryChange] = []
    private var lastNodeNumber: Int
    private var lastHandle = 0

    /// Creates an empty disk. The seed decides which parts of failed writes and syncs take effect.
    package init(seed: UInt64 = 0, capacityByteCount: Int? = nil) {
        faultEntropy = SeededEntropy(seed: seed)
        self.capacityByteCount = capacityByteCount
        root = DirectoryNode(number: 0)
        lastNodeNumber = 0
    }

    /// Creates a disk with this directory tree, which was copied from `original`.
    init(root: DirectoryNode, pendingEntries: [EntryChange], of original: SimulatedDisk) {
        // Copies the generator, because creating a clone must not change the run.
        faultEntropy = original.faultEntropy
        capacityByteCount = original.capacityByteCount
        self.root = root
        self.pendingEntries = pendingEntries
        lastNodeNumber = original.lastNodeNumber
        for file in reachableNodes().files where file.isLinked { usedByteCount += file.occupiedByteCount }
    }

    // MARK: Faults

    /// Injects a fault into the call with this number.
    ///
    /// - Precondition: The call has not been made yet.
    package func inject(_ fault: DiskFault, at number: Int) {
        assertAlways(number > operationCount, "a fault for a call that was already made")
        faults[number] = fault
    }

    /// Injects a fault into the next call of this operation.
    ///
    /// - Parameters:
    ///   - path: Restricts the fault to this file, or to the files in this directory; empty for all files.
    ///   - leastOffset: Minimum file offset of the call, in bytes.
    package func inject(
        _ fault: DiskFault, atNext operation: DiskOperation, under path: String = "", leastOffset: Int = 0
    ) {
        faultsAtNext[operation] = (fault, path, leastOffset)
    }

    /// True if an injected fault has not been triggered yet.
    package var hasFaults: Bool { !faults.isEmpty || !faultsAtNext.isEmpty }

    /// A fault that was triggered.
    package struct TriggeredFault: Sendable {
        package let fault: DiskFault
        package let operation: DiskOperation
        package let path: String
    }

    /// Returns the faults triggered since the previous call of this function.
    package func takeTriggeredFaults() -> [TriggeredFault] {
        defer { triggeredFaults = [] }
        return triggeredFaults
    }

    /// Returns the duration of all disk calls since the previous call of this function, in nanoseconds.
    package func takeBusyNanoseconds() -> UInt64 {
        defer { busyNanoseconds = 0 }
        return busyNanoseconds
    }

    /// Removes all faults that were not triggered yet.
    package func removeFaults() {
        faults = [:]
        faultsAtNext = [:]
    }

    /// Returns the number of calls of this operation.
    package func count(of operation: DiskOperation) -> Int {
        countByOperation[Int(operation.rawValue)]
    }

    /// Simulates a power failure: all later calls fail.
    package func crash() {
        hasCrashed = true
    }

    /// Starts a call: numbers and traces it, and returns the fault to simulate, if any.
    ///
    /// - Throws: Only `DiskError.Kind.crashed`, after a power failure.
    func begin(
        _ operation: DiskOperation, path: @autoclosure () -> String, _ first: Int = 0, _ second: Int = 0
    ) throws(DiskError) -> DiskFault? {
        operationCount += 1
        if let beforeOperation { beforeOperation(operationCount, operation) }
        countByOperation[Int(operation.rawValue)] += 1
        traceHash.mix(UInt64(operation.rawValue))
        traceHash.mix(first)
        traceHash.mix(second)
        var fault: DiskFault?
        if !faults.isEmpty { fault = faults.removeValue(forKey: operationCount) }
        if fault == nil, !faultsAtNext.isEmpty { fault = takeFault(operation, path(), offset: second) }
        latency?.spend(on: operation, &busyNanoseconds)
        if case .crash = fault { hasCrashed = true }
        if hasCrashed { throw failure(.crashed, operation, path()) }
        if let fault {
            triggeredFaults.append(TriggeredFault(fault: fault, operation: operation, path: path()))
            switch fault {
            case .dropWrite, .misdirectWrite:
                assertAlways(operation == .write, "a fault for writes at call \(operationCount), a \(operation)")
            case .fail, .crash: break
            }
        }
        return fault
    }

    private func takeFault(_ operation: DiskOperation, _ path: String, offset: Int) -> DiskFault? {
        guard let waiting = faultsAtNext[operation], offset >= waiting.leastOffset,
            waiting.path.isEmpty || path == waiting.path || path.hasPrefix(waiting.path + "/")
        else {
            return nil
        }
        faultsAtNext[operation] = nil
        return waiting.fault
    }

    /// Starts a call that fails completely or not at all, and throws its fault.
    func beginWhole(
        _ operation: DiskOperation, path: @autoclosure () -> String, _ first: Int = 0, _ second: Int = 0
    ) throws(DiskError) {
        if case .fail(let kind) = try begin(operation, path: path(), first, second) {
            throw failure(kind, operation, path())
        }
    }

    /// Creates an error and adds it to the trace.
    func failure(_ kind: DiskError.Kind, _ operation: DiskOperation, _ path: String) -> DiskError {
        let error = DiskError(kind, operation: "\(operation)", path: path)
        traceHash.mix("\(kind)")
        return error
    }

    func trace(_ bytes: RawSpan) { traceHash.mix(bytes) }

    func trace(_ text: String) { traceHash.mix(text) }

    func trace(_ number: Int) { traceHash.mix(number) }

    // MARK: Space

    func nextNodeNumber() -> Int {
        lastNodeNumber += 1
        return lastNodeNumber
    }

    func nextHandle() -> Int {
        lastHandle += 1
        return lastHandle
    }

    /// Returns the maximum length of a file in bytes; `Int.max` if the disk has no limit.
    func byteCountLimit(of file: FileNode) -> Int {
        guard let capacityByteCount else { return .max }
        return max(0, file.occupiedByteCount + capacityByteCount - usedByteCount)
    }

    /// Executes a change of a file and updates the occupied space.
    func changing(_ file: FileNode, _ change: () -> Void) {
        let before = file.occupiedByteCount
        change()
        usedByteCount += file.occupiedByteCount - before
    }

    /// Adds the space of a new file that already has contents.
    func occupy(_ file: FileNode) {
        usedByteCount += file.occupiedByteCount
    }

    /// Frees the space of a file that has neither a name nor an open handle.
    func releaseIfUnused(_ file: FileNode) {
        if !file.isLinked, file.openCount == 0 { usedByteCount -= file.occupiedByteCount }
    }
}
