internal import ClientAPI
internal import Environment
internal import EtcdMessages
internal import MVCC
internal import Node
internal import Primitives
internal import SimulatedPlatform

/// Applies one kind of damage to the disk of a member with existing data, then restarts the member. This needs neither
/// a cluster nor other faults, and does not depend on a seed that draws the damage.
package enum DamageTrial {
    /// The result of a restart.
    package enum Ending: Equatable, Sendable {
        /// The member does not start. The text is its error.
        case rejected(String)
        /// The member starts and has all its data.
        case started
    }

    /// Runs a trial.
    ///
    /// - Returns: The result, or nil if the disk contains nothing that this damage applies to.
    /// - Throws: If the member does not detect damage that it must detect, or behaves incorrectly after the restart.
    package static func run(_ damage: DiskDamage, seed: UInt64) throws(SimulationFailure) -> Ending? {
        let run = try InstallationRun.prepared(seed: seed)
        var entropy = SeededEntropy(seed: seed)
        let clone = run.disks[0].crashClone(.keepAll, entropy: &entropy)
        var damaged = DamagedDisk(
            disk: clone, settings: run.settings[0], oldStore: run.earlierStore, wasCommitting: false,
            entropy: entropy.split())
        guard let applied = damaged.damage(only: damage) else { return nil }
        let member: SimulatedMember
        do throws(NodeError) {
            let clock = SimulatedClock(unixNanoseconds: 1_700_000_000_000_000_000)
            member = try SimulatedMember(disk: clone, clock: clock, settings: run.settings[0])
        } catch {
            guard error.diskErrorKind == nil, applied.expectation != .start else {
                throw SimulationFailure("after \(applied.text): \(error)")
            }
            return .rejected("\(error)")
        }
        defer { member.close() }
        guard applied.expectation != .rejection else { throw SimulationFailure("\(applied.text) was not found") }
        try RestartAudit.check(member, run.settings[0])
        member.settle()
        try run.check(member, 0)
        return .started
    }
}

/// Damages a value in the backend file of a running member, after the member has verified its page. Later writes copy
/// the page or the value. The copy must not receive a valid checksum, so the next start must fail.
struct RunningDamage {
    /// The only member of its cluster.
    let member: SimulatedMember
    let clock: SimulatedClock
    let settings: NodeSettings

    private static let key = Bytes(text: "damaged")
    /// Number of the calls, whose responses are ignored.
    private static let call = CallNumber(rawValue: 1 << 40)

    func check(_ entropy: inout SeededEntropy) throws(SimulationFailure) {
        var put = PutRequest()
        (put.key, put.value) = (Self.key, Bytes(repeating: 1, count: 1 + entropy.below(600)))
        var range = RangeRequest()
        range.key = Self.key
        member.settle()
        commit(.put, put)
        commit(.range, range)
        let file = try StoreFileAudit(member.disk.contents(of: settings.storePath) ?? [])
        guard let value = file.values.last, value.revision == member.node.mvcc.currentRevision else {
            throw SimulationFailure("the last put is not committed to the backend")
        }
        member.disk.flipBit(entropy.below(8), at: value.range.upperBound - 1, of: settings.storePath)
        if entropy.below(2) == 0 {
            (put.value, put.ignoreValue) = ([], true)
        } else {
            put.key = Bytes(text: "neighbor")
        }
        commit(.put, put)
        do throws(NodeError) {
            let disk = member.disk.crashClone(.keepAll, entropy: &entropy)
            try SimulatedMember(disk: disk, clock: clock, settings: settings).close()
        } catch {
            return
        }
        throw SimulationFailure("the damaged value at revision \(value.revision) has a valid checksum")
    }

    /// Executes a request, and waits until its effects are in the backend file or the member has stopped.
    private func commit(_ method: EtcdMethod, _ request: some EtcdMessage) {
        member.call(method, request, Self.call)
        for _ in 0..<3 {
            while member.stopError == nil, let actor = member.runnableActors.first { member.run(actor) }
            if member.stopError == nil { member.advance(nanoseconds: settings.commitIntervalNanoseconds) }
        }
    }
}

/// The kinds of damage to a snapshot file between the sender's disk and the receiver's disk. The receiver must detect
/// each of them and discard the file, and the leader then sends it again.
///
/// All other packets arrive unchanged or not at all; `SimulatedNetwork` explains why.
enum SnapshotDamage: String, CaseIterable {
    // In transit
    case bit = "snapshot: bit"
    case cut = "snapshot: cut"
    case blockRepeated = "snapshot: block repeated"
    case blockMoved = "snapshot: block moved"
    // On the receiver's disk
    case writeLost = "snapshot: lost write"
    case writeMisdirected = "snapshot: misdirected write"

    private static let blockByteCount = 4096

    /// Returns the bytes that arrive.
    func changed(_ sent: Bytes, _ entropy: inout SeededEntropy) -> Bytes {
        var bytes = sent
        guard !bytes.isEmpty else { return bytes }
        let blockCount = max(1, bytes.count / Self.blockByteCount)
        switch self {
        case .bit: bytes[entropy.below(bytes.count)] ^= 1 << UInt8(entropy.below(8))
        case .cut: bytes.removeLast(1 + entropy.below(bytes.count))
        case .blockRepeated:
            let range = block(entropy.below(blockCount), of: bytes)
            bytes.insert(contentsOf: Bytes(bytes[range]), at: range.upperBound)
        case .blockMoved:
            let (from, to) = (block(entropy.below(blockCount), of: sent), block(entropy.below(blockCount), of: sent))
            let count = min(from.count, to.count)
            bytes.replaceSubrange(to.prefix(count), with: sent[from.prefix(count)])
        case .writeLost, .writeMisdirected: break
        }
        return bytes
    }

    private func block(_ number: Int, of bytes: Bytes) -> Range<Int> {
        let start = number * Self.blockByteCount
        return start..<min(bytes.count, start + Self.blockByteCount)
    }

    /// Returns the disk fault for the write of a chunk at this file offset; nil if the write succeeds.
    func fault(at offset: Int, _ entropy: inout SeededEntropy) -> DiskFault? {
        switch self {
        case .bit, .cut, .blockRepeated, .blockMoved: nil
        case .writeLost: .dropWrite
        case .writeMisdirected: .misdirectWrite(toOffset: entropy.below(offset + 1))
        }
    }
}
