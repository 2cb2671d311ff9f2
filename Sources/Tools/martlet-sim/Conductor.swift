internal import Foundation
internal import Glibc
internal import Primitives
internal import Simulation

/// Distributes runs to child processes, one for each job, and collects their results.
///
/// Every 50th seed is run twice, by two processes. Their hash seeds differ, so a run that depends on the order of a
/// hashed collection, on addresses or on earlier runs in the process produces a different result.
final class Conductor {
    /// A run that violated a rule.
    struct Failure {
        var request: RunRequest
        var failure: RunReport.Failure
        /// True if repeating the run provides more information. False if it takes too long or is not reproducible.
        var repays = true
    }

    /// A run to be repeated.
    private struct Repetition {
        var request: RunRequest
        var outcome: RunOutcome
        /// The worker that executed the run first, and its generation.
        var worker: Int
        var generation: Int
    }

    static let repeatedSeed: UInt64 = 50

    private let workers: [WorkerProcess]
    private let greatestSeconds: Double
    private let mostFailures: Int
    /// True if nothing is printed before the end.
    private let isQuiet: Bool
    private var repetitions: [Repetition] = []
    /// For each worker, the expected outcome if its current run is a repetition; otherwise nil.
    private var compared: [RunOutcome?]
    private let began = ContinuousClock.now
    private var lastProgress = ContinuousClock.now
    private(set) var summary: RunSummary
    private(set) var failures: [Failure] = []

    init(
        jobCount: Int, canary: Canary? = nil, greatestSeconds: Double = 900, mostFailures: Int = .max, marks: [String],
        isQuiet: Bool = false
    ) {
        workers = (0..<jobCount).map { _ in WorkerProcess(canary: canary) }
        compared = Array(repeating: nil, count: jobCount)
        self.greatestSeconds = greatestSeconds
        self.mostFailures = mostFailures
        self.isQuiet = isQuiet
        summary = RunSummary(marks: marks)
    }

    var seconds: Double { (.now - began) / .seconds(1) }

    /// Executes runs until `next` returns nil, `isOver` returns true, or too many runs have failed.
    func run(_ next: () -> RunRequest?, until isOver: () -> Bool = { false }) throws {
        while true {
            let isEnding = isOver() || failures.count >= mostFailures
            for index in workers.indices where workers[index].request == nil {
                try begin(index, isEnding ? { nil } : next)
            }
            guard workers.contains(where: { $0.request != nil }) else { break }
            takeReports()
            reportProgress()
        }
        for worker in workers { worker.stop() }
    }

    /// Assigns the next run to an idle worker, if there is one.
    private func begin(_ index: Int, _ next: () -> RunRequest?) throws {
        if let repetition = repetitions.popLast() {
            if repetition.worker == index, repetition.generation == workers[index].generation { workers[index].stop() }
            compared[index] = repetition.outcome
            try workers[index].begin(repetition.request)
        } else if let request = next() {
            compared[index] = nil
            try workers[index].begin(request)
        }
    }

    private func takeReports() {
        let busy = workers.indices.filter { workers[$0].descriptor != nil }
        var polled = busy.map { pollfd(fd: workers[$0].descriptor ?? -1, events: Int16(POLLIN), revents: 0) }
        _ = unsafe poll(&polled, nfds_t(polled.count), 1000)
        for (index, entry) in zip(busy, polled) {
            let worker = workers[index]
            guard let request = worker.request else { continue }
            if entry.revents != 0 {
                switch worker.take() {
                case .report(let report): take(report, of: request, by: index)
                case .ended(let how): fail(request, by: index, "the process that ran it ended \(how)")
                case nil: break
                }
            } else if (.now - worker.began) / .seconds(1) > greatestSeconds {
                worker.stop()
                fail(
                    request, by: index, "it took longer than \(Int(greatestSeconds)) s of real time", repays: false)
            }
        }
    }

    private func take(_ report: RunReport, of request: RunRequest, by index: Int) {
        if let first = compared[index] {
            compared[index] = nil
            if report.outcome == first {
                summary.addRepeated(request.kind)
            } else {
                summary.addDifferent(request.kind)
                note(request, .init("two runs of the same seed came to different ends"), repays: false)
            }
            return
        }
        summary.add(report)
        if let failure = report.failure {
            note(request, failure)
        } else if let outcome = report.outcome, request.seed % Self.repeatedSeed == 0 {
            repetitions.append(
                Repetition(
                    request: request, outcome: outcome, worker: index, generation: workers[index].generation))
        }
    }

    /// Records the failure of a run without a report.
    private func fail(_ request: RunRequest, by index: Int, _ text: String, repays: Bool = true) {
        if compared[index] == nil {
            summary.add(RunReport(request, failure: .init(text)))
        } else {
            summary.addDifferent(request.kind)
        }
        note(request, .init(text), repays: repays)
    }

    private func note(_ request: RunRequest, _ failure: RunReport.Failure, repays: Bool = true) {
        failures.append(Failure(request: request, failure: failure, repays: repays))
        if isQuiet { return }
        // The details follow at the end, which can be much later.
        clearProgress()
        FileHandle.standardError.write(Data("\(request.line) failed: \(failure.text)\n".utf8))
    }

    // MARK: Progress

    /// Updates one line every second on a terminal; otherwise prints a line every 30 seconds.
    private func reportProgress() {
        let isTerminal = isatty(STDERR_FILENO) == 1
        guard !isQuiet, .now - lastProgress > (isTerminal ? .seconds(1) : .seconds(30)) else { return }
        lastProgress = .now
        let line = summary.progress(seconds: seconds)
        FileHandle.standardError.write(Data((isTerminal ? "\r\(line)\u{1b}[K" : "\(line)\n").utf8))
    }

    /// Clears the progress line on a terminal.
    func clearProgress() {
        if isatty(STDERR_FILENO) == 1 { FileHandle.standardError.write(Data("\r\u{1b}[K".utf8)) }
    }
}

/// The runs to execute, in order: each seed with each kind of simulation.
struct SeedQueue {
    private let kinds: [RunKind]
    private let overrides: Overrides
    private var seed: UInt64
    private var remainingCount: UInt64
    private var nextKind = 0

    /// - Parameter seedCount: Number of seeds; nil for no limit.
    init(_ kinds: [RunKind], first: UInt64, seedCount: UInt64?, _ overrides: Overrides) {
        self.kinds = kinds
        self.overrides = overrides
        seed = first
        remainingCount = seedCount ?? .max
    }

    mutating func next() -> RunRequest? {
        guard remainingCount > 0 else { return nil }
        let request = RunRequest(kinds[nextKind], seed, overrides)
        nextKind += 1
        if nextKind == kinds.count {
            nextKind = 0
            seed &+= 1
            remainingCount -= 1
        }
        return request
    }
}
