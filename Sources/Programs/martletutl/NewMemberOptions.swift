internal import ArgumentParser
internal import Configuration
internal import Node
internal import OfflineTools
internal import Platform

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
