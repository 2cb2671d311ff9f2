internal import Foundation
internal import Primitives
internal import Simulation

/// The parent's side of a child process that executes runs.
final class WorkerProcess {
    /// The result of the run in progress.
    enum Event {
        case report(RunReport)
        /// The child ended without a report, because it trapped or was killed.
        case ended(String)
    }

    private let arguments: [String]
    private var process: Process?
    private var input = Pipe()
    private var output = Pipe()
    private var received = Data()
    private let decoder = JSONDecoder()
    /// Number of children started so far. Runs with different generations were executed by different processes.
    private(set) var generation = 0
    private(set) var request: RunRequest?
    /// Start time of the run in progress.
    private(set) var began = ContinuousClock.now

    init(canary: Canary?) {
        arguments = ["--worker"] + (canary.map { ["--canary", $0.name] } ?? [])
    }

    /// File descriptor from which the report can be read; nil if no run is in progress.
    var descriptor: Int32? { request == nil ? nil : output.fileHandleForReading.fileDescriptor }

    /// Starts a run.
    ///
    /// - Precondition: No run is in progress.
    func begin(_ request: RunRequest) throws {
        if process == nil { try start() }
        self.request = request
        began = .now
        // If the child has ended in the meantime, this is detected when its report is read.
        try? input.fileHandleForWriting.write(contentsOf: Data((request.line + "\n").utf8))
    }

    private func start() throws {
        let child = Process()
        child.executableURL = URL(
            fileURLWithPath: try FileManager.default.destinationOfSymbolicLink(atPath: "/proc/self/exe"))
        child.arguments = arguments
        (input, output) = (Pipe(), Pipe())
        child.standardInput = input
        child.standardOutput = output
        try child.run()
        // Only the child keeps these ends open. It therefore ends when this process ends, and this process notices when
        // the child ends.
        try? input.fileHandleForReading.close()
        try? output.fileHandleForWriting.close()
        process = child
        received = Data()
        generation += 1
    }

    /// Reads available data. Call this when `descriptor` is readable. Returns nil if the report is not complete yet.
    func take() -> Event? {
        let data = output.fileHandleForReading.availableData
        guard !data.isEmpty else { return .ended(reap()) }
        received.append(data)
        guard let end = received.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
        let line = received[..<end]
        received = Data(received[(end + 1)...])
        guard let report = try? decoder.decode(RunReport.self, from: line) else {
            stop()
            return .ended("invalid report: \(String(decoding: line, as: UTF8.self))")
        }
        request = nil
        return .report(report)
    }

    /// Waits for a child that has closed its output, and returns a description of its exit status.
    private func reap() -> String {
        process?.waitUntilExit()
        let status = process?.terminationStatus ?? 0
        let isSignal = process?.terminationReason == .uncaughtSignal
        forget()
        return isSignal ? "by signal \(status)" : "with status \(status)"
    }

    /// Ends the child. It is killed during a run, and otherwise exits normally, which saves its coverage counters.
    func stop() {
        if request != nil, let process, process.isRunning { kill(process.processIdentifier, SIGKILL) }
        try? input.fileHandleForWriting.close()
        process?.waitUntilExit()
        forget()
    }

    private func forget() {
        process = nil
        request = nil
    }
}

/// A child process, which executes the requested runs one after another. If a run traps, only this process ends.
enum Worker {
    static func work() {
        let encoder = JSONEncoder()
        while let line = readLine() {
            guard let request = RunRequest(line: line) else { exit(2) }
            guard var data = try? encoder.encode(run(request)) else { exit(2) }
            data.append(UInt8(ascii: "\n"))
            // This fails if the parent process has ended.
            guard (try? FileHandle.standardOutput.write(contentsOf: data)) != nil else { exit(1) }
        }
    }

    static func run(_ request: RunRequest) -> RunReport {
        let marksBefore = marks
        let start = processorNanoseconds
        var report: RunReport
        do throws(SimulationFailure) {
            let traceOutput = request.isTraced ? TraceOutput.last : .nothing
            let outcome = try request.kind.run(seed: request.seed, request.overrides, traceOutput: traceOutput)
            report = RunReport(request, outcome: outcome)
        } catch {
            report = RunReport(request, failure: .init(error.text, trace: error.trace))
        }
        report.processorNanoseconds = processorNanoseconds - start
        for (name, count) in marks {
            let difference = count - (marksBefore[name] ?? 0)
            if difference > 0 { report.marks[name] = difference }
        }
        return report
    }

    /// Number of times each marked branch was executed in this process.
    private static var marks: [String: Int] {
        #if Simulation
        return Dictionary(
            uniqueKeysWithValues: CoverageMark.allCases.map { ("\($0)", unsafe Coverage.counts[$0.rawValue]) })
        #else
        return [:]
        #endif
    }

    /// CPU time of this process, in nanoseconds.
    private static var processorNanoseconds: UInt64 {
        var time = timespec()
        guard unsafe clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time) == 0 else { return 0 }
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
