internal import Apply
internal import ArgumentParser
internal import Configuration
internal import EtcdMessages
internal import Node
internal import OfflineTools
internal import Platform
internal import Primitives

struct DefragCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "defrag", abstract: "Returns the free space in the database of a stopped member to the disk.")

    @Option(help: "The data directory of the member.")
    var dataDir: String?

    @OptionGroup var global: GlobalOptions
    @OptionGroup var ignored: IgnoredArguments

    func run() throws {
        let dataDirectory = try CommandFailure.required(["data-dir": dataDir])[0]
        let path = NodeSettings(dataDirectory: dataDirectory.memberDirectoryPath).storePath
        let start = RealClock().monotonicNanoseconds()
        var before: BackendFile.Sizes = (0, 0)
        do throws(OfflineError) {
            // Scripts search for these lines of etcdutl (etcd v3.6 `server/storage/backend/backend.go`).
            let after = try BackendFile(disk: RealDisk(), path: path).defragment { sizes in
                before = sizes
                ConsoleLog.info(
                    "defragmenting",
                    [
                        "path": path, "current-db-size-bytes": sizes.byteCount,
                        "current-db-size": GoText.size(sizes.byteCount),
                        "current-db-size-in-use-bytes": sizes.inUseByteCount,
                        "current-db-size-in-use": GoText.size(sizes.inUseByteCount),
                    ])
            }
            let (change, changeInUse) = (
                after.byteCount - before.byteCount, after.inUseByteCount - before.inUseByteCount
            )
            let took = GoText.duration(Int64(RealClock().monotonicNanoseconds() - start))
            ConsoleLog.info(
                "finished defragmenting directory",
                [
                    "path": path, "current-db-size-bytes-diff": change, "current-db-size-bytes": after.byteCount,
                    "current-db-size": GoText.size(after.byteCount), "current-db-size-in-use-bytes-diff": changeInUse,
                    "current-db-size-in-use-bytes": after.inUseByteCount,
                    "current-db-size-in-use": GoText.size(after.inUseByteCount), "took": took,
                ])
        } catch {
            throw CommandFailure(message: "Failed to defragment etcd data[\(dataDirectory)] (\(error))")
        }
    }
}

struct HashKVCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "hashkv", abstract: "Prints the hash of all keys, which is the same on all members.")

    @Argument(help: "A snapshot, or the database of a stopped member.")
    var file: String

    @Option(
        name: .customLong("rev"), help: "The revision. (default: the latest one)",
        transform: { try GoArguments.integer($0) })
    var revision: Int64 = 0

    @OptionGroup var global: GlobalOptions

    func run() throws {
        let hash = try BackendFile(disk: RealDisk(), path: file.absolutePath).keyspaceHash(revision: revision)
        for line in try ResultRow(hash).lines(global.format) { print(line) }
    }
}

extension ResultRow {
    init(_ hash: KeyspaceHash) {
        fields = [
            Field(title: "hash", name: "Hash", jsonName: "hash", value: .number(hash.hash)),
            Field(
                title: "hash revision", name: "Hash revision", jsonName: "hashRevision",
                value: .number(hash.hashRevision)),
            Field(
                title: "compact revision", name: "Compact revision", jsonName: "compactRevision",
                value: .number(hash.compactRevision)),
        ]
    }
}

struct MigrateCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "migrate",
        abstract: "Changes the files of a stopped member, so that another version of etcd can open them.")

    @Option(help: "The data directory of the member.")
    var dataDir: String?

    @Option(help: "The etcd version, such as 3.5, which is the minimum.")
    var targetVersion: String?

    @Flag(help: "Record the version even if the migration fails. Not recommended.")
    var force = false

    @OptionGroup var global: GlobalOptions
    @OptionGroup var ignored: IgnoredArguments

    func run() throws {
        let values = try CommandFailure.required(["data-dir": dataDir, "target-version": targetVersion])
        var migration = SchemaMigration(dataDirectory: values[0].memberDirectoryPath, target: try target(values[1]))
        migration.isForced = force
        let version: ConsoleLog.Fields = ["storage-version": values[1]]
        switch try migration.run(on: RealDisk()) {
        case .upToDate: ConsoleLog.info("storage version up-to-date", version)
        case .migrated:
            ConsoleLog.info("updated storage version", ["new-storage-version": "\(migration.target)"])
        case .forced(let reason):
            ConsoleLog.info("normal migrate failed, trying with force", ["error": reason])
            if migration.target < .etcd36 {
                ConsoleLog.warn("forcefully cleared storage version")
            } else {
                ConsoleLog.warn("forcefully set storage version", version)
            }
        }
    }

    private func target(_ text: String) throws(CommandFailure) -> EtcdVersion {
        func invalid(_ message: String) -> CommandFailure {
            CommandFailure(message: message, exitCode: CommandFailure.invalidArgumentsCode)
        }
        guard text.filter({ $0 == "." }).count == 1 else {
            throw invalid("wrong target version format, expected \"X.Y\", got \(GoText.quoted(text))")
        }
        guard let version = EtcdVersion("\(text).0") else {
            throw invalid("failed to parse target version: \(text) is not a version")
        }
        guard version >= .etcd35 else {
            throw invalid("target version \(GoText.quoted(text)) not supported. Minimal \"3.5\"")
        }
        return version
    }
}
