import Edge
import GRPCCore
import Glibc
import Primitives
import Synchronization

/// A server with the test methods on its own thread, with an acceptor on a free port of 127.0.0.1.
final class TestServer: Sendable {
    /// A function that runs on the loop's thread.
    typealias Job = @Sendable (GRPCServer, TestHandler) -> Void

    private struct Started: Sendable {
        let poller: Poller
        let acceptor: Acceptor
        let port: UInt16
    }

    /// The core moves the bytes of all its clients only while some thread polls it. Tests often wait for the server
    /// instead.
    private static let drivesClients: Bool = {
        runOnThread {
            let idle = GRPCClientChannel(ListenAddress(host: "127.0.0.1", port: 1))
            while true { idle.poll(timeoutNanoseconds: 60 * second) { _, _ in } }
        }
        return true
    }()

    let seen = Mutexed(Seen())
    let port: UInt16
    let poller: Poller
    let acceptor: Acceptor
    /// Number of finished calls of `poll`.
    let rounds: Mutexed<Int>
    private let jobs: Mutexed<[Job]>
    private let mustStop: Mutexed<UInt64?>
    private let hasStopped: Mutexed<Bool>

    init(settings: GRPCServerSettings = .init()) throws {
        precondition(Self.drivesClients)
        let seen = seen
        let jobs = Mutexed<[Job]>([])
        let rounds = Mutexed(0)
        let mustStop = Mutexed<UInt64?>(nil)
        let hasStopped = Mutexed(false)
        let started = Mutexed<Result<Started, any Error>?>(nil)
        runOnThread {
            let server: GRPCServer
            do {
                server = try GRPCServer(methods: TestMethod.methods, settings: settings)
                let acceptor = try Acceptor(name: "acceptor", settings: .init(), budget: DescriptorBudget(.clients))
                let port = try acceptor.listen(
                    on: ListenAddress(host: "127.0.0.1", port: 0), serving: .init(grpc: [server.connectionPort.sink()]))
                acceptor.start()
                started.update { $0 = .success(Started(poller: server.poller, acceptor: acceptor, port: port)) }
            } catch {
                started.update { $0 = .failure(error) }
                return
            }
            let handler = TestHandler(server: server, seen: seen)
            func runJobs() {
                var todo: [Job] = []
                jobs.update { swap(&$0, &todo) }
                for job in todo { job(server, handler) }
            }
            while mustStop.value == nil {
                server.poll(handler, timeoutNanoseconds: 1_000_000_000)
                rounds.update { $0 += 1 }
                runJobs()
            }
            server.drain(handler, timeoutNanoseconds: mustStop.value ?? 0, round: runJobs)
            server.poller.close()
            hasStopped.update { $0 = true }
        }
        self.jobs = jobs
        self.mustStop = mustStop
        self.hasStopped = hasStopped
        self.rounds = rounds
        while started.value == nil { usleep(1000) }
        let result = try started.value!.get()
        poller = result.poller
        acceptor = result.acceptor
        port = result.port
    }

    var address: ListenAddress { ListenAddress(host: "127.0.0.1", port: port) }

    /// Runs a job on the loop's thread.
    func run(_ job: @escaping Job) {
        jobs.update { $0.append(job) }
        poller.wake()
    }

    /// Runs a job on the loop's thread and waits until it is done.
    func perform(_ job: @escaping Job) {
        let isDone = Mutexed(false)
        run { server, handler in
            job(server, handler)
            isDone.update { $0 = true }
        }
        while !isDone.value { usleep(100) }
    }

    func release(_ call: CallID) {
        run { _, handler in handler.release(call) }
    }

    /// Starts the shutdown. Calls in progress can continue for the given time.
    func beginStop(drainNanoseconds: UInt64) {
        acceptor.close()
        mustStop.update { $0 = drainNanoseconds }
        poller.wake()
    }

    /// Stops the server and waits until all resources are released.
    func stop(drainNanoseconds: UInt64 = 0) {
        beginStop(drainNanoseconds: drainNanoseconds)
        waitUntilStopped()
    }

    func waitUntilStopped() {
        while !hasStopped.value { usleep(1000) }
    }

    /// Waits until a condition is true. Returns false after ten seconds.
    func wait(until condition: (Seen) -> Bool) -> Bool {
        for _ in 0..<10_000 {
            if condition(seen.value) { return true }
            usleep(1000)
        }
        return false
    }
}

/// Runs a function with a server and a client, and closes both afterwards.
func withServer(
    settings: GRPCServerSettings = .init(),
    _ body: (TestServer, GRPCClientChannel) throws -> Void
) throws {
    let server = try TestServer(settings: settings)
    let client = GRPCClientChannel(server.address)
    defer {
        client.close()
        server.stop()
    }
    try body(server, client)
}

/// Runs a function on a new detached thread.
func runOnThread(_ body: @escaping @Sendable () -> Void) {
    final class Context: Sendable {
        let body: @Sendable () -> Void
        init(_ body: @escaping @Sendable () -> Void) { self.body = body }
    }
    var thread = pthread_t()
    let context = Unmanaged.passRetained(Context(body)).toOpaque()
    let result = pthread_create(
        &thread, nil,
        { context in
            Unmanaged<Context>.fromOpaque(context!).takeRetainedValue().body()
            return nil
        }, context)
    precondition(result == 0)
    pthread_detach(thread)
}
