import Environment
import Primitives
import SimulatedPlatform
import Testing

@testable import Store

/// Checks the shape that bbolt needs to change a tree (bbolt `node.go`, `rebalance` and `spill`). It panics below a
/// branch with one child, and finds a child in its parent by its first key.
@Suite struct BoltShapeTests {
    private static let bucket = Bytes(text: "key")

    /// Checks a subtree, and returns its height.
    private func height(of id: UInt64, firstKey: Bytes?, in view: BoltView) throws -> Int {
        let page = try view.pages.reverifiedPage(id, highWaterMark: view.root.highWaterMark)
        try #require(page.count >= (page.isLeaf ? 1 : 2))
        if let firstKey { try #require(Bytes(page.key(0)) == firstKey) }
        if page.isLeaf { return 1 }
        let heights = try (0..<page.count).map {
            try height(of: page.child($0), firstKey: Bytes(page.key($0)), in: view)
        }
        try #require(Set(heights).count == 1)
        return heights[0] + 1
    }

    @discardableResult
    private func checkedHeight(_ file: BoltFile) throws -> Int {
        let view = file.pin()
        defer { file.release(view) }
        guard case .page(let root)? = try view.bucketRoot(Self.bucket.span.bytes) else { return 0 }
        return try height(of: root, firstKey: nil, in: view)
    }

    /// Long keys result in deep trees, and in branches that fill their pages with few children.
    @Test(arguments: [40, 200, 700], 0..<6 as Range<UInt64>)
    func deletionsAndDefragmentationKeepTheShape(maxKeyByteCount: Int, seed: UInt64) throws {
        var random = SeededEntropy(seed: seed)
        let file = try BoltFile.open(disk: makeDisk(), path: path, settings: smallSettings)
        defer { file.close() }
        var keys = (1...600 as ClosedRange<UInt64>).map {
            Bytes(bigEndian: $0) + Bytes(repeating: 0, count: .random(in: 0..<maxKeyByteCount, using: &random))
        }
        func changes(_ keys: [Bytes], to value: Bytes?) -> [BoltBucketChanges] {
            let changes = keys.map { BoltChange(key: $0, value: value) }
            return [BoltBucketChanges(bucket: Self.bucket, changes: changes, fillPercent: 100)]
        }
        func deleteRun() -> [BoltBucketChanges] {
            let first = Int.random(in: 0...keys.count, using: &random)
            let run = first..<min(keys.count, first + .random(in: 1..<60, using: &random))
            defer { keys.removeSubrange(run) }
            return changes(Array(keys[run]), to: nil)
        }
        try file.commit(changes(keys, to: Bytes(repeating: 1, count: 200)))
        #expect(try checkedHeight(file) >= 3)
        while keys.count > 20 {
            try file.commit(deleteRun())
            try checkedHeight(file)
            guard Int.random(in: 0..<5, using: &random) == 0 else { continue }
            // Smaller values leave thin leaves, which the defragmentation packs.
            try file.commit(changes(keys, to: Bytes(repeating: 2, count: .random(in: 0..<200, using: &random))))
            try file.defragment { commit in
                try checkedHeight(file)
                return commit == 1 ? deleteRun() : []
            }
            try checkedHeight(file)
        }
        #expect(try file.contents()[Self.bucket].map { Set($0.keys) } == Set(keys))
    }
}
