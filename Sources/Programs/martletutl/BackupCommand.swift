internal import ArgumentParser
internal import Configuration
internal import HTTPMessages
internal import Node
package import OfflineTools
internal import Platform
internal import Primitives

/// `backup`: the files that a member with `--backup-dir` writes.
struct BackupCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "backup", abstract: "Lists, verifies and restores continuous backups.",
        subcommands: [List.self, Verify.self, Restore.self, Drill.self])

    private static var targetHelp: ArgumentHelp { "A revision, a time such as 2026-12-24T18:30:00Z, or `latest`." }

    struct Source: ParsableArguments {
        @Argument(help: "The backup directory.")
        var directory: String

        @OptionGroup var global: GlobalOptions

        func series() throws -> [BackupSeries] {
            let all = try BackupSeries.all(in: directory.absolutePath, RealDisk())
            if all.isEmpty { throw CommandFailure(message: "\(directory) contains no backup") }
            return all
        }

        func restore(to target: BackupRestore.Target) throws -> BackupRestore {
            try BackupRestore(directory: directory.absolutePath, to: target, on: RealDisk())
        }
    }

    struct List: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "Prints the times and revisions that can be restored.")

        @OptionGroup var source: Source

        func run() throws {
            let all = try source.series()
            try all.compactMap(ResultRow.init).write(source.global.format)
            for problem in all.compactMap(\.problem) { ConsoleLog.warn("\(problem)") }
        }
    }

    struct Verify: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "verify", abstract: "Compares all files with their checksums.")

        @OptionGroup var source: Source

        func run() throws {
            let all = try source.series()
            var problems = all.compactMap(\.problem?.description)
            for series in all {
                for manifest in series.manifests {
                    do { try series.verify(manifest) } catch { problems.append("\(error)") }
                }
            }
            guard problems.isEmpty else { throw CommandFailure(message: problems.joined(separator: "\n")) }
            let count = all.reduce(0) { $0 + $1.manifests.count }
            try [ResultRow(fields: [.init("series", .number(all.count)), .init("intact_files", .number(count))])].write(
                source.global.format)
        }
    }

    struct Restore: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "restore", abstract: "Creates the data directory of a member of a new cluster.")

        @OptionGroup var source: Source
        @OptionGroup var member: NewMemberOptions

        @Option(help: targetHelp)
        var to: BackupRestore.Target

        func run() throws {
            try [ResultRow(source.restore(to: to).run(member.restore(of: "")))].write(source.global.format)
        }
    }

    struct Drill: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "drill", abstract: "Restores a member in $TMPDIR, opens it, compares its data, and removes it."
        )

        @OptionGroup var source: Source

        @Option(help: targetHelp)
        var to = BackupRestore.Target.latest

        func run() throws {
            let directory =
                "\(ProcessEnvironment.variables["TMPDIR"] ?? "/tmp")/martlet-drill-\(UInt64.random(in: 0...UInt64.max))"
            try [ResultRow(source.restore(to: to).drill(in: directory.absolutePath))].write(source.global.format)
        }
    }
}

extension BackupRestore.Target: ExpressibleByArgument {
    package init?(argument: String) {
        if argument == "latest" {
            self = .latest
        } else if let revision = Int64(argument) {
            self = .revision(revision)
        } else if let time = Self.unixNanoseconds(argument) {
            self = .time(unixNanoseconds: time)
        } else {
            return nil
        }
    }

    /// Parses a time of RFC 3339.
    private static func unixNanoseconds(_ text: String) -> Int64? {
        let pattern =
            #/(2[01]\d\d)-(\d\d)-(\d\d)T(\d\d):([0-5]\d):([0-5]\d)(?:[.,](\d{1,9}))?(?:Z|([+-])(\d\d):([0-5]\d))/#
        guard let parts = text.wholeMatch(of: pattern.asciiOnlyDigits())?.output else { return nil }
        func number(_ digits: Substring?) -> Int64 { digits.flatMap { Int64($0) } ?? 0 }
        let second: Int64 = number(parts.4) * 3600 + number(parts.5) * 60 + number(parts.6)
        let date = CivilDate(year: number(parts.1), month: number(parts.2), day: number(parts.3), second: second)
        guard CivilDate(unixSeconds: date.unixSeconds) == date else { return nil }
        let offset: Int64 = number(parts.9) * 3600 + number(parts.10) * 60
        let fraction = number("\(parts.7 ?? "")000000000".prefix(9))
        return (date.unixSeconds + (parts.8 == "-" ? offset : -offset)) * 1_000_000_000 + fraction
    }
}

extension ResultRow {
    /// Rounds up to the printed microseconds, so that a restore to this time includes the state.
    private static func time(_ unixNanoseconds: Int64) -> JSONValue {
        .string(text: GoText.timestamp(unixNanoseconds &+ 999))
    }

    fileprivate init?(_ series: BackupSeries) {
        guard let first = series.manifests.first, let last = series.manifests.last else { return nil }
        let byteCount = series.manifests.reduce(0) { $0 &+ $1.byteCount }
        fields = [
            Field("series", .string(text: series.name)), Field("from", Self.time(first.unixNanoseconds)),
            Field("to", Self.time(last.unixNanoseconds)), Field("first_revision", .number(first.revision)),
            Field("last_revision", .number(last.revision)),
            Field("size", .number(byteCount), text: GoText.size(byteCount)),
        ]
    }

    fileprivate init(_ result: BackupRestore.Result) {
        fields = [
            Field("time", Self.time(result.unixNanoseconds)), Field("revision", .number(result.revision)),
            Field("new_revision", .number(result.newRevision)), Field("keys", .number(result.keyCount)),
            Field("checksum", .number(result.checksum)),
        ]
    }
}
