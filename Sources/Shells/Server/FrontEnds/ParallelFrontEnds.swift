internal import ClientAPI
internal import Edge
internal import GRPCCore
internal import Platform
internal import Replica
internal import Synchronization

/// Several gRPC servers, each with its own thread and poller, which enter the core under one lock.
///
/// Reading, decrypting, parsing and writing happen outside the lock. The loop's thread has no clients: it handles
/// timers, other members and the results of jobs, and holds the lock unless it waits.
///
/// `@unchecked Sendable`: the variables, `shared` and the member are used only under the lock.
final class ParallelFrontEnds: FrontEnds, @unchecked Sendable {
    let servers: [GRPCServer]
    let poller: Poller
    private let lock = FairLock()
    private let clock = RealClock()
    private let threads: [FrontEndThread]
    private let shared: SharedTransport
    private var member: (replica: Replica, environment: any ReplicaEnvironment)?
    /// Time at which the loop wakes up, in nanoseconds of the monotonic clock.
    private var wakeTime: UInt64 = 0
    /// CPU time of the lock's owner when it acquired the lock, and the sum of all earlier owners, in nanoseconds.
    private var entryTime: UInt64 = 0
    private var totalTime: UInt64 = 0

    init(_ servers: [GRPCServer]) throws(NetworkError) {
        self.servers = servers
        poller = try Poller()
        threads = servers.enumerated().map { FrontEndThread(number: $0, server: $1) }
        shared = SharedTransport(frontEndCount: servers.count, clock: clock.monotonicNanoseconds)
    }

    var transport: any FrontEnd.Transport { shared }
    var lockedNanoseconds: UInt64? { totalTime }

    func start(_ replica: Replica, in environment: any ReplicaEnvironment) {
        enterCore(replica)
        member = (replica, environment)
        for thread in threads { thread.start { [self] in deliverEvents(of: $0) } }
    }

    func wait(_ replica: Replica, timeoutNanoseconds: UInt64) {
        let deadline = shared.deliverHeldMessages(to: replica.services) ? 0 : replica.now + timeoutNanoseconds
        wakeTime = deadline
        leaveCore()
        poller.poll(timeoutNanoseconds: deadline - min(deadline, clock.monotonicNanoseconds()))
        enterCore(replica)
    }

    /// Runs a round of the member on the thread of a front end, so that a read needs no other thread.
    private func deliverEvents(of frontEnd: FrontEnd) {
        // The member does not change while the threads run.
        guard let (replica, environment) = member else { return }
        enterCore(replica)
        shared.deliverEvents(of: frontEnd, to: replica.services)
        repeat { replica.step(in: environment) } while shared.deliverHeldMessages(to: replica.services)
        let remaining = wakeTime - min(wakeTime, replica.now)
        let hasEarlierWork = replica.nanosecondsToNextWork(max: remaining) < remaining
        if hasEarlierWork { wakeTime = 0 }
        leaveCore(from: frontEnd.number)
        if hasEarlierWork { poller.wake() }
    }

    private func enterCore(_ replica: Replica) {
        lock.lock()
        entryTime = clock.threadNanoseconds()
        shared.arrivalNanoseconds = clock.monotonicNanoseconds()
        replica.handle(.tick(now: shared.arrivalNanoseconds))
    }

    /// Hands the commands to their front ends, under the lock so that they stay in order, and wakes each of the others
    /// once.
    private func leaveCore(from own: Int? = nil) {
        let sleeping = threads.indices.filter { threads[$0].add(shared.takeCommands(for: $0)) && $0 != own }
        totalTime += clock.threadNanoseconds() - entryTime
        lock.unlock()
        for number in sleeping { threads[number].wake() }
    }

    func beginDrain() {
        for thread in threads { thread.beginDrain() }
    }

    var hasOnlyRenewals: Bool { threads.allSatisfy(\.hasOnlyRenewals) }
    var isDrained: Bool { threads.allSatisfy(\.isDrained) }

    func stop(_ replica: Replica) {
        leaveCore()
        for thread in threads { thread.stop() }
        member = nil
    }
}

/// The thread of one of several gRPC servers.
///
/// `@unchecked Sendable`: only this thread uses the server between `start` and the end of `stop`.
final class FrontEndThread: @unchecked Sendable {
    private enum Phase: UInt8, AtomicRepresentable {
        case serving, draining, renewing, drained, stopping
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
            let isDraining = current == .draining || current == .renewing
            if isDraining { server.beginDrain() }
            server.poll(frontEnd, timeoutNanoseconds: isDraining ? 10_000_000 : Self.maxSleepNanoseconds)
            round()
            if current == .draining, server.hasOnlyRenewals {
                _ = phase.compareExchange(expected: .draining, desired: .renewing, ordering: .releasing)
            }
            if server.isDrained {
                _ = phase.compareExchange(expected: .renewing, desired: .drained, ordering: .releasing)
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

    var hasOnlyRenewals: Bool { [.renewing, .drained].contains(phase.load(ordering: .acquiring)) }
    var isDrained: Bool { phase.load(ordering: .acquiring) == .drained }

    /// Cancels the remaining calls, and waits until the server is closed.
    func stop() {
        phase.store(.stopping, ordering: .releasing)
        wake()
        stopped.wait()
    }
}
