import EtcdMessages
import Node
import Primitives
import Testing

@testable import ClientAPI

extension Admission {
    /// Admits a request at time zero, and ignores the calls that it displaces.
    fileprivate func admit(
        _ call: CallID, _ method: EtcdMethod, _ message: RawSpan = RawSpan(), byteCount: Int,
        access: Access? = nil, client: String = "a"
    ) throws(EtcdError) -> Bool {
        try admit(
            call, method, message, access: access ?? (method == .range ? .linearizableRead : .write),
            byteCount: byteCount, now: 0, client: { client }, displace: { _ in })
    }
}

@Suite struct AdmissionTests {
    /// There is room for four lists, and for 16 waiting ones.
    private let admission = Admission(
        capacity: 64 * Limits.callByteCount, proposedByteCount: { 0 }, report: { _, _ in })

    /// Leaves room for one list.
    init() throws {
        for index in UInt32(30)...32 { try #require(try admit(index, "c", megabytes: 1000)) }
    }

    private func call(_ index: UInt32) -> CallID { CallID(index: index, generation: 0) }

    @discardableResult
    private func admit(_ index: UInt32, _ client: String, megabytes: Int = 1) throws(EtcdError) -> Bool {
        try admission.admit(call(index), .range, byteCount: megabytes << 20, client: client)
    }

    @Test func clientsReceiveEqualBytesAndSmallRequestsDoNotWait() throws {
        #expect(try admit(0, "a", megabytes: 1000))
        for index in UInt32(1)...3 { #expect(try !admit(index, "a", megabytes: 5)) }
        for index in UInt32(11)...16 { try admit(index, "b", megabytes: 2) }
        #expect(try admit(20, "a", megabytes: 0) && admission.next() == nil)
        for index: UInt32 in [0, 20] { admission.end(call(index)) }
        var order: [UInt32] = []
        while admission.nextDeadline == 0, let request = admission.next() {
            order.append(request.call.index)
            admission.end(request.call)
        }
        #expect(order == [11, 12, 1, 13, 14, 2, 15, 16, 3])
        #expect(admission.runningCost > 0)
        for index in UInt32(30)...32 { admission.end(call(index)) }
        #expect(admission.runningCost == 0)
    }

    /// The limit is a quarter of the capacity, or a sixth of the log.
    @Test(arguments: [(4 << 20, 1 << 30), (1 << 30, 6 << 20)])
    func writesWaitForTheProposalsOfCancelledCalls(capacity: Int, logByteCount: Int) throws {
        var proposedByteCount = 1 << 20
        let admission = Admission(
            capacity: capacity, logByteCount: logByteCount, proposedByteCount: { proposedByteCount },
            report: { _, _ in })
        #expect(try !admission.admit(call(1), .put, byteCount: 0))
        #expect(try admission.admit(call(2), .range, byteCount: 0))
        #expect(admission.nextDeadline > 0 && admission.next() == nil)
        proposedByteCount -= 1
        #expect(admission.nextDeadline == 0 && admission.next()?.call == call(1))
    }

    @Test func largeAndSmallWritesTakeTurnsForTheRoomOfProposals() throws {
        var proposedByteCount = Int.max
        let admission = Admission(capacity: 1 << 30, proposedByteCount: { proposedByteCount }, report: { _, _ in })
        for index in UInt32(0)..<6 {
            let byteCount = index < 3 ? 0 : 1 << 20
            #expect(try !admission.admit(call(index), .txn, byteCount: byteCount))
        }
        proposedByteCount = 0
        #expect((0..<7).compactMap { _ in admission.next()?.call.index } == [0, 3, 1, 4, 2, 5])
        #expect(admission.waitingCount == 0)
    }

    @Test func aFullQueueRejectsOnlyTheClientThatFillsIt() throws {
        for index in UInt32(0)...16 { try admit(index, "a") }
        #expect(throws: EtcdError.overloaded) { try admit(17, "a") }
        #expect(try !admit(18, "b") && admission.rejectedCount == 1)
    }

    @Test func displacedCallsAreReportedAndCounted() throws {
        try admit(0, "a")
        let message = Bytes(repeating: 0, count: 32 * Limits.callByteCount)
        _ = try unsafe admission.admit(call(1), .range, message.span.bytes, byteCount: 1 << 20, client: "b")
        var displaced: [CallID] = []
        _ = try admission.admit(
            call(2), .range, RawSpan(), access: .linearizableRead, byteCount: 1 << 20, now: 0, client: { "c" },
            displace: { displaced.append($0) })
        #expect(displaced == [call(1)] && admission.rejectedCount == 1 && admission.waitingCount == 1)
    }

    @Test(arguments: [EtcdMethod.range, .txn])
    func serializableReadsDoNotWaitForLinearizableOnes(method: EtcdMethod) throws {
        let admittedCount = try (UInt32(0)..<20).count {
            try admission.admit(call($0), method, byteCount: 0, access: .linearizableRead)
        }
        #expect(admittedCount == 16)
        #expect(try admission.admit(call(20), method, byteCount: 0, access: .serializableRead))
    }

    @Test(arguments: [Admission.Access.linearizableRead, .serializableRead])
    func smallRangesThatWaitInTheNodeLeaveRoomForOthers(access: Admission.Access) throws {
        for index in UInt32(0)...4 {
            _ = try admission.admit(call(index), .range, byteCount: 100_000, access: access)
        }
        #expect(admission.next() == nil)
        let cost = admission.runningCost
        for index: UInt32 in [0, 0, 30] { admission.releaseEstimate(of: call(index)) }
        #expect(admission.runningCost == cost - 3 * Limits.callByteCount && admission.next()?.call == call(4))
    }

    @Test func requestsLeaveTheQueueWhenTheyAreCancelledOrExpire() throws {
        for index in UInt32(0)...2 { try admit(index, "a") }
        admission.end(call(1))
        #expect(admission.nextExpired(now: admission.nextDeadline - 1) == nil)
        #expect(admission.nextExpired(now: admission.nextDeadline) == call(2))
        admission.end(call(0))
        #expect(admission.next() == nil && admission.nextDeadline == .max)
    }

    @Test(arguments: [0, 1 << 30]) func readOnlyTransactionsDelayNoOtherKind(byteCount: Int) throws {
        func admit(_ index: UInt32, _ method: EtcdMethod, byteCount: Int, access: Admission.Access? = nil) throws
            -> Bool
        {
            try admission.admit(call(index), method, byteCount: byteCount, access: access)
        }
        #expect(try (40..<57).count { try admit($0, .txn, byteCount: byteCount, access: .linearizableRead) } < 17)
        #expect(try admit(0, .txn, byteCount: 0) && admit(1, .range, byteCount: 0))
        #expect(try admit(2, .range, byteCount: 1 << 30))
        #expect(try admit(3, .txn, byteCount: (1 << 30) - byteCount, access: .linearizableRead))
    }

    @Test(arguments: [RequestToken.Requester.lock, .monitoring, .peer, .member])
    func readsWithoutAClientShareOneName(requester: RequestToken.Requester) throws {
        #expect(try TestMember().services.clientName(of: RequestToken(requester, 1)) == "member")
    }

    @Test func stalledWritesDoNotDelayReads() throws {
        let admitted = try (40..<57).count {
            try admission.admit(call($0), .put, byteCount: 0)
        }
        #expect(try admitted == 16 && admit(0, "a", megabytes: 0))
    }
}

@Suite struct UnadmittedRequestsTests {
    private static let methods = EtcdMethod.allCases.filter { !$0.needsAdmission }
    private static let maxByteCount = EtcdServicesSettings().maxUnadmittedByteCount
    private var requests = UnadmittedRequests(maxByteCount: maxByteCount)
    private var callCount: UInt32 = 0

    private mutating func accepts(_ method: EtcdMethod, _ byteCount: Int, isFromStranger: Bool = false) -> Bool {
        callCount += 1
        let call = CallID(index: callCount, generation: 0)
        return (try? requests.add(call, method, byteCount: byteCount, isFromStranger: isFromStranger)) != nil
    }

    @Test mutating func everyMethodHasItsOwnLimit() {
        let small = Limits.smallRequestByteCount
        for method in Self.methods {
            let results = [Self.maxByteCount, small + 1, small].map { accepts(method, $0) }
            #expect(results == [true, false, true], "\(method)")
        }
    }

    @Test mutating func strangersShareOneLimitAndExcludeNoUser() {
        let byteCount = Self.maxByteCount
        let strangerCount = Self.methods.count { accepts($0, byteCount, isFromStranger: true) }
        let userCount = Self.methods.count { accepts($0, byteCount) }
        #expect(strangerCount == 1 && userCount == Self.methods.count)
        requests.end(CallID(index: 1, generation: 0))
        let isAccepted = accepts(.userGet, byteCount, isFromStranger: true)
        #expect(isAccepted)
    }
}
