internal import ArgumentParser
internal import Primitives
internal import Synchronization

/// One run of the tool: preparation, load and report.
struct LoadSession {
    let workload: String
    let options: LoadOptions
    let run: LoadRun

    init(_ workload: String, _ options: LoadOptions) throws {
        self.workload = workload
        self.options = options
        run = LoadRun(target: try options.target(), plan: options.plan)
        for process in options.serverPid where ProcessUsage(process: process) == nil {
            throw ValidationError("process \(process) does not exist.")
        }
    }

    /// Puts every key once, with many concurrent calls.
    func preload() throws {
        guard options.preload else { return }
        var plan = LoadPlan()
        plan.clientCount = 256
        plan.callCount = UInt64(options.keys)
        let filling = LoadRun(target: run.target, plan: plan)
        let keys = options.keySpace
        let entropy = options.entropy(of: options.connections)
        let bar = ProgressBar("writing keys", plan, filling.progress, isShown: options.progress)
        let outcome = filling.run { _, _ in PutScript(keys: keys, isSequential: true, entropy: entropy) }
        bar.end()
        if let error = outcome.tally.errors.keys.min() {
            throw LoadFailure(text: "the keys could not be written: \(error)")
        }
    }

    /// Measures a load and prints the report.
    ///
    /// - Parameter body: Generates the load. It can call its second argument to start the measurement later, after its
    ///   preparation.
    /// - Throws: `LoadFailure` if no call succeeded.
    func measure(_ body: (LoadRun, _ begin: @escaping @Sendable () -> Void) -> LoadRun.Outcome) throws {
        let processes = options.serverPid
        let start = Mutex(Usage(processes))
        let bar = ProgressBar(workload, run.plan, run.progress, isShown: options.progress)
        let outcome = body(run) { start.withLock { $0 = Usage(processes) } }
        let before = start.withLock { $0 }
        let after = Usage(processes)
        bar.end()
        let report = LoadReport(
            workload: workload, outcome: outcome, ownCPUNanoseconds: after.ownNanoseconds - before.ownNanoseconds,
            server: before.server.flatMap { before in after.server.map { (before: before, after: $0) } })
        print(options.json ? report.json.encoded().text : report.text)
        if outcome.tally.latencies.count == 0 { throw LoadFailure(text: "all calls failed") }
    }

    /// Resource usage of this process and the servers so far.
    private struct Usage {
        let ownNanoseconds = ProcessUsage.ownCPUNanoseconds
        let server: ProcessUsage?

        init(_ processes: [Int32]) {
            server = ProcessUsage(processes: processes)
        }
    }
}

/// Reason why there is no result.
struct LoadFailure: Error, CustomStringConvertible {
    let text: String

    var description: String { text }
}
