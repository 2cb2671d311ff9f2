internal import DequeModule
internal import Edge
internal import HTTP2Filter
internal import Primitives

extension GRPCServer {
    private static let selfTestNanoseconds: UInt64 = 10_000_000_000

    /// Checks that the core's private interface works as `CGRPCShim/core_private.cc` declares it.
    ///
    /// A call passes through a connection in memory. It must find its connection, which determines its user, and its
    /// response must arrive with the filter's fields only. The method is unknown, so that no metric counts the call.
    func passesSelfTest() -> Bool {
        guard let (client, socket) = Connection.pair(), client.attach(to: poller, {}) else { return false }
        defer { client.close() }
        var block: Bytes = []
        for (name, value) in [
            (":method", "POST"), (":path", "/martlet.SelfTest/Call"), ("content-type", "application/grpc"),
        ] {
            block.appendField(name, value)
        }
        var request = HTTP2.preface
        request.appendSettings([])
        request.appendHeaders(block.span, stream: 1, endsStream: true)
        client.write(request)
        let connection = add(socket, httpServer: nil)
        var response: Bytes = []
        var hasFoundConnection = false
        var hasResponse: Bool { response.contains(Bytes(text: "unknown service")) }
        let deadline = Poller.time() + Self.selfTestNanoseconds
        while !connections.isEmpty, Poller.time() < deadline {
            if hasResponse { connection.cancelCalls() } else { connection.takeTurn() }
            if let arrival = events.nextRequest() {
                slots[arrival.tag.slot].pendingCompletions -= 1
                open(slot: arrival.tag.slot)
                hasFoundConnection = self.connection(ofSlot: arrival.tag.slot) === connection
                rejectUnknownMethod(slot: arrival.tag.slot)
            }
            sendResponses()
            while let done = events.nextBatch() {
                slots[done.tag.slot].pendingCompletions -= 1
                releaseIfDone(slot: done.tag.slot)
            }
            poller.poll(timeoutNanoseconds: 0)
            if case .bytes(let count) = unsafe client.read(into: poller.readBuffer) {
                unsafe response += poller.readBuffer[..<count]
            }
        }
        turns.removeAll()
        let hasOneHead = response.ranges(of: Bytes(text: "application/grpc")).count == 1
        return hasFoundConnection && hasResponse && hasOneHead && connections.isEmpty
    }
}
