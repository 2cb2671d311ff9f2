import EtcdMessages
import MVCC
import Primitives
import Testing

@Suite struct KeyHistoryCheckTests {
    private struct Record {
        var revision: Revision
        var value = KeyValue()
        var isTombstone = false

        /// A put with the fields that etcd would store.
        init(_ key: String, _ main: Int64, sub: Int64 = 0, created: Int64, version: Int64, lease: Int64 = 0) {
            revision = Revision(main: main, sub: sub)
            value.key = Bytes(text: key)
            (value.modRevision, value.createRevision, value.version, value.lease) = (main, created, version, lease)
        }

        init(deleting key: String, _ main: Int64) {
            revision = Revision(main: main, sub: 0)
            value.key = Bytes(text: key)
            isTombstone = true
        }
    }

    private func check(_ records: [Record], compacted: Int64 = 0, maxKeyCount: Int = 100) -> KeyHistoryCheck {
        var check = KeyHistoryCheck(compactedRevision: compacted, maxKeyCount: maxKeyCount)
        repeat {
            for record in records {
                let (key, value) = (record.revision.bucketKey(isTombstone: record.isTombstone), record.value.encoded())
                check.add(key: key.span.bytes, value: value.span.bytes)
            }
        } while check.finishPass(leaseExists: { $0 == 1 })
        return check
    }

    @Test func aCompleteHistoryIsValid() {
        let check = check([
            Record("a", 2, created: 2, version: 1), Record("b", 3, created: 3, version: 1, lease: 1),
            Record("a", 4, created: 2, version: 2), Record("a", 4, sub: 1, created: 2, version: 3),
            Record(deleting: "a", 5), Record("a", 6, created: 6, version: 1, lease: 2),
        ])
        #expect(check.problems == [])
        #expect(check.keyCount == 2 && check.lastRevision == 6 && check.unleasedKeyCount == 1)
    }

    @Test func aMissingRecordIsFound() {
        let check = check([Record("a", 2, created: 2, version: 1), Record("a", 4, created: 2, version: 3)])
        #expect(check.problems.count == 2)
        #expect(check.problems[0].text.contains("revisions 3 to 3 are missing"))
        #expect(check.problems[1].text.contains("version 3") && check.problems[1].revision == Revision(main: 4, sub: 0))
    }

    @Test func compactedRecordsAreNotMissing() {
        let records = [Record("a", 7, created: 2, version: 5), Record("b", 9, created: 9, version: 1)]
        #expect(check(records, compacted: 8).problems == [])
        #expect(!check(records, compacted: 7).problems.isEmpty)
    }

    @Test func aWrongFieldIsFound() {
        var record = Record("a", 2, created: 2, version: 1)
        record.value.modRevision = 3
        #expect(check([record]).problems.map(\.text) == ["key a: the record contains revision 3"])
    }

    /// Memory is limited: with more keys, the records are read several times, and each problem is reported once.
    @Test func manyKeysNeedSeveralPasses() {
        var records = (Int64(0)..<200).map { Record("key \($0)", $0 + 2, created: $0 + 2, version: 1) }
        records += (Int64(0)..<200).map {
            Record("key \($0)", $0 + 202, created: $0 + 2, version: $0 % 50 == 0 ? 9 : 2)
        }
        for maxKeyCount in [7, 50, 199, 1000] {
            let check = check(records, maxKeyCount: maxKeyCount)
            #expect(check.keyCount == 200 && check.problems.count == 4)
        }
    }

    @Test func missingRecordsOfATransactionAreFound() {
        let check = check([
            Record("a", 2, created: 2, version: 1), Record("b", 2, sub: 2, created: 2, version: 1),
            Record("c", 3, sub: 1, created: 3, version: 1),
        ])
        let expected = [
            "the records since revision \(Revision(main: 2, sub: 0)) are missing",
            "the earlier records of this revision are missing",
        ]
        #expect(check.problems.map(\.text) == expected)
        #expect(check.problems.map(\.revision) == [Revision(main: 2, sub: 2), Revision(main: 3, sub: 1)])
    }

    @Test func anUnreadableRecordIsFound() {
        var check = KeyHistoryCheck(compactedRevision: 0)
        let bytes: Bytes = [1]
        check.add(key: bytes.span.bytes, value: bytes.span.bytes)
        _ = check.finishPass { _ in true }
        #expect(check.problems.map(\.text) == ["corrupt store: a key in bucket key is not a revision"])
        #expect(check.recordCount == 0)
    }
}
