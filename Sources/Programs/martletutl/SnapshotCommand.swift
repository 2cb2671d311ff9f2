internal import Apply
internal import ArgumentParser
internal import Configuration
internal import Environment
internal import Node
internal import OfflineTools
internal import Platform
internal import Primitives

struct SnapshotCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "snapshot", abstract: "Verifies and restores snapshots.",
        subcommands: [SnapshotStatusCommand.self, SnapshotRestoreCommand.self])
}

struct SnapshotStatusCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Verifies a snapshot and prints its hash, revision and size.")

    @Argument(help: "The file with the snapshot.")
    var file: [String] = []

    @OptionGroup var global: GlobalOptions

    func run() throws {
        let path = try CommandFailure.onlyArgument(file, of: "snapshot status")
        let disk = RealDisk()
        guard try disk.exists(path.absolutePath) else {
            throw CommandFailure(message: "stat \(path): no such file or directory")
        }
        let status = try BackendFile(disk: disk, path: path.absolutePath).status()
        for line in try ResultRow(status).lines(global.format) { print(line) }
    }
}

extension ResultRow {
    init(_ status: BackendStatus) {
        fields = [
            Field(
                title: "hash", name: "Hash", jsonName: "hash", value: .number(status.hash),
                text: String(status.hash, radix: 16)),
            Field(title: "revision", name: "Revision", jsonName: "revision", value: .number(status.revision)),
            Field(title: "total keys", name: "Keys", jsonName: "totalKey", value: .number(status.keyCount)),
            Field(
                title: "total size", name: "Size", jsonName: "totalSize", value: .number(status.byteCount),
                text: GoText.size(status.byteCount)),
            Field(title: "version", name: "Version", jsonName: "version", value: .string(status.version)),
        ]
    }
}

struct SnapshotRestoreCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Creates the data directory of a member of a new cluster from a snapshot.")

    @Argument(help: "The file with the snapshot.")
    var file: [String] = []

    @OptionGroup var member: NewMemberOptions

    @Flag(help: "Accept a file without a valid hash, such as one copied from a data directory.")
    var skipHashCheck = false

    @Option(help: "The number to add to the revision of the snapshot.", transform: { try GoArguments.integer($0) })
    var bumpRevision: UInt64 = 0

    @Flag(help: "Mark all revisions of the snapshot as compacted. Required with --bump-revision.")
    var markCompacted = false

    @Option(
        help: "No effect: the file is never mapped again when it grows.", transform: { try GoArguments.integer($0) })
    var initialMemoryMapSize: UInt64 = 10 << 30

    @OptionGroup var global: GlobalOptions

    func run() throws {
        let dataDirectory = member.dataDirectory
        let path = try CommandFailure.onlyArgument(file, of: "snapshot restore")
        guard markCompacted == (bumpRevision > 0) else {
            throw CommandFailure(
                message: "--mark-compacted required if --revision-bump > 0",
                exitCode: CommandFailure.invalidArgumentsCode)
        }
        var restore = try member.restore(of: path.absolutePath)
        restore.skipsHashCheck = skipHashCheck
        restore.revisionIncrease = bumpRevision
        let fields: ConsoleLog.Fields = [
            "path": path, "wal-dir": member.walDir.isEmpty ? "\(dataDirectory)/member/wal" : member.walDir,
            "data-dir": dataDirectory,
            "snap-dir": "\(dataDirectory)/member/snap", "initial-memory-map-size": initialMemoryMapSize,
        ]
        ConsoleLog.info("restoring snapshot", fields)
        let revision = try restore.run(on: RealDisk())
        // Scripts search for these lines of etcdutl.
        ConsoleLog.info("Trimming membership information from the backend...")
        if let revision {
            ConsoleLog.info(
                "bumping latest revision",
                [
                    "latest-revision": revision - Int64(bumpRevision), "bump-amount": bumpRevision,
                    "new-latest-revision": revision,
                ])
            ConsoleLog.info("marking revision compacted", ["revision": revision])
        }
        let cluster = ClusterBootstrap(members: restore.members, clusterToken: restore.clusterToken)
        for member in cluster.members {
            ConsoleLog.info(
                "added member",
                [
                    "cluster-id": "\(cluster.clusterID)", "local-member-id": "0", "added-peer-id": "\(member.id)",
                    "added-peer-peer-urls": member.peerURLs.map(\.text), "added-peer-is-learner": false,
                ])
        }
        ConsoleLog.info("restored snapshot", fields)
    }
}

/// The member that a restore creates.
struct NewMemberOptions: ParsableArguments {
    @Option(help: "The new data directory. (default: NAME.etcd)")
    var dataDir = ""

    @Option(help: "The directory for the write-ahead log. (default: in the data directory)")
    var walDir = ""

    @Option(help: "The name of this member.")
    var name = "default"

    @Option(help: "All members of the new cluster.")
    var initialCluster = "default=http://localhost:2380"

    @Option(help: "The token of the new cluster.")
    var initialClusterToken = "etcd-cluster"

    @Option(help: "The peer URLs of this member.")
    var initialAdvertisePeerUrls = "http://localhost:2380"

    var dataDirectory: String { dataDir.isEmpty ? "\(name).etcd" : dataDir }

    func restore(of snapshotPath: String) throws -> SnapshotRestore {
        var restore = SnapshotRestore(
            snapshotPath: snapshotPath, dataDirectory: dataDirectory.memberDirectoryPath, members: try members())
        restore.logDirectory = walDir.isEmpty ? nil : walDir.memberDirectoryPath
        restore.name = name
        restore.clusterToken = initialClusterToken
        return restore
    }

    /// Returns the members of the new cluster after the checks that a starting member performs.
    private func members() throws -> [InitialMember] {
        do {
            let peerURLs = try ServerURL.list(initialAdvertisePeerUrls)
            let cluster = try InitialCluster(parsing: initialCluster)
            try cluster.checkURLs()
            try cluster.checkContains(name)
            let resolver = PatientResolver()
            let comparison = URLComparison { (host) throws(BootstrapError) in
                try Result { try resolver.addresses(of: host) }.mapError { BootstrapError("\($0)") }.get()
            }
            try cluster.checkAdvertised(peerURLs, by: name, comparison)
            try cluster.checkDuplicates()
            return cluster.initialMembers
        } catch {
            throw CommandFailure(message: "\(error)")
        }
    }
}
