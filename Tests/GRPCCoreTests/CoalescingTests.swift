import Primitives
import Testing

@testable import GRPCCore

@Suite struct CoalescingTests {
    private func settings(recentNanoseconds: UInt64) -> GRPCServerSettings {
        var settings = GRPCServerSettings()
        settings.cancellationWatchDelayNanoseconds = recentNanoseconds
        return settings
    }

    /// Starts calls that receive no response, and waits for their arrival.
    private func hold(_ count: Int, _ server: TestServer, _ client: GRPCClientChannel) {
        let total = server.seen.value.held.count + count
        for _ in 0..<count { _ = client.startUnary(TestMethod.hold.path, message: []) }
        #expect(server.wait { $0.held.count == total })
    }

    private func coalesces(_ server: TestServer) -> Bool {
        let result = Mutexed(false)
        server.perform { server, handler in
            server.poll(handler, timeoutNanoseconds: 0)
            result.update { $0 = server.coalescesEvents }
        }
        return result.value
    }

    @Test func onlyManyCallsWithoutAResponseDelayAPoll() throws {
        try withServer(settings: settings(recentNanoseconds: 3600 * second)) { server, client in
            // With this setting, the shutdown would not notice the cancellation of the calls.
            defer { for call in server.seen.value.held { server.release(call) } }
            hold(GRPCServer.busyCallCount - 1, server, client)
            #expect(!coalesces(server))
            hold(1, server, client)
            #expect(coalesces(server))
            // This call stays in the queue behind the first one.
            server.release(server.seen.value.held[1])
            #expect(!coalesces(server))
        }
    }

    @Test func callsThatWaitForLongDoNotCount() throws {
        try withServer(settings: settings(recentNanoseconds: 0)) { server, client in
            hold(2 * GRPCServer.busyCallCount, server, client)
            #expect(!coalesces(server))
        }
    }
}
