internal import Environment
internal import EtcdMessages
internal import Primitives
internal import RaftStorage
internal import SimulatedPlatform

/// A snapshot file received over the network. It is saved as the transport saves it: in chunks, durably, and only if it
/// is identical to the file that was sent.
struct ReceivedSnapshot {
    let disk: SimulatedDisk
    let clock: SimulatedClock
    let directory: String
    let message: RaftMessage
    /// The file as it was sent.
    let bytes: Bytes

    /// Saves the file. `damage` changes it in transit or while it is written.
    ///
    /// - Returns: The path of the saved file, or the reason why it was rejected.
    /// - Throws: If a damaged file was accepted.
    func save(
        _ damage: SnapshotDamage? = nil, _ entropy: inout SeededEntropy
    ) throws(SimulationFailure) -> Result<String, ReceivedDatabaseError> {
        let temporary = "\(directory)/tmp\(disk.operationCount).snap.db"
        let file = ReceivedDatabase(
            disk: disk, clock: clock, directory: directory, temporary: temporary,
            index: LogIndex(message.snapshot?.metadata.index ?? 0), maxByteCount: .max)
        let arrived = damage?.changed(bytes, &entropy) ?? bytes
        let chunkByteCount = max(4096, arrived.count / 4)
        let offsets = Array(stride(from: 0, to: arrived.count, by: chunkByteCount))
        // The first chunk is not damaged: it may contain only zeros, and losing their write would change nothing.
        let harmed = damage != nil && offsets.count > 1 ? 1 + entropy.below(offsets.count - 1) : 0
        for (number, offset) in offsets.enumerated() {
            if number == harmed, let fault = damage?.fault(at: offset, &entropy) {
                disk.inject(fault, atNext: .write, under: temporary)
            }
            file.write(Bytes(arrived[offset..<min(arrived.count, offset + chunkByteCount)]))
        }
        let isDamaged = damage != nil && disk.contents(of: temporary) != bytes
        switch file.finish(checksum: CRC32C.checksum(bytes)) {
        case .success(let written):
            guard !isDamaged else {
                throw SimulationFailure("a damaged snapshot was accepted: \(damage?.rawValue ?? "")")
            }
            return .success(written.path)
        case .failure(let error): return .failure(error)
        }
    }
}
