internal import ClientAPI
internal import Edge
internal import GRPCCore
internal import Platform
internal import Synchronization

/// The thread of one of several gRPC servers.
///
/// `@unchecked Sendable`: only this thread uses the server between `start` and the end of `stop`.
final class FrontEndThread: @unchecked Sendable {
    private enum Phase: UInt8, AtomicRepresentable {
        case serving, draining, drained, stopping
    }

    private static let maxSleepNanoseconds: UInt64 = 60_000_000_000

    private let number: Int
    private let server: GRPCServer
    private let commands = Mutex<[FrontEnd.Command]>([])
    private let phase = Atomic(Phase.serving)
    private let stopped = Wakeup()

    init(number: Int, server: GRPCServer) {
        self.number = number
        self.server = server
    }

    /// - Parameter deliver: Passes the events of a poll to the core.
    func start(deliver: @escaping @Sendable (FrontEnd) -> Void) {
        startThread(name: "grpc-\(number)") { [self] in
            run(deliver)
            stopped.signal()
        }
    }

    private func run(_ deliver: (FrontEnd) -> Void) {
        let frontEnd = FrontEnd(number: number, transport: server)
        func round() {
            if frontEnd.hasEvents { deliver(frontEnd) }
            frontEnd.execute(commands.withLock { exchange(&$0, with: []) })
        }
        while case let current = phase.load(ordering: .acquiring), current != .stopping {
            if current == .draining { server.beginDrain() }
            server.poll(frontEnd, timeoutNanoseconds: current == .draining ? 10_000_000 : Self.maxSleepNanoseconds)
            round()
            if server.isDrained {
                _ = phase.compareExchange(expected: .draining, desired: .drained, ordering: .releasing)
            }
        }
        round()
        server.drain(frontEnd, timeoutNanoseconds: 0, round: round)
    }

    /// Adds commands. Returns true if they are the first since the thread took commands, so that it must be woken.
    func add(_ added: [FrontEnd.Command]) -> Bool {
        if added.isEmpty { return false }
        return commands.withLock { commands in
            let isFirst = commands.isEmpty
            if isFirst { commands = added } else { commands += added }
            return isFirst
        }
    }

    func wake() { server.poller.wake() }

    func beginDrain() {
        phase.store(.draining, ordering: .releasing)
        wake()
    }

    var isDrained: Bool { phase.load(ordering: .acquiring) == .drained }

    /// Cancels the remaining calls, and waits until the server is closed.
    func stop() {
        phase.store(.stopping, ordering: .releasing)
        wake()
        stopped.wait()
    }
}
