import GRPCCore
import Glibc
import Primitives
import Testing

/// Calls that end by cancellation, timeout or shutdown.
@Suite struct CallEndTests {
    @Test func cancellingReachesTheHandler() throws {
        try withServer { server, client in
            let call = client.startUnary(TestMethod.hold.path, message: [])
            #expect(server.wait { $0.held.count == 1 })
            client.cancel(call)
            #expect(server.wait { $0.ended == $0.held })
        }
    }

    @Test func aDeadlineReachesTheHandlerAndTheClient() throws {
        try withServer { server, client in
            let response = client.call(TestMethod.hold.path, message: [], timeoutNanoseconds: second / 5)
            guard case .failure(let status) = response else {
                Issue.record("the call must fail")
                return
            }
            #expect(status.code == StatusCode.deadlineExceeded.rawValue)
            #expect(server.wait { $0.ended.count == 1 && $0.ended == $0.held })
        }
    }

    /// The server enforces the deadline even if the client does not.
    @Test func theServerEnforcesDeadlines() throws {
        try withServer { server, _ in
            let connection = RawConnection(port: server.port)
            connection.write(
                Frames.preface + Frames.settings
                    + Frames.headers(path: TestMethod.hold.path, stream: 1, fields: [("grpc-timeout", "200m")])
                    + Frames.frame(type: 0, flags: 1, stream: 1, [0, 0, 0, 0, 0]))
            #expect(server.wait { $0.held.count == 1 })
            #expect(server.wait { $0.ended == $0.held })
            var all = Bytes()
            while !all.contains("context deadline exceeded"), let more = connection.read(timeoutMilliseconds: 1000),
                !more.isEmpty
            {
                all += more
            }
            #expect(all.contains("grpc-status") && all.contains("context deadline exceeded"))
        }
    }

    @Test func responsesToEndedCallsAreIgnored() throws {
        try withServer { server, client in
            let call = client.startUnary(TestMethod.hold.path, message: [])
            #expect(server.wait { $0.held.count == 1 })
            client.cancel(call)
            #expect(server.wait { $0.ended.count == 1 })
            let stale = server.seen.value.ended[0]
            let sawNothing = Mutexed(false)
            server.perform { server, _ in
                server.respond(to: stale, message: [1])
                server.fail(stale, .noLeader)
                server.send(stale, message: [1])
                server.finish(stale)
                server.pauseReads(stale)
                server.resumeReads(stale)
                let foreign = CallID(index: 4_000_000, generation: 0)
                server.respond(to: foreign, message: [1])
                sawNothing.update {
                    $0 =
                        server.peer(stale) == nil && server.metadata(stale, "user-agent") == nil
                        && !server.canSend(stale)
                }
            }
            for number in UInt8(0)..<100 {
                #expect(client.call(TestMethod.echo.path, message: [number]) == .success([number]))
            }
            #expect(sawNothing.value)
        }
    }

    @Test func aClosedConnectionEndsItsCalls() throws {
        let server = try TestServer()
        defer { server.stop() }
        let client = GRPCClientChannel(server.address)
        _ = client.startUnary(TestMethod.hold.path, message: [])
        _ = client.openStream(TestMethod.stream.path)
        #expect(server.wait { $0.held.count == 1 && $0.opened.count == 1 })
        client.close()
        #expect(server.wait { $0.ended.count == 2 })
    }

    @Test func aCancellationAfterTheResponseHasNoEffect() throws {
        try withServer { server, client in
            for _ in 0..<200 {
                let call = client.startUnary(TestMethod.hold.path, message: [])
                #expect(server.wait { $0.held.count == 1 })
                let held = server.seen.value.held[0]
                server.seen.update { $0.held = [] }
                client.cancel(call)
                server.release(held)
                while client.nextEvent(of: call, timeoutNanoseconds: 10 * second)?.isEnd != true {}
            }
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
        }
    }

    /// Cancels calls in every state: before and after they are sent, while they are processed, and while the response
    /// is sent.
    @Test func cancelledCallsReleaseTheirSlots() throws {
        try withServer { server, client in
            for round in 0..<3000 {
                let path = [TestMethod.hold, .echo, .stream, .count][round % 4].path
                let call: CallID
                if round % 4 < 2 {
                    call = client.startUnary(path, message: [UInt8(truncatingIfNeeded: round)])
                } else {
                    call = client.openStream(path)
                    client.send(call, message: Bytes(text: "3"))
                }
                client.poll(timeoutNanoseconds: UInt64(round % 7) * 50_000) { _, _ in }
                client.cancel(call)
            }
            #expect(client.call(TestMethod.echo.path, message: [1]) == .success([1]))
            // The handler was notified of the end of every call that it holds.
            #expect(server.wait { Set($0.ended).isSuperset(of: $0.held) })
            #expect(server.wait { Set($0.ended).count == $0.ended.count })
        }
    }
}

extension GRPCClientEvent {
    var isEnd: Bool {
        if case .ended = self { true } else { false }
    }
}
