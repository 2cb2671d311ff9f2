import Environment
import Primitives
import Testing

@testable import Store

@Suite struct BucketReaderTests {
    private func value(_ reader: BucketReader, _ key: Bytes) throws -> Bytes? {
        try reader.withValue(key: key.span.bytes) { Bytes(copying: $0) }
    }

    @Test(arguments: 0..<6 as Range<UInt64>)
    func readsInAnyOrderEqualThoseOfTheView(seed: UInt64) throws {
        var workload = Workload(seed: seed)
        let file = try BoltFile.open(disk: makeDisk(), path: path, settings: smallSettings)
        for _ in 0..<30 { try file.commit(workload.next()) }
        let view = file.pin()
        var entropy = SeededEntropy(seed: seed)
        for (bucket, records) in workload.contents {
            let reader = BucketReader(view, bucket: bucket)
            let keys = records.keys.sorted { $0.precedes($1) }
            // Keys in ascending, descending and random order, including missing keys.
            var wanted = keys + keys.reversed()
            for _ in 0..<500 {
                guard var key = keys.randomElement(using: &entropy) else { break }
                switch UInt8.random(in: 0..<4, using: &entropy) {
                case 0: key.append(0)
                case 1: key.removeLast()
                default: break
                }
                wanted.append(key)
            }
            for key in wanted { #expect(try value(reader, key) == records[key]) }
        }
        file.release(view)
        file.close()
    }

    @Test func aMissingBucketHasNoRecords() throws {
        let file = try BoltFile.open(disk: makeDisk(), path: path, settings: smallSettings)
        let view = file.pin()
        let reader = BucketReader(view, bucket: Bytes(text: "none"))
        #expect(try value(reader, Bytes(text: "key")) == nil)
        #expect(try value(reader, []) == nil)
        file.release(view)
        file.close()
    }

    /// Each leaf has two records.
    @Test(arguments: [([], 0), ([0], 1), ([0, 1], 0), ([1, 2], 2), ([0, 1, 2, 4, 5, 7, 99], 2)] as [(Bytes, Int)])
    func deletionsCopyTheLeavesThatKeepARecord(keys: Bytes, leafCount: Int) throws {
        let file = try BoltFile.open(disk: makeDisk(), path: path, settings: smallSettings)
        let changes = (UInt8(0)..<10).map { BoltChange(key: [$0], value: Bytes(repeating: 1, count: 400)) }
        try file.commit([BoltBucketChanges(bucket: [1], changes: changes, fillPercent: 90)])
        let view = file.pin()
        #expect(try BucketReader(view, bucket: [1]).copyByteCount(deleting: keys.map { [$0] }) == leafCount * 1024)
        file.release(view)
        file.close()
    }
}
