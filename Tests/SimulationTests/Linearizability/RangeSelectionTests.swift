import EtcdMessages
import Primitives
import Testing

@testable import Simulation

/// The selected records of a range: first the filters apply, then the order, then the limit.
@Suite struct RangeSelectionTests {
    /// Returns records with the keys a, b, c and so on, and these values, written one after another.
    private func records(_ values: String...) -> [KeyValue] {
        values.enumerated().map { index, value in
            var record = KeyValue()
            record.key = [UInt8(97 + index)]
            record.value = Bytes(text: value)
            record.createRevision = Int64(2 + index)
            record.modRevision = Int64(12 - index)
            record.version = Int64(1 + index % 2)
            return record
        }
    }

    private func keys(_ request: RangeRequest, _ records: [KeyValue]) -> String {
        request.selection(of: records).records.map(\.key.text).joined()
    }

    @Test func equalRecordsAreSortedByKey() {
        var request = RangeRequest()
        request.sortTarget = .version
        #expect(keys(request, records("x", "x", "x", "x")) == "acbd")
        request.sortOrder = .descend
        #expect(keys(request, records("x", "x", "x", "x")) == "bdac")
    }

    @Test func recordsAreSortedByTheTarget() {
        var request = RangeRequest()
        request.sortOrder = .descend
        #expect(keys(request, records("2", "3", "1")) == "cba")
        request.sortTarget = .value
        #expect(keys(request, records("2", "3", "1")) == "bac")
        request.sortTarget = .create
        #expect(keys(request, records("2", "3", "1")) == "cba")
        request.sortTarget = .mod
        #expect(keys(request, records("2", "3", "1")) == "abc")
    }

    @Test func theLimitIsAppliedAfterSorting() {
        var request = RangeRequest()
        request.sortTarget = .value
        request.sortOrder = .ascend
        request.maxModRevision = 11
        request.limit = 2
        let (shown, more) = request.selection(of: records("0", "4", "3", "2"))
        #expect(shown.map(\.key.text).joined() == "dc" && more)
        request.minCreateRevision = 4
        let (all, isMore) = request.selection(of: records("0", "4", "3", "2"))
        #expect(all.map(\.key.text).joined() == "dc" && !isMore)
    }

    /// As in etcd: without an order, only the first limit + 1 records are considered.
    @Test func theLimitIsAppliedFirstWithoutAnOrder() {
        var request = RangeRequest()
        request.sortTarget = .value
        request.limit = 2
        let (shown, more) = request.selection(of: records("4", "3", "2", "1"))
        #expect(shown.map(\.key.text).joined() == "cb" && more)
        request.sortOrder = .ascend
        #expect(keys(request, records("4", "3", "2", "1")) == "dc")
    }

    @Test func countsContainNoRecords() {
        var request = RangeRequest()
        request.countOnly = true
        request.limit = 1
        let (shown, more) = request.selection(of: records("0", "1"))
        #expect(shown.isEmpty && !more)
    }
}
