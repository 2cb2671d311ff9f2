internal import Environment
internal import MVCC
internal import Node
internal import Primitives
internal import SimulatedPlatform

/// The kinds of damage to a disk while its machine is off, and how the next start must detect them.
///
/// ```
/// damage                                            detected by                          expected
///   flipped bit in the log, synced records after    record checksum                      start fails
///   lost write in the log, synced records after     records after a range of zeros       start fails
///   missing log segment                             gap, or segment not needed           start fails or data is intact
///   flipped bit in a page of the backend file       stored checksum of the page          start fails
///   older version of a page                         stored checksum of the page          start fails
///   page written at the position of another         page ID, stored checksum             start fails
///   flipped bit in both meta pages                  their checksums                      start fails
///   flipped bit in the newest meta page             its checksum; the other one is used  start fails or data is intact
///   missing backend file                            its entries are missing in the log   start fails or data is intact
///   flipped bit in page checksums, or no such file  own checksum; they are recomputed    normal start
///   flipped bit in a .snap file, or no such file    the file is not needed               normal start
///   flipped bit in the index file                   own checksum; the index is rebuilt   normal start
/// ```
/// Damage that a single machine cannot detect is not included: a last log write that is lost without a trace, and a
/// changed value whose page checksum is lost too. `ClusterSimulation.spoilValue` simulates the latter; the comparison
/// of hashes between members detects it.
package enum DiskDamage: String, CaseIterable, Sendable {
    case logBit, logWriteLost, segmentLost
    case pageBit, pageLost, pageMisdirected, bothMetas, newestMeta, storeLost
    case checksumBit, checksumsLost
    case snapshotBit, snapshotLost
    case indexBit

    enum Expectation {
        /// The member must not start.
        case rejection
        /// The member must start with all its data.
        case start
        /// The member may reject the damaged disk. If it starts, all its data must be intact.
        case either
    }

    /// Damage that was applied.
    struct Applied {
        var damage: DiskDamage?
        var expectation: Expectation
        var text: String
        /// True if the member may start with an older state of the backend, which it then updates from the log.
        var storeGoesBack = false
    }
}

/// A disk to be damaged. Its machine was switched off after all writes reached the disk.
struct DamagedDisk {
    let disk: SimulatedDisk
    let settings: NodeSettings
    /// An earlier version of the backend file; nil if none was saved.
    let oldStore: Bytes?
    /// True if a backend commit was in progress when the machine was switched off.
    let wasCommitting: Bool
    var entropy: SeededEntropy

    /// Applies a random kind of damage that is possible on this disk.
    ///
    /// - Parameter kind: The only kind to apply; nil for any.
    /// - Returns: The applied damage; nil if none is possible.
    mutating func damage(only kind: DiskDamage?) -> DiskDamage.Applied? {
        if let kind { return damage(kind) }
        var kinds = DiskDamage.allCases
        while !kinds.isEmpty {
            if let applied = damage(kinds.remove(at: entropy.below(kinds.count))) { return applied }
        }
        return nil
    }

    /// Applies one kind of damage. Returns nil if the disk contains nothing it applies to.
    mutating func damage(_ kind: DiskDamage) -> DiskDamage.Applied? {
        switch kind {
        case .logBit: return flipLogBit()
        case .logWriteLost: return loseLogWrite()
        case .segmentLost: return loseSegment()
        case .pageBit: return flipPageBit()
        case .pageLost: return losePage()
        case .pageMisdirected: return misdirectPage()
        case .bothMetas, .newestMeta: return flipMeta(kind)
        case .storeLost:
            guard disk.contents(of: settings.storePath) != nil else { return nil }
            disk.lose(settings.storePath)
            return applied(kind, .either, settings.storePath, storeGoesBack: true)
        case .checksumBit: return flipBit(of: checksumsPath, kind)
        case .checksumsLost: return lose(checksumsPath, kind)
        case .snapshotBit: return aSnapshot.flatMap { flipBit(of: $0, kind) }
        case .snapshotLost: return aSnapshot.flatMap { lose($0, kind) }
        case .indexBit: return flipBit(of: IndexFile.path(of: settings.storePath), kind)
        }
    }

    private func applied(
        _ kind: DiskDamage, _ expectation: DiskDamage.Expectation, _ where: String, storeGoesBack: Bool = false
    ) -> DiskDamage.Applied {
        DiskDamage.Applied(
            damage: kind, expectation: expectation, text: "\(kind) \(`where`)", storeGoesBack: storeGoesBack)
    }

    // MARK: Whole files

    private var checksumsPath: String { settings.storePath + ".checksums" }

    private var aSnapshot: String? {
        mutating get {
            let names = disk.names(in: settings.snapDirectory).filter { $0.hasSuffix(".snap") }
            return names.isEmpty ? nil : "\(settings.snapDirectory)/\(names[entropy.below(names.count)])"
        }
    }

    private mutating func flipBit(of path: String, _ kind: DiskDamage) -> DiskDamage.Applied? {
        guard let bytes = disk.contents(of: path), !bytes.isEmpty else { return nil }
        let offset = entropy.below(bytes.count)
        disk.flipBit(entropy.below(8), at: offset, of: path)
        return applied(kind, .start, "at \(offset) of \(path)")
    }

    private func lose(_ path: String, _ kind: DiskDamage) -> DiskDamage.Applied? {
        guard disk.contents(of: path) != nil else { return nil }
        disk.lose(path)
        return applied(kind, .start, path)
    }

    // MARK: The log

    private mutating func flipLogBit() -> DiskDamage.Applied? {
        guard let log = try? LogAudit(disk, directory: settings.logDirectory),
            let number = aFrame(of: log, where: { !$0.data.isEmpty })
        else { return nil }
        let frame = log.frames[number]
        // Record checksums cover only the data. Damage to other bytes either has detectable consequences or no effect.
        let isOfData = entropy.below(4) != 0
        let range = isOfData ? frame.data : frame.range
        let offset = range.lowerBound + entropy.below(range.count)
        disk.flipBit(entropy.below(8), at: offset, of: frame.path)
        return applied(
            .logBit, isOfData ? .rejection : .either, "at \(offset) of \(frame.path), a record of type \(frame.type)")
    }

    private mutating func loseLogWrite() -> DiskDamage.Applied? {
        guard let log = try? LogAudit(disk, directory: settings.logDirectory),
            let first = aFrame(of: log, where: { $0.type == 2 })
        else { return nil }
        let frame = log.frames[first]
        var end = first
        while end < log.frames.count, log.frames[end].path == frame.path, log.frames[end].type == 2 { end += 1 }
        if end < log.frames.count, log.frames[end].path == frame.path, log.frames[end].type == 3 { end += 1 }
        guard log.isSyncedBehind(end - 1) else { return nil }
        let range = frame.range.lowerBound..<log.frames[end - 1].range.upperBound
        disk.replace(with: Bytes(repeating: 0, count: range.count), at: range.lowerBound, of: frame.path)
        return applied(.logWriteLost, .rejection, "\(range) of \(frame.path)")
    }

    /// Returns the index of a random matching record that is followed by records written after a later sync.
    private mutating func aFrame(of log: LogAudit, where isWanted: (LogAudit.Frame) -> Bool) -> Int? {
        let numbers = log.frames.indices.filter { isWanted(log.frames[$0]) && log.isSyncedBehind($0) }
        return numbers.isEmpty ? nil : numbers[entropy.below(numbers.count)]
    }

    private mutating func loseSegment() -> DiskDamage.Applied? {
        let names = disk.names(in: settings.logDirectory).filter { $0.hasSuffix(".wal") }
        // A missing last segment cannot be detected: the log looks as if it had ended earlier.
        guard names.count > 1 else { return nil }
        let path = "\(settings.logDirectory)/\(names[entropy.below(names.count - 1)])"
        disk.lose(path)
        return applied(.segmentLost, .either, path)
    }

    // MARK: The backend file

    private var store: StoreFileAudit? {
        disk.contents(of: settings.storePath).flatMap { try? StoreFileAudit($0) }
    }

    /// Returns the pages that have a stored checksum.
    private func coveredPages(_ store: StoreFileAudit) -> [StoreFileAudit.ReachedPage] {
        guard let sums = disk.contents(of: checksumsPath), let meta = store.metas.first else { return [] }
        let state = 512 * (1 + Int(meta.transaction % 2))
        guard state + 16 <= sums.count, sums.littleEndian(at: state, 8) == meta.transaction,
            sums.littleEndian(at: state + 8, 8) == meta.checksum
        else { return [] }
        return store.pages.filter { page in
            let entry = 512 * (3 + Int(page.id / 126)) + 4 * Int(page.id % 126)
            return entry + 4 <= sums.count && sums.littleEndian(at: entry, 4) != 0
        }
    }

    private mutating func flipPageBit() -> DiskDamage.Applied? {
        guard let store else { return nil }
        let pages = coveredPages(store)
        guard !pages.isEmpty else { return nil }
        let page = pages[entropy.below(pages.count)]
        let offset = Int(page.id) * store.pageByteCount + entropy.below(page.count * store.pageByteCount)
        disk.flipBit(entropy.below(8), at: offset, of: settings.storePath)
        return applied(.pageBit, .rejection, "at \(offset) of page \(page.id)")
    }

    /// Replaces a page with its earlier version, as if the latest write to it had been lost.
    private mutating func losePage() -> DiskDamage.Applied? {
        guard let store, let oldStore else { return nil }
        let size = store.pageByteCount
        let pages = coveredPages(store).filter { page in
            let range = Int(page.id) * size..<(Int(page.id) + 1) * size
            return range.upperBound <= oldStore.count && oldStore[range] != store.bytes[range]
                && oldStore.littleEndian(at: range.lowerBound, 8) == page.id
        }
        guard !pages.isEmpty else { return nil }
        let page = pages[entropy.below(pages.count)]
        let start = Int(page.id) * size
        disk.replace(with: Bytes(oldStore[start..<start + size]), at: start, of: settings.storePath)
        return applied(.pageLost, .rejection, "page \(page.id)")
    }

    private mutating func misdirectPage() -> DiskDamage.Applied? {
        guard let store else { return nil }
        let pages = coveredPages(store)
        guard pages.count > 1 else { return nil }
        let from = entropy.below(pages.count)
        let to = (from + 1 + entropy.below(pages.count - 1)) % pages.count
        let size = store.pageByteCount
        let start = Int(pages[from].id) * size
        disk.replace(
            with: Bytes(store.bytes[start..<start + size]), at: Int(pages[to].id) * size, of: settings.storePath)
        return applied(.pageMisdirected, .rejection, "page \(pages[from].id) replaced by \(pages[to].id)")
    }

    private mutating func flipMeta(_ kind: DiskDamage) -> DiskDamage.Applied? {
        guard let store, store.metas.count == 2 else { return nil }
        // A commit in progress already reuses pages of the previous state, so the older meta page is not usable.
        if kind == .newestMeta, wasCommitting { return nil }
        for meta in kind == .bothMetas ? store.metas[...] : store.metas[..<1] {
            let offset = meta.position * store.pageByteCount + 16 + entropy.below(64)
            disk.flipBit(entropy.below(8), at: offset, of: settings.storePath)
        }
        return applied(
            kind, kind == .bothMetas ? .rejection : .either, "transaction \(store.metas[0].transaction)",
            storeGoesBack: kind == .newestMeta)
    }
}

extension LogAudit {
    /// Returns whether later records prove that a sync completed after this record: two batches of entries that each
    /// follow a state record, any record after a snapshot record, or a later segment. Only then can the log reader
    /// distinguish a lost write from an interrupted one (`SegmentReader`).
    func isSyncedBehind(_ number: Int) -> Bool {
        let path = frames[number].path
        var (batchCount, last) = (0, UInt64(0))
        for frame in frames[(number + 1)...] {
            if frame.path != path { return true }
            if frame.range.upperBound - frames[number].range.upperBound > 1 << 19 { return false }
            if last == 3, frame.type == 2 { batchCount += 1 }
            if batchCount == 2 || last == 5 { return true }
            last = frame.type
        }
        return false
    }
}
