internal import ArgumentParser
internal import Environment
internal import Glibc
internal import Platform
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

/// Shows the progress of a load on standard error if it is a terminal.
final class ProgressBar: Sendable {
    private let isEnded = Atomic<Bool>(false)
    private let label: String
    private let plan: LoadPlan
    private let progress: LoadProgress
    private let thread: Worker<ProgressBar>?

    private static let width = 30

    init(_ label: String, _ plan: LoadPlan, _ progress: LoadProgress, isShown: Bool) {
        self.label = label
        self.plan = plan
        self.progress = progress
        let thread =
            isShown && isatty(2) != 0 ? Worker<ProgressBar>(name: "progress") { { bar, _ in bar.show() } } : nil
        self.thread = thread
        thread?.submit(self)
    }

    /// Removes the progress line.
    func end() {
        isEnded.store(true, ordering: .relaxed)
        thread?.stop()
    }

    private func show() {
        let clock = RealClock()
        let began = clock.monotonicNanoseconds()
        while !isEnded.load(ordering: .relaxed) {
            StandardStream.error.write("\r" + line(elapsed: clock.monotonicNanoseconds() - began))
            usleep(100_000)
        }
        StandardStream.error.write("\r\u{1b}[K")
    }

    private func line(elapsed: UInt64) -> String {
        let count = progress.count
        let byCalls = plan.callCount.map { Double(count) / Double(max(1, $0)) } ?? 0
        let byTime = plan.durationNanoseconds.map { Double(elapsed) / Double(max(1, $0)) } ?? 0
        let share = min(1, max(byCalls, byTime))
        let filled = Int(share * Double(Self.width))
        let bar = String(repeating: "#", count: filled) + String(repeating: ".", count: Self.width - filled)
        let rate = Int(Double(count) / max(0.001, Double(elapsed) / 1e9))
        return "\(label) [\(bar)] \(Int(share * 100)) %  \(count) calls, \(rate) per second  "
    }
}
