import Edge
import GRPCCore
import Glibc
import HTTP2Filter
import Primitives
import Testing

/// Waking and closing the loop.
@Suite struct LoopTests {
    @Test func aWakeEndsASleepingPoll() throws {
        let server = try GRPCServer(methods: [], settings: .init())
        let handler = TestHandler(server: server, seen: Mutexed(Seen()))
        let poller = server.poller
        let start = clock()
        runOnThread {
            usleep(50_000)
            poller.wake()
        }
        server.poll(handler, timeoutNanoseconds: 60 * second)
        #expect(clock() - start < 10 * second)
        server.close()
        poller.wake()
    }

    @Test func repeatedWakesAreCombined() throws {
        let server = try GRPCServer(methods: [], settings: .init())
        let handler = TestHandler(server: server, seen: Mutexed(Seen()))
        for _ in 0..<1000 { server.poller.wake() }
        server.poll(handler, timeoutNanoseconds: 60 * second)
        let start = clock()
        server.poll(handler, timeoutNanoseconds: second / 10)
        #expect(clock() - start >= second / 10)
        server.close()
    }

    /// Streams wake the loop although their events do not use the completion queue. In these tests, the loop sleeps for
    /// up to one second.
    @Test func aStreamWakesASleepingPoll() throws {
        try withServer { server, client in
            let call = client.openStream(TestMethod.stream.path)
            let start = clock()
            for number in UInt8(0)..<50 {
                client.send(call, message: [number])
                #expect(nextMessage(client, call) == [number])
                usleep(2000)
            }
            client.cancel(call)
            #expect(server.wait { $0.ended.count == 1 })
            #expect(clock() - start < 10 * second)
        }
    }

    /// Idle streams do not delay other calls, and each of them still receives its messages.
    @Test func thousandsOfSilentStreams() throws {
        var settings = GRPCServerSettings()
        settings.http2.maxSilentCallCount = 2000
        try withServer(settings: settings) { server, client in
            let calls = (0..<2000).map { _ in client.openStream(TestMethod.stream.path) }
            #expect(server.wait { $0.opened.count == 2000 })
            for number in 0..<100 {
                let response = client.call(TestMethod.echo.path, message: [UInt8(number)])
                #expect(response == .success([UInt8(number)]))
                let call = calls[number * 19]
                client.send(call, message: [7, UInt8(number)])
                #expect(nextMessage(client, call) == [7, UInt8(number)])
            }
            for call in calls { client.cancel(call) }
            #expect(server.wait { $0.ended.count == 2000 })
        }
    }

    /// A poll reads the clock after every 16 requests.
    @Test func aPollHandlesALimitedNumberOfCalls() throws {
        var settings = GRPCServerSettings()
        settings.turnNanoseconds = 0
        try withServer(settings: settings) { server, client in
            let calls = (0..<50).map { client.startUnary(TestMethod.echo.path, message: [UInt8($0)]) }
            for (number, call) in calls.enumerated() {
                #expect(client.nextEvent(of: call, timeoutNanoseconds: 10 * second) == .message([UInt8(number)]))
            }
            #expect(server.rounds.value >= 50 / 16)
        }
    }

    @Test func concurrentWakesLoseNoJob() throws {
        try withServer { server, _ in
            let count = Mutexed(0)
            for _ in 0..<8 {
                runOnThread {
                    for _ in 0..<1000 { server.run { _, _ in count.update { $0 += 1 } } }
                }
            }
            for _ in 0..<10_000 where count.value < 8000 { usleep(1000) }
            #expect(count.value == 8000)
        }
    }

    @Test func aPollWithoutEventsReturnsInTime() throws {
        let server = try GRPCServer(methods: [], settings: .init())
        let handler = TestHandler(server: server, seen: Mutexed(Seen()))
        let start = clock()
        #expect(server.poll(handler, timeoutNanoseconds: second / 10) == 0)
        #expect(clock() - start >= second / 10)
        #expect(server.poll(handler, timeoutNanoseconds: 0) == 0)
        server.close()
    }

    @Test func drainingCompletesCallsInProgress() throws {
        let server = try TestServer()
        let client = GRPCClientChannel(server.address)
        let call = client.startUnary(TestMethod.hold.path, message: [7])
        let stream = client.openStream(TestMethod.stream.path)
        #expect(server.wait { $0.held.count == 1 && $0.opened.count == 1 })
        server.beginStop(drainNanoseconds: 60 * second)
        usleep(200_000)
        let opened = server.seen.value.opened[0]
        server.perform { server, _ in server.finish(opened) }
        server.release(server.seen.value.held[0])
        #expect(client.nextEvent(of: call, timeoutNanoseconds: 10 * second) == .message([7]))
        #expect(client.nextEvent(of: stream, timeoutNanoseconds: 10 * second)?.isEnd == true)
        server.waitUntilStopped()
        #expect(server.seen.value.ended.isEmpty)
        client.close()
    }

    @Test func drainingCancelsRemainingCalls() throws {
        let server = try TestServer()
        let client = GRPCClientChannel(server.address)
        let call = client.startUnary(TestMethod.hold.path, message: [7])
        _ = client.openStream(TestMethod.stream.path)
        #expect(server.wait { $0.held.count == 1 && $0.opened.count == 1 })
        let start = clock()
        server.stop(drainNanoseconds: second / 5)
        #expect(clock() - start < 10 * second)
        #expect(client.nextEvent(of: call, timeoutNanoseconds: 10 * second)?.isEnd == true)
        #expect(server.seen.value.ended.count == 2)
        client.close()
    }

    @Test func closingWithoutDrainingReleasesAllResources() throws {
        for _ in 0..<20 {
            let server = try GRPCServer(methods: TestMethod.methods, settings: .init())
            let handler = TestHandler(server: server, seen: Mutexed(Seen()))
            let acceptor = try Acceptor(name: "acceptor", settings: .init(), budget: DescriptorBudget(.clients))
            let port = try acceptor.listen(
                on: ListenAddress(host: "127.0.0.1", port: 0), serving: .init(grpc: [server.connectionPort.sink()]))
            acceptor.start()
            let client = GRPCClientChannel(ListenAddress(host: "127.0.0.1", port: port))
            let call = client.startUnary(TestMethod.hold.path, message: [])
            let stream = client.openStream(TestMethod.stream.path)
            while handler.seen.value.held.isEmpty || handler.seen.value.opened.isEmpty {
                client.poll(timeoutNanoseconds: 1_000_000) { _, _ in }
                server.poll(handler, timeoutNanoseconds: 1_000_000)
            }
            // The server closes while a message is being sent and a status waits behind it.
            let opened = handler.seen.value.opened[0]
            server.send(opened, message: [1])
            server.finish(opened)
            server.close()
            server.close()
            acceptor.close()
            #expect(client.nextEvent(of: call, timeoutNanoseconds: 10 * second)?.isEnd == true)
            client.cancel(stream)
            client.close()
        }
    }

    @Test func aConnectionAfterTheShutdownIsClosed() throws {
        let server = try GRPCServer(methods: [], settings: .init())
        let acceptor = try Acceptor(name: "acceptor", settings: .init(), budget: DescriptorBudget(.clients))
        let port = try acceptor.listen(
            on: ListenAddress(host: "127.0.0.1", port: 0), serving: .init(grpc: [server.connectionPort.sink()]))
        acceptor.start()
        server.close()
        let connection = RawConnection(port: port)
        connection.write(Frames.preface)
        #expect(connection.readToEnd() == [])
        acceptor.close()
    }

    private func clock() -> UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        return UInt64(time.tv_sec) * second + UInt64(time.tv_nsec)
    }
}
