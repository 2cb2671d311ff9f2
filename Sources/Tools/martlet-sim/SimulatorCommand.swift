public import ArgumentParser
internal import Foundation
internal import Primitives
internal import Simulation

/// The command line of the simulator. `docs/simulation.md` describes its use.
struct SimulatorCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "martlet-sim",
        abstract: "Runs Martlet's core on simulated machines and checks its guarantees.",
        discussion: """
            Each seed determines one run. By default, the program runs many seeds in child processes. With --seed, it \
            repeats one run in this process. With --stored, it repeats runs that have violated a rule in the past.

            The exit code is 0 if no rule was violated, 1 if one was, and 2 if the command line is invalid. The last \
            line of the output is the summary.
            """,
        subcommands: [CheckHistoryCommand.self, CanariesCommand.self])

    @Option(help: "What to simulate: one or several of \(KindList.names), separated by commas. (default: cluster)")
    var kind: KindList?

    @Option(help: "The first seed. (default: 1)")
    var first: UInt64?

    @Option(help: "The number of seeds. (default: 1000)")
    var seeds: UInt64?

    @Option(help: "The real time during which new runs start, in hours, instead of a number of seeds.")
    var hours: Double?

    @Option(help: "The number of child processes. (default: one for each core)")
    var jobs: Int?

    @Option(help: ArgumentHelp("Settings that replace those drawn from the seed.", valueName: "name=number,..."))
    var overrides: Overrides?

    @Flag(help: "Do not shrink runs that violate a rule.")
    var noShrink = false

    @Option(help: "The number of violations after which no new runs start. (default: 5)")
    var mostFailures: Int?

    @Option(help: "The maximum real time of a run, in seconds. A longer run has failed. (default: 900)")
    var timeout: Double?

    @Option(
        help: """
            Enable a known bug of the core. Without --seeds or --hours, the program runs the seeds that must detect \
            the bug, and exits with 0 if one does.
            """)
    var canary: Canary?

    @Option(help: "Run only this seed.")
    var seed: UInt64?

    @Flag(help: "With --seed: print each event when it happens.")
    var trace = false

    @Option(help: "With --seed: the file for the clients' requests and responses if the run violates a rule.")
    var history: String?

    @Option(help: "The directory of stored seeds to run, such as Tests/Seeds.")
    var stored: String?

    /// True for a child process, which reads requests from standard input and writes reports to standard output.
    @Flag(help: .hidden)
    var worker = false

    private enum Mode: String {
        case manySeeds = "a run of many seeds"
        case oneSeed = "--seed"
        case storedSeeds = "--stored"
        case childProcess = "--worker"
    }

    private var mode: Mode {
        worker ? .childProcess : stored != nil ? .storedSeeds : seed != nil ? .oneSeed : .manySeeds
    }

    /// True if `canary` selects the seeds.
    var isHunt: Bool { canary != nil && seeds == nil && hours == nil }

    func validate() throws {
        let options: [(name: String, isGiven: Bool, modes: [Mode])] = [
            ("--kind", kind != nil, [.manySeeds, .oneSeed]), ("--first", first != nil, [.manySeeds]),
            ("--seeds", seeds != nil, [.manySeeds]), ("--hours", hours != nil, [.manySeeds]),
            ("--jobs", jobs != nil, [.manySeeds, .storedSeeds]),
            ("--overrides", overrides != nil, [.manySeeds, .oneSeed]), ("--no-shrink", noShrink, [.manySeeds]),
            ("--most-failures", mostFailures != nil, [.manySeeds]), ("--timeout", timeout != nil, [.manySeeds]),
            ("--canary", canary != nil, [.manySeeds, .oneSeed, .childProcess]), ("--seed", seed != nil, [.oneSeed]),
            ("--trace", trace, [.oneSeed]), ("--history", history != nil, [.oneSeed]),
        ]
        if let option = options.first(where: { $0.isGiven && !$0.modes.contains(mode) }) {
            throw ValidationError("\(option.name) cannot be combined with \(mode.rawValue)")
        }
        for (name, count) in [("--jobs", jobs), ("--most-failures", mostFailures)] where count ?? 1 < 1 {
            throw ValidationError("\(name) must be at least 1")
        }
        for (name, time) in [("--hours", hours), ("--timeout", timeout)] where !(0...1e6 ~= time ?? 1 && time != 0) {
            throw ValidationError("\(name) must be a positive number")
        }
        if seeds != nil, hours != nil { throw ValidationError("either --seeds or --hours") }
        if mode == .oneSeed, kind?.kinds.count ?? 1 != 1 { throw ValidationError("--seed takes one kind") }
        if mode == .manySeeds, isHunt, kind != nil || overrides != nil || first != nil {
            throw ValidationError("--canary selects the runs itself, without --seeds or --hours")
        }
        if seeds == 0 { throw ValidationError("--seeds must be at least 1") }
    }

    func run() throws {
        let isCorrect =
            switch mode {
            case .manySeeds: try runSeeds()
            case .oneSeed: try runSeed()
            case .storedSeeds: try runStoredSeeds()
            case .childProcess: try runRequests()
            }
        if !isCorrect { throw ExitCode.failure }
    }
}

/// Checks a recorded history (`docs/internals/histories.md`).
struct CheckHistoryCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check-history",
        abstract: "Checks a history recorded from processes.",
        discussion: """
            The exit code is 0 if the history is correct, 1 if it is not, 2 if it cannot be read, and 3 if the check \
            was inconclusive.
            """)

    @Argument(help: "The file with the history.")
    var file: String

    func run() throws {
        guard let data = FileManager.default.contents(atPath: file) else {
            throw ValidationError("\(file) cannot be read")
        }
        let verdict: HistoryChecker.Verdict
        do throws(HistoryError) {
            verdict = HistoryChecker.check(try History(reading: Bytes(data)))
        } catch {
            throw ValidationError("\(file), \(error)")
        }
        switch verdict {
        case .sound(let text): print(text)
        case .broken(let text):
            print(text)
            throw ExitCode(1)
        case .undecided(let text):
            print(text)
            throw ExitCode(3)
        }
    }
}

struct CanariesCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "canaries", abstract: "Lists the known bugs that --canary can enable.")

    func run() {
        for canary in Canary.allCases { print(canary.name) }
    }
}

extension Canary: ExpressibleByArgument {
    /// Name on the command line and in the documentation, such as `votes-ignore-logs`.
    var name: String {
        "\(self)".reduce(into: "") { $0 += $1.isUppercase ? "-\($1.lowercased())" : "\($1)" }
    }

    static var allValueStrings: [String] { allCases.map(\.name) }

    init?(argument: String) {
        guard let canary = Self.allCases.first(where: { $0.name == argument }) else { return nil }
        self = canary
    }

    func enable() throws {
        guard Self.choose(self) else {
            throw ValidationError("a build without the trait Simulation cannot enable canaries")
        }
    }
}

extension Overrides: ExpressibleByArgument {
    init?(argument: String) {
        self.init(argument)
    }
}

/// Different kinds of simulation, separated by commas.
struct KindList: ExpressibleByArgument, Equatable {
    static let names = RunKind.allCases.map(\.rawValue).joined(separator: ", ")

    var kinds: [RunKind]

    init?(argument: String) {
        kinds = argument.split(separator: ",", omittingEmptySubsequences: false).compactMap {
            RunKind(rawValue: String($0))
        }
        guard Set(kinds).count == argument.split(separator: ",", omittingEmptySubsequences: false).count else {
            return nil
        }
    }
}
