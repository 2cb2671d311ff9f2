internal import Environment

/// Selects which unsynced changes survive a power failure.
package enum CrashPolicy: Equatable, Sendable {
    /// No unsynced change survives.
    case loseAllUnsynced
    /// All unsynced changes survive.
    case keepAll
    /// Only the latest change of each file survives, as a whole, and only the latest directory change. A directory
    /// change is also lost if it depends on a lost one. This tests programs that rely on the order of unsynced
    /// changes.
    case latestOnly
    /// Each written sector, each length change and each directory entry change survives independently with this
    /// probability, in percent. Writes can therefore be torn at any sector boundary and survive in any order.
    case random(survivalPercent: Int)
    /// Each write survives completely, not at all, or torn: only its first sectors, its last sectors or a range in the
    /// middle. Each length change and directory entry change survives with a probability of 50%.
    case torn
    /// Bit n of the number decides the n-th decision: the change survives if the bit is set. Changes after the 64th
    /// decision are lost. Counting from 0 to 2 to the power of `SimulatedDisk.crashDecisionCount` visits every
    /// possible state after a power failure.
    case choices(UInt64)
}

/// Makes the decisions of a crash policy, one after another.
struct CrashChooser {
    private let policy: CrashPolicy
    private(set) var entropy: SeededEntropy
    /// Number of yes-or-no decisions made so far; counted only for `.choices`.
    private(set) var decisionCount = 0
    /// True if the next decision is about the latest change of its file, or the latest directory change.
    var isLatest = false

    init(_ policy: CrashPolicy, entropy: SeededEntropy) {
        self.policy = policy
        self.entropy = entropy
    }

    /// Decides whether a change that cannot be split survives.
    private mutating func keepsNext() -> Bool {
        switch policy {
        case .loseAllUnsynced: return false
        case .keepAll: return true
        case .latestOnly: return isLatest
        case .random(let survivalPercent): return Int.random(in: 0..<100, using: &entropy) < survivalPercent
        case .torn: return Bool.random(using: &entropy)
        case .choices(let bits):
            defer { decisionCount += 1 }
            return decisionCount < 64 && bits >> UInt64(decisionCount) & 1 == 1
        }
    }

    /// Decides whether a directory entry change survives.
    mutating func keepEntry() -> Bool { keepsNext() }

    /// Decides whether a length change survives.
    mutating func keepLength() -> Bool { keepsNext() }

    /// Decides for each sector of a write whether it survives.
    mutating func keepSectors(count: Int) -> [Bool] {
        switch policy {
        case .loseAllUnsynced: return Array(repeating: false, count: count)
        case .keepAll: return Array(repeating: true, count: count)
        case .latestOnly: return Array(repeating: isLatest, count: count)
        case .random, .choices:
            var kept: [Bool] = []
            kept.reserveCapacity(count)
            for _ in 0..<count { kept.append(keepsNext()) }
            return kept
        case .torn:
            let range = tear(count: count)
            return (0..<count).map(range.contains)
        }
    }

    private mutating func tear(count: Int) -> Range<Int> {
        switch Int.random(in: 0..<5, using: &entropy) {
        case 0: return 0..<count
        case 1: return 0..<0
        case 2: return 0..<Int.random(in: 0...count, using: &entropy)
        case 3: return Int.random(in: 0...count, using: &entropy)..<count
        default:
            let first = Int.random(in: 0...count, using: &entropy)
            let second = Int.random(in: 0...count, using: &entropy)
            return min(first, second)..<max(first, second)
        }
    }

    /// Decides which length survives of a write that extends the file from `old` to `new` bytes.
    ///
    /// A long write extends the file in steps, so the file can also end at a sector boundary between the two lengths.
    ///
    /// - Returns: The surviving length in bytes, or nil if the extension is lost.
    mutating func keepByteCount(_ new: Int, from old: Int) -> Int? {
        if keepsNext() { return new }
        switch policy {
        case .loseAllUnsynced, .keepAll, .latestOnly, .choices: return nil
        case .random(let survivalPercent) where survivalPercent <= 0: return nil
        case .random, .torn:
            let sector = SparseImage.sectorByteCount
            let boundaries = (old / sector + 1)...max(old / sector + 1, (new - 1) / sector)
            let boundary = Int.random(in: boundaries, using: &entropy) * sector
            return boundary < new && Bool.random(using: &entropy) ? boundary : nil
        }
    }
}

/// The content of a file after a power failure, assembled from the surviving changes.
struct CrashedFile {
    /// The surviving sectors. Bytes beyond the length are removed in `result`.
    private var image: SparseImage
    /// `image` with all truncations since the last surviving length change applied; nil if there were none.
    private var cutImage: SparseImage?
    private var byteCount: Int

    init(_ durable: SparseImage) {
        image = durable
        byteCount = durable.byteCount
    }

    mutating func copySector(_ sector: Int, of cached: borrowing SparseImage) {
        image.copySector(sector, of: cached)
        cutImage?.copySector(sector, of: cached)
    }

    /// Records a truncation. It takes effect when this length change or a later one survives.
    mutating func prepareCut(at byteCount: Int) {
        var cut = cutImage ?? image
        cut.setByteCount(byteCount)
        cutImage = cut
    }

    /// Applies a surviving length change, and with it all earlier truncations.
    mutating func setByteCount(_ newByteCount: Int) {
        byteCount = newByteCount
        if let cutImage { image = cutImage }
        cutImage = nil
    }

    var result: SparseImage {
        var result = image
        result.setByteCount(byteCount)
        return result
    }
}
