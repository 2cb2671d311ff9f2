import CPlatform
import Glibc
import NIOCore
import Testing

@testable import Edge

@Suite struct PollerTests {
    @Test func aWakeBeforeAPollIsNotLost() throws {
        let poller = try Poller()
        var isLate = false
        poller.schedule(at: Poller.time() + patienceNanoseconds) { isLate = $0 }
        poller.wake()
        poller.poll(timeoutNanoseconds: .max)
        #expect(!isLate)
    }

    /// Each round finds the thread at another point between two waits.
    @Test func otherThreadsWakeThePoller() throws {
        let thread = try PollerThread(name: "test")
        defer { thread.stop() }
        let (poller, results) = (thread.poller, Mailbox<Bool>())
        #expect(!poller.isCurrent)
        for round in 0..<500 {
            if round % 2 == 0 {
                poller.enqueue { results.put(poller.isCurrent) }
            } else {
                poller.schedule(at: 0) { results.put($0) }
            }
            #expect(try results.take())
        }
    }

    @Test func tasksRunInOrder() throws {
        let poller = try Poller()
        var order: [Int] = []
        poller.enqueue {
            order.append(1)
            poller.enqueue { order.append(3) }
        }
        poller.enqueue { order.append(2) }
        #expect(poller.hasTasks && order.isEmpty)
        try poller.run { !poller.hasTasks }
        #expect(order == [1, 2, 3])
    }

    @Test func endlessTasksDoNotStarveTimersAndSockets() throws {
        let poller = try Poller()
        var isExpired = false
        func repeatTask() { if !isExpired { poller.enqueue(task: repeatTask) } }
        repeatTask()
        let (near, far) = try #require(Connection.pair())
        let end = TestEnd(near, on: poller)
        far.write([1])
        try end.expect([1])
        poller.schedule(at: Poller.time()) { isExpired = $0 }
        try poller.run { isExpired }
        near.close()
        poller.close()
    }

    @Test func aSlowTaskLeavesTimeForTheTimers() throws {
        let poller = try Poller()
        var expiredCount = 0
        for _ in 0..<10 { poller.schedule(at: 0) { _ in expiredCount += 1 } }
        poller.enqueue { usleep(1_000_000) }
        poller.poll(timeoutNanoseconds: 0)
        #expect(expiredCount == 10)
    }

    @Test func timersRunInOrderAndNeverEarly() throws {
        let poller = try Poller()
        let start = Poller.time()
        var order: [Int] = []
        for (index, delay) in [3_000_000, 1_000_000, 3_000_000, 0 as UInt64].enumerated() {
            poller.schedule(at: start + delay) { isDue in
                #expect(isDue && Poller.time() >= start + delay)
                order.append(index)
            }
        }
        poller.schedule(at: .max) { _ in order.append(-1) }
        try poller.run { order.count >= 4 }
        #expect(order == [3, 1, 0, 2])
    }

    @Test func cancelledTimersNeverRun() throws {
        let poller = try Poller()
        var order: [Int] = []
        // The number of cancellations makes the poller rebuild its heap.
        for index in 0..<3000 {
            let timer = poller.schedule(at: 0) { _ in order.append(index) }
            if index % 1000 != 0 { poller.cancel(timer) }
        }
        let last = poller.schedule(at: 2) { _ in order.append(-1) }
        poller.schedule(at: 1) { _ in poller.cancel(last) }
        poller.schedule(at: 3) { _ in order.append(3000) }
        try poller.run { order.last == 3000 }
        poller.close()
        #expect(order == [0, 1000, 2000, 3000])
    }

    @Test func closeRunsTasksAndEndsTimers() throws {
        let poller = try Poller()
        var events: [String] = []
        poller.schedule(at: .max) { isDue in
            events.append("timer \(isDue)")
            poller.enqueue { events.append("its task") }
        }
        poller.enqueue { events.append("task") }
        poller.close()
        poller.enqueue { events.append("late task") }
        poller.schedule(at: 0) { events.append("late timer \($0)") }
        poller.close()
        #expect(events == ["task", "timer false", "its task", "late timer false"])
    }

    @Test func aStoppedThreadHasRunItsTasks() throws {
        let (thread, results) = (try PollerThread(name: "test"), Mailbox<Bool>())
        thread.poller.enqueue { results.put(true) }
        thread.stop()
        thread.stop()
        #expect(!results.isEmpty)
    }

    @Test func scheduledTasksOfSwiftNIOAlwaysComplete() throws {
        let thread = try PollerThread(name: "test")
        let poller = thread.poller
        #expect(try poller.scheduleTask(in: .milliseconds(1)) { poller.inEventLoop }.futureResult.wait())
        let (cancelled, abandoned) = (poller.scheduleTask(in: .hours(1)) {}, poller.scheduleTask(in: .hours(1)) {})
        cancelled.cancel()
        #expect(throws: EventLoopError.cancelled) { try cancelled.futureResult.wait() }
        let errors = Mailbox<EventLoopError?>()
        abandoned.futureResult.whenFailure { errors.put($0 as? EventLoopError) }
        thread.stop()
        #expect(try errors.take() == .shutdown)
    }

    @Test func connectionsCanOutliveTheirPoller() throws {
        let poller = try Poller()
        let (near, far) = try #require(Connection.pair())
        #expect(near.attach(to: poller) {})
        // Only the poller refers to this connection.
        #expect(Connection.pair()?.0.attach(to: poller) {} == true)
        poller.close()
        near.close()
        try TestEnd(far, on: Poller()).waitForEnd()
    }

    /// An acceptor at its limit closes a connection and reuses the descriptor within one poll.
    @Test func anEventDoesNotReachTheNextUserOfItsDescriptor() throws {
        let poller = try Poller()
        let (next, nextPeer) = try #require(Connection.pair())
        // The other ends are closed, so that one poll reports two hang-ups.
        let old = try (0..<2).map { _ in try #require(Connection.pair()).0 }
        var hangUps: [Bool] = []
        for (own, other) in zip(old, old.reversed()) {
            let descriptor = other.socket.descriptor
            let isObserved = poller.observe(own.socket.descriptor, watchesOutput: true) { _ in
                poller.forget(descriptor)
                #expect(dup2(next.socket.descriptor, descriptor) == descriptor)
                #expect(poller.observe(descriptor, watchesOutput: true) { hangUps.append($0.has_hung_up) })
            }
            #expect(isObserved)
        }
        try poller.run { !hangUps.isEmpty }
        #expect(hangUps == [false])
        withExtendedLifetime((old, nextPeer)) { poller.close() }
    }

    @Test func coalescingSleepsOnlyForTheRestOfItsInterval() throws {
        let poller = try Poller()
        let interval: UInt64 = 20_000_000
        poller.poll(timeoutNanoseconds: 0)
        poller.coalesceEvents(intervalNanoseconds: interval)
        #expect(Poller.time() >= poller.wakeTime + interval)
        let idleNanoseconds = poller.idleNanoseconds
        poller.coalesceEvents(intervalNanoseconds: interval)
        #expect(poller.idleNanoseconds == idleNanoseconds, "a saturated loop does not sleep")
        poller.enqueue {}
        poller.coalesceEvents(intervalNanoseconds: 100 * interval)
        #expect(poller.idleNanoseconds == idleNanoseconds, "a task does not wait")
    }
}
