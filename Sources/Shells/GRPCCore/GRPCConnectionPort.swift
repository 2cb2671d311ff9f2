package import Edge
internal import Synchronization

/// Takes the connections of a server from any thread. After the start of the server's shutdown, it closes them.
package final class GRPCConnectionPort: Sendable {
    struct Arrival {
        let connection: Connection
        let httpServer: (any ConnectionSink)?
    }

    private struct Sink: ConnectionSink {
        let port: GRPCConnectionPort
        let httpServer: (any ConnectionSink)?

        func take(_ connection: Connection, speaking: ConnectionProtocol) {
            // On a port without TLS, etcd treats every request with HTTP/2 as a call.
            let arrival = Arrival(connection: connection, httpServer: connection.origin.isSecure ? httpServer : nil)
            port.waiting.withLock { $0?.append(arrival, from: connection.origin.network) }
            port.poller.wake()
        }
    }

    /// Nil after `close`.
    private let waiting = Mutex<RoundRobinQueue<Arrival>?>(RoundRobinQueue())
    private let poller: Poller

    init(poller: Poller) {
        self.poller = poller
    }

    /// Returns the sink for the connections of a port.
    ///
    /// - Parameter httpServer: Takes the requests on these connections that are not gRPC calls; nil rejects them.
    package func sink(httpServer: (any ConnectionSink)? = nil) -> any ConnectionSink {
        Sink(port: self, httpServer: httpServer)
    }

    var isEmpty: Bool { waiting.withLock { $0?.isEmpty != false } }

    func next() -> Arrival? { waiting.withLock { $0?.next() } }

    func close() { withExtendedLifetime(waiting.withLock { $0.take() }) {} }
}
