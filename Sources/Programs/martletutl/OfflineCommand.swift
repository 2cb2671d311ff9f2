internal import ArgumentParser
internal import Configuration
internal import Platform
internal import Primitives

/// The command line of the offline tools, which is that of etcd's `etcdutl`.
struct OfflineCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "martletutl",
        abstract:
            "Reads, restores and repairs the files of a member that is not running, and helps to operate a cluster.",
        subcommands: [
            SnapshotCommand.self, CheckCommand.self, DefragCommand.self, HashKVCommand.self, MigrateCommand.self,
            BackupCommand.self, TopCommand.self, ReplaceMemberCommand.self, VersionCommand.self, CompletionCommand.self,
        ])
}

/// Options of all commands, also of those that print no results.
struct GlobalOptions: ParsableArguments {
    @Option(
        name: [.customShort("w"), .customLong("write-out")],
        help: "The output format: fields, json, simple or table.")
    var format = "simple"

    @Option(help: ArgumentHelp("No effect: a command fails at once if a file is in use.", visibility: .hidden))
    var timeout: String?
}

/// Arguments of a command that has none. etcdutl ignores them.
struct IgnoredArguments: ParsableArguments {
    @Argument(help: .private)
    var words: [String] = []
}

/// The reason why a command failed, with etcd's text and exit code (etcd v3.6 `pkg/cobrautl/error.go`).
struct CommandFailure: Error {
    static let generalCode: Int32 = 1
    static let unsupportedFeatureCode: Int32 = 4
    static let invalidArgumentsCode: Int32 = 128

    var message: String
    var exitCode = Self.generalCode

    /// Returns the only positional argument of a command.
    static func onlyArgument(_ arguments: [String], of command: String) throws(CommandFailure) -> String {
        guard arguments.count == 1 else {
            throw CommandFailure(
                message: "\(command) requires exactly one argument", exitCode: Self.invalidArgumentsCode)
        }
        return arguments[0]
    }

    /// Returns the values of required options.
    static func required(_ options: KeyValuePairs<String, String?>) throws(CommandFailure) -> [String] {
        let missing = options.filter { $0.value == nil }.map { "\"\($0.key)\"" }
        guard missing.isEmpty else {
            throw CommandFailure(message: "required flag(s) \(missing.joined(separator: ", ")) not set")
        }
        return options.compactMap(\.value)
    }
}

/// `version`: the first two lines are etcdutl's, because tools parse them.
struct VersionCommand: ParsableCommand {
    static let configuration = CommandConfiguration(commandName: "version", abstract: "Prints the version.")

    @OptionGroup var global: GlobalOptions
    @OptionGroup var ignored: IgnoredArguments

    func run() {
        let version = EtcdVersion.presented
        print("etcdutl version: \(version)")
        print("API version: \(version.major).\(version.minor)")
        print("Martlet Version: \(MartletVersion.current)")
    }
}

struct CompletionCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "completion", abstract: "Prints a completion script.",
        discussion: """
            In bash, this command enables the completion for the current shell:

              source <(martletutl completion bash)

            A link with another name prints a script for that name.
            """)

    @Argument(help: "The shell: bash, fish or zsh.")
    var shell: String

    @OptionGroup var global: GlobalOptions

    func run() throws {
        guard let shell = CompletionShell(rawValue: shell) else {
            throw CommandFailure(message: "invalid argument \"\(shell)\" for \"martletutl completion\"")
        }
        let script = OfflineCommand.completionScript(for: shell)
        print(script.replacing("martletutl", with: ProcessArguments.programName))
    }
}

/// Messages on the error stream, in the format of etcdutl.
enum ConsoleLog {
    typealias Fields = KeyValuePairs<String, any ConsoleValue>

    static func info(_ message: String, _ fields: Fields = [:], file: String = #fileID, line: Int = #line) {
        write("info", "\(file):\(line)", message, fields)
    }

    static func warn(_ message: String, _ fields: Fields = [:], file: String = #fileID, line: Int = #line) {
        write("warn", "\(file):\(line)", message, fields)
    }

    private static func write(_ level: String, _ caller: String, _ message: String, _ fields: Fields) {
        // RFC 3339 without fractions of a second.
        let time = GoText.timestamp(RealClock().unixNanoseconds()).prefix(19) + "Z"
        let texts = fields.map { "\($0.key.json): \($0.value.json)" }
        let suffix = texts.isEmpty ? "" : "\t{\(texts.joined(separator: ", "))}"
        StandardStream.error.write("\(time)\t\(level)\t\(caller)\t\(message)\(suffix)\n")
    }
}

/// The value of a field in a message.
protocol ConsoleValue {
    var json: String { get }
}

extension ConsoleValue {
    var json: String { "\(self)" }
}

extension Bool: ConsoleValue {}
extension Int: ConsoleValue {}
extension Int64: ConsoleValue {}
extension UInt64: ConsoleValue {}

extension String: ConsoleValue {
    var json: String { JSONValue.string(text: self).encoded().text }
}

extension [String]: ConsoleValue {
    var json: String { "[" + map(\.json).joined(separator: ", ") + "]" }
}

/// Conversion of an etcdutl command line, which follows the rules of Go's cobra and pflag, for ArgumentParser.
enum GoArguments {
    private static let switches: Set = ["force", "help", "mark-compacted", "remove-first", "skip-hash-check"]

    /// Returns the commands with their full names, the arguments, and the last occurrence of each option.
    static func converted(_ words: [String]) -> [String] {
        let line = CobraCommandLine(words, switches: switches, shorthands: ["w": "write-out"], subcommand: subcommand)
        var names: Set<String> = []
        let options = line.options.reversed().filter { names.insert($0.name).inserted }.reversed().flatMap(
            Self.words(of:))
        let needsTerminator = line.arguments.contains { $0.hasPrefix("-") }
        return line.commands + line.malformed
            + (needsTerminator ? options + ["--"] + line.arguments : line.arguments + options)
    }

    /// Parses a 64-bit number in Go's formats.
    static func integer<Number: FixedWidthInteger>(_ text: String) throws -> Number {
        Number(try (Number.isSigned ? GoInteger.int64 : .uint64).value(of: text))
    }

    private static func words(of option: CobraCommandLine.Option) -> [String] {
        if switches.contains(option.name), let isOn = option.value.flatMap(GoText.boolean) {
            return isOn ? ["--\(option.name)"] : []
        }
        // After `--name=`, ArgumentParser would use the next word as the value.
        return option.value == "" ? ["--\(option.name)", ""] : [option.text]
    }

    /// Returns the only command whose name begins with a word. etcdutl accepts such abbreviations.
    private static func subcommand(of parents: [String], _ word: String) -> String? {
        var commands = OfflineCommand.configuration.subcommands
        for name in parents {
            commands = commands.first { $0.configuration.commandName == name }?.configuration.subcommands ?? []
        }
        let names = commands.compactMap { $0.configuration.commandName }.filter { $0.hasPrefix(word) }
        // `check` must not make an abbreviation of etcdutl's `completion` ambiguous.
        let candidates = names.count > 1 ? names.filter { $0 != CheckCommand.configuration.commandName } : names
        return candidates.count == 1 ? candidates[0] : nil
    }
}
