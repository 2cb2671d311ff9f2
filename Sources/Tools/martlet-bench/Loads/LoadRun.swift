internal import Environment
internal import GRPCCore
internal import Platform
internal import Primitives
internal import Synchronization

/// A load test with several concurrent connections.
package struct LoadRun: Sendable {
    /// Result of a run.
    package struct Outcome: Sendable {
        package let tally: LoadTally
        package let nanoseconds: UInt64
    }

    package let target: LoadTarget
    package var plan: LoadPlan
    package let progress: LoadProgress

    package init(target: LoadTarget, plan: LoadPlan, progress: LoadProgress = LoadProgress()) {
        self.target = target
        self.plan = plan
        self.progress = progress
    }

    /// Runs a script on each connection and waits until the plan is completed.
    ///
    /// - Parameter makeScript: Creates the script of a connection.
    package func run<Script: LoadScript>(
        _ makeScript: @escaping @Sendable (_ connection: Int, _ clientCount: Int) -> Script
    ) -> Outcome {
        run { connection, channel, share, began in
            var load = ConnectionLoad(
                channel: channel, plan: share, script: makeScript(connection, share.clientCount), began: began,
                progress: progress)
            return load.run()
        }
    }

    /// Runs `body` on a separate thread for each connection and returns the combined results.
    func run(
        _ body: @escaping @Sendable (_ connection: Int, GRPCClientChannel, LoadPlan, _ began: UInt64) -> LoadTally
    ) -> Outcome {
        let clock = RealClock()
        let began = clock.monotonicNanoseconds()
        let total = TallySum()
        let workers = (0..<plan.connectionCount).map { connection in
            let share = plan.share(of: connection)
            let worker = Worker<Void>(name: "load \(connection)") {
                { _, _ in
                    let channel = target.connect(connection)
                    total.add(body(connection, channel, share, began))
                    channel.close()
                }
            }
            worker.submit(())
            return worker
        }
        for worker in workers { worker.stop() }
        return Outcome(tally: total.value, nanoseconds: clock.monotonicNanoseconds() - began)
    }
}

/// Combined results of several threads.
private final class TallySum: Sendable {
    private let sum = Mutex(LoadTally())

    func add(_ tally: LoadTally) { sum.withLock { $0.merge(tally) } }

    var value: LoadTally { sum.withLock { $0 } }
}
