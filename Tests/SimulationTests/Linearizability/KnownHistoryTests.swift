import EtcdMessages
import Primitives
import Simulation
import Testing

/// Short histories that each violate one guarantee, and similar valid ones.
@Suite struct KnownHistoryTests {
    /// Records requests one after another. A test then changes the responses.
    private struct Script {
        var store = PlainStore()
        var history = History()
        var time: UInt64 = 0

        /// Sends a request, and records the store's response.
        @discardableResult mutating func send(_ request: HistoryOperation.Request, client: Int = 1) -> Int {
            let response = store.apply(request)
            return note(request, response, client: client)
        }

        /// Records a response that may differ from the store's.
        @discardableResult mutating func note(
            _ request: HistoryOperation.Request, _ response: HistoryOperation.Response, client: Int = 1
        ) -> Int {
            history.operations.append(
                HistoryOperation(client: client, call: time + 1, request, .completed(response, at: time + 2)))
            time += 2
            return history.operations.count - 1
        }

        /// Records a request without a response.
        mutating func addWithoutResponse(_ request: HistoryOperation.Request, isExecuted: Bool) {
            time += 1
            history.operations.append(HistoryOperation(client: 9, call: time, request, .unknown))
            if isExecuted { _ = store.apply(request) }
        }

        var verdict: LinearizabilityResult { LinearizabilityChecker().check(history) }
    }

    private func expectValid(_ script: Script, _ location: SourceLocation = #_sourceLocation) {
        let verdict = script.verdict
        guard case .linearizable = verdict else {
            Issue.record("\(verdict)", sourceLocation: location)
            return
        }
    }

    private func expectViolation(_ script: Script, _ expected: String, _ location: SourceLocation = #_sourceLocation) {
        let verdict = script.verdict
        guard case .violated(let text) = verdict, text.contains(expected) else {
            Issue.record("\(verdict)", sourceLocation: location)
            return
        }
    }

    @Test func sequentialOperationsAreValid() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.send(Requests.range("a"))
        script.send(Requests.compareAndPut("a", 2, "2"))
        script.send(Requests.compareAndPut("a", 2, "3"))
        script.send(Requests.delete("a", prevKv: true))
        script.send(Requests.delete("a"))
        script.send(Requests.everything)
        expectValid(script)
    }

    @Test func staleReadsAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        let before = script.store
        script.send(Requests.put("a", "2"))
        var old = before
        script.note(Requests.range("a"), old.apply(Requests.range("a")))
        expectViolation(script, "stale")
    }

    @Test func serializableReadsMayBeStale() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        var old = script.store
        script.send(Requests.put("a", "2"))
        let read = Requests.range("a", serializable: true)
        script.note(read, old.apply(read))
        expectValid(script)
    }

    @Test func readsOfFutureWritesAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        var future = script.store
        _ = future.apply(Requests.put("a", "2"))
        let read = Requests.range("a", serializable: true)
        script.note(read, future.apply(read))
        script.send(Requests.put("a", "2"))
        expectViolation(script, "before the call")
    }

    @Test func overlappingOperationsMayHaveAnyOrder() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        let old = script.send(Requests.range("a"))
        let new = script.send(Requests.put("a", "2"))
        // The read ends after the put, but started before it.
        script.history.operations[old].outcome = .completed(
            response(script, old), at: script.history.operations[new].returnTime.map { $0 + 5 } ?? 0)
        expectValid(script)
    }

    private func response(_ script: Script, _ index: Int) -> HistoryOperation.Response {
        guard case .completed(let response, _) = script.history.operations[index].outcome else {
            Issue.record("no response")
            return .put(PutResponse())
        }
        return response
    }

    @Test func lostWritesAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        let before = script.store
        script.send(Requests.put("a", "2"))
        // The cluster loses the write, and continues from the state before it.
        script.store = before
        script.send(Requests.put("a", "3"))
        expectViolation(script, "received before the call")
    }

    @Test func lostKeysAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.send(Requests.put("b", "2"))
        // The revision still increases, but the key is lost.
        script.store.records.removeAll { $0.key == Bytes(text: "a") }
        script.send(Requests.everything)
        expectViolation(script, "count is 1 instead of 2")
    }

    @Test func repeatedWritesAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        _ = script.store.apply(Requests.put("a", "1"))
        script.send(Requests.range("a"))
        expectViolation(script, "no recorded write created revision 3")
    }

    @Test func writesWithTheSameRevisionAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.history.operations.append(
            HistoryOperation(client: 2, call: 0, Requests.put("b", "2"), .completed(response(script, 0), at: 9)))
        expectViolation(script, "created the same revision")
    }

    @Test func decreasingRevisionsAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.send(Requests.put("a", "2"))
        script.store.revision = 2
        script.send(Requests.range("b"))
        expectViolation(script, "stale")
    }

    @Test func dirtyReadsAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        // A failed write becomes visible.
        script.history.operations.append(
            HistoryOperation(client: 3, call: script.time, Requests.put("a", "x"), .failed))
        _ = script.store.apply(Requests.put("a", "x"))
        script.send(Requests.range("a"))
        expectViolation(script, "no recorded write created revision 3")
    }

    @Test func lostWritesThatWereReadAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        let before = script.store
        script.addWithoutResponse(Requests.put("a", "x"), isExecuted: true)
        script.send(Requests.range("a"))
        script.store = before
        script.send(Requests.put("a", "2"))
        expectViolation(script, "received before the call")
    }

    @Test(arguments: [true, false]) func writesWithUnknownOutcomesMayBeExecutedOrNot(isExecuted: Bool) {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.addWithoutResponse(Requests.put("a", "2"), isExecuted: isExecuted)
        script.send(Requests.range("a"))
        script.send(Requests.put("b", "3"))
        script.send(Requests.everything)
        expectValid(script)
    }

    @Test func writesWithUnknownOutcomesMayBeExecutedMuchLater() {
        var script = Script()
        script.addWithoutResponse(Requests.put("a", "late"), isExecuted: false)
        script.send(Requests.put("a", "1"))
        script.send(Requests.range("a"))
        _ = script.store.apply(Requests.put("a", "late"))
        script.send(Requests.range("a"))
        expectValid(script)
    }

    @Test func writesAreNotExecutedBeforeTheirCall() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        _ = script.store.apply(Requests.put("a", "early"))
        script.send(Requests.range("a"))
        script.addWithoutResponse(Requests.put("a", "early"), isExecuted: false)
        expectViolation(script, "no recorded write created revision 3")
    }

    @Test func incorrectPreviousValuesAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.store.records[0].value = Bytes(text: "other")
        script.send(Requests.put("a", "2", prevKv: true))
        expectViolation(script, "received a with value other")
    }

    @Test func missingPreviousValuesAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.store.records = []
        script.send(Requests.put("a", "2", prevKv: true))
        expectViolation(script, "prev_kv is nothing")
    }

    @Test func incorrectComparisonsAreDetected() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.send(Requests.put("a", "2"))
        script.store.records[0].modRevision = 2
        script.send(Requests.compareAndPut("a", 2, "3"))
        expectViolation(script, "its comparisons were true")
    }

    @Test func readsOfPastRevisionsAreChecked() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        let past = script.store
        script.send(Requests.put("a", "2"))
        var response = past.range(range("a"))
        response.header?.revision = 3
        script.note(Requests.range("a", revision: 2), .range(response))
        expectValid(script)
        var wrong = script.store.range(range("a"))
        wrong.header?.revision = 3
        script.note(Requests.range("a", revision: 2), .range(wrong))
        expectViolation(script, "at revision 2")
    }

    private func range(_ key: String) -> RangeRequest {
        var request = RangeRequest()
        request.key = Bytes(text: key)
        return request
    }

    /// The response to a revocation does not show whether keys were deleted. Its revision can be its own or that of
    /// another request.
    @Test func revocationsMayDeleteKeysOrNot() {
        for hasKeys in [true, false] {
            var script = Script()
            var put = PutRequest()
            put.key = Bytes(text: "a")
            put.lease = hasKeys ? 7 : 0
            script.send(.put(put))
            script.store.records[0].lease = put.lease
            var revoke = LeaseRevokeRequest()
            revoke.id = 7
            if hasKeys {
                script.store.records = []
                script.store.revision += 1
            }
            var response = LeaseRevokeResponse()
            response.header = script.store.header
            script.note(.leaseRevoke(revoke), .leaseRevoke(response))
            script.send(Requests.everything)
            expectValid(script)
            if hasKeys { continue }
            // A revocation must not delete keys of other leases.
            script.store.records = []
            script.send(Requests.everything)
            expectViolation(script, "count is 0 instead of 1")
        }
    }

    @Test func eventsIdentifyWritesWithUnknownOutcomes() {
        var script = Script()
        script.addWithoutResponse(Requests.put("a", "1"), isExecuted: true)
        script.addWithoutResponse(Requests.put("b", "2"), isExecuted: true)
        script.send(Requests.put("c", "3"))
        var event = Event()
        event.kv = script.store.record("b")
        var response = WatchResponse()
        response.events = [event]
        var watch = RecordedWatch(number: 1, request: WatchCreateRequest())
        watch.responses = [RecordedWatch.Response(response)]
        script.history.watches = [watch]
        guard case .linearizable(let found) = script.verdict else {
            Issue.record("\(script.verdict)")
            return
        }
        #expect(found.changes.map { $0.key.text } == ["a", "b", "c"])
        #expect(found.executedUnknown == [0, 1])
        // An event with a value that no client wrote.
        script.history.watches[0].responses[0].response.events[0].kv?.value = Bytes(text: "x")
        expectViolation(script, "received b with value x")
    }

    @Test func historiesContinueFromTheirStart() {
        var script = Script()
        script.send(Requests.put("a", "1"))
        script.history = History()
        script.history.startRevision = script.store.revision
        script.history.startRecords = script.store.records
        script.send(Requests.range("a"))
        script.send(Requests.put("a", "2", prevKv: true))
        expectValid(script)
        script.store.revision = 1
        script.send(Requests.range("a"))
        expectViolation(script, "the start of the history")
    }
}
