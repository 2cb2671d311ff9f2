import Environment
import Primitives
import SimulatedPlatform

/// A random change of one file in a data directory.
struct RandomCorruption: CustomStringConvertible {
    enum Kind: CaseIterable {
        case flippedBit, zeroedPage, zeroedSector, truncated, removed, olderFile, olderPage, misplacedPage
    }

    let kind: Kind
    /// Path in the data directory.
    let file: String
    /// The first changed byte.
    private(set) var offset = 0

    var description: String { "\(kind) at byte \(offset) of \(file)" }

    /// Damages a disk.
    ///
    /// - Parameters:
    ///   - older: An earlier state of the disk.
    ///   - entropy: Selects the file, the kind and the position.
    /// - Returns: nil if the selected change is not possible or changes nothing.
    init?(_ disk: SimulatedDisk, older: SimulatedDisk, _ entropy: inout SeededEntropy) {
        let files = ["snap", "wal"].flatMap { name in
            disk.names(in: "/data/member/\(name)").map { "member/\(name)/\($0)" }
        }
        .filter { !$0.hasSuffix(".tmp") }
        // The database has most of the data, and gets half of the changes.
        file = Bool.random(using: &entropy) ? "member/snap/db" : files[Int.random(in: 0..<files.count, using: &entropy)]
        kind = Kind.allCases[Int.random(in: 0..<Kind.allCases.count, using: &entropy)]
        let path = "/data/\(file)"
        guard let (written, byteCount) = disk.writtenContents(of: path), !written.isEmpty else { return nil }
        let olderBytes = older.writtenContents(of: path)?.bytes
        switch kind {
        case .flippedBit:
            offset = Int.random(in: 0..<written.count, using: &entropy)
            disk.flipBit(Int.random(in: 0..<8, using: &entropy), at: offset, of: path)
        case .zeroedPage: guard zero(4096, disk, written, &entropy) else { return nil }
        case .zeroedSector: guard zero(512, disk, written, &entropy) else { return nil }
        case .truncated:
            offset = Int.random(in: 0..<written.count, using: &entropy)
            disk.lose(path)
            disk.place(Bytes(written[..<offset]), at: path)
        case .removed: disk.lose(path)
        case .olderFile:
            guard let olderBytes, olderBytes != written else { return nil }
            disk.lose(path)
            disk.place(olderBytes + Bytes(repeating: 0, count: max(0, byteCount - olderBytes.count)), at: path)
        case .olderPage:
            guard let olderBytes else { return nil }
            let pages = (0..<min(olderBytes.count, written.count) / 4096).filter { page in
                let range = page * 4096..<(page + 1) * 4096
                return olderBytes[range] != written[range]
            }
            guard !pages.isEmpty else { return nil }
            offset = pages[Int.random(in: 0..<pages.count, using: &entropy)] * 4096
            disk.replace(with: Bytes(olderBytes[offset..<offset + 4096]), at: offset, of: path)
        case .misplacedPage:
            let pageCount = written.count / 4096
            guard pageCount > 1 else { return nil }
            offset = Int.random(in: 0..<pageCount, using: &entropy) * 4096
            let source = Int.random(in: 0..<pageCount, using: &entropy) * 4096
            disk.replace(with: Bytes(written[source..<source + 4096]), at: offset, of: path)
        }
    }

    /// Replaces an aligned block with zeros. Returns false if it has no other bytes.
    private mutating func zero(
        _ byteCount: Int, _ disk: SimulatedDisk, _ written: Bytes, _ entropy: inout SeededEntropy
    ) -> Bool {
        offset = Int.random(in: 0...(written.count - 1) / byteCount, using: &entropy) * byteCount
        let range = offset..<min(offset + byteCount, written.count)
        guard written[range].contains(where: { $0 != 0 }) else { return false }
        disk.replace(with: Bytes(repeating: 0, count: range.count), at: offset, of: "/data/\(file)")
        return true
    }
}
