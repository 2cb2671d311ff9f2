internal import ArgumentParser
internal import Glibc
internal import OfflineTools
internal import Platform
internal import Primitives

/// `check`, which etcdutl does not have.
struct CheckCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check",
        abstract: "Verifies the data directory of a stopped member, and recovers its data.",
        discussion: """
            Verifies the log, the .snap files, the database pages, the history of the keys, the leases and the members. \
            The directory is not changed.

            Exit codes: 0 if there are no errors, 1 if there are errors, 2 if the directory cannot be checked. With \
            --repair, 1 means that the new directory has errors or may lack data.
            """)

    /// All arguments that are not options of this command, so that errors in them have the documented exit code.
    @Argument(parsing: .allUnrecognized, help: "The data directory.")
    var directory: [String] = []

    @Option(help: ArgumentHelp("The directory of the log, if it is not in the data directory.", valueName: "directory"))
    var walDir: String?

    @Option(help: ArgumentHelp("Write the recovered data to a new data directory.", valueName: "new directory"))
    var repair: String?

    @Option(name: [.customShort("w"), .customLong("write-out")], help: "The output format: simple or json.")
    var format = "simple"

    func run() {
        guard directory.count == 1, !directory[0].hasPrefix("-"), ["simple", "json"].contains(format) else {
            stop(Self.helpMessage())
        }
        do throws(RecoveryError) {
            let files = MemberFiles(
                dataDirectory: directory[0].memberDirectoryPath, walDirectory: walDir?.memberDirectoryPath)
            let check = try DirectoryCheck(disk: RealDisk(), files: files)
            defer { check.close() }
            var reports = [check.report]
            if let repair { reports.append(try DirectoryRepair(of: check, to: repair.memberDirectoryPath).run()) }
            write(reports)
            if reports.last?.errorCount != 0 { Glibc.exit(1) }
        } catch {
            stop("Error: \(error)\n")
        }
    }

    private func write(_ reports: [CheckReport]) {
        guard format == "json" else { return StandardStream.output.write(reports.map(\.text).joined(separator: "\n")) }
        for report in reports { StandardStream.output.write(report.json.encoded().text + "\n") }
    }

    private func stop(_ message: String) -> Never {
        StandardStream.error.write(message)
        Glibc.exit(2)
    }
}
