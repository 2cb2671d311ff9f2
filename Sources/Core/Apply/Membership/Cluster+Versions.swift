package import Primitives

/// Cluster version management. The leader periodically decides which version the cluster should have (etcd v3.6
/// `server/etcdserver/version/monitor.go`).
extension Cluster {
    /// Returns the new cluster version, or nil if it should not change.
    ///
    /// - Parameter oldestMember: The version of the oldest member; nil if the version of a member is unknown.
    package func versionToSet(oldestMember: EtcdVersion?) -> EtcdVersion? {
        guard let version else { return oldestMember?.release ?? .oldest }
        guard let oldestMember = oldestMember?.release else { return nil }
        if downgrade.isEnabled {
            guard let target = EtcdVersion(downgrade.targetVersion.text), target != version.release,
                version.downgradeTarget == target, oldestMember.downgradeTarget == target
            else { return nil }
            return target
        }
        return version.major == oldestMember.major && version < oldestMember ? oldestMember : nil
    }

    /// Whether a downgrade is complete: the cluster and all members have the target version.
    ///
    /// - Parameters:
    ///   - oldestMember: The version of the oldest member; nil if the version of a member is unknown.
    ///   - newestMember: The version of the newest member; nil if the version of a member is unknown.
    package func isDowngradeDone(oldestMember: EtcdVersion?, newestMember: EtcdVersion?) -> Bool {
        guard downgrade.isEnabled, let target = EtcdVersion(downgrade.targetVersion.text) else { return false }
        return version?.release == target && oldestMember?.release == target && newestMember?.release == target
    }

    /// Throws an error if the cluster cannot be downgraded to `target`.
    package func checkDowngrade(to target: EtcdVersion) throws(EtcdError) {
        guard let version else { throw .clusterVersionUnavailable }
        guard version.downgradeTarget == target else { throw .invalidDowngradeTargetVersion }
        if downgrade.isEnabled { throw .downgradeInProcess }
    }

    /// Whether a server of this version may be a member. A server older than the cluster might not understand entries
    /// in the log (etcd v3.6 `MustDetectDowngrade`).
    package func admits(server: EtcdVersion) -> Bool { version.map { server.release >= $0.release } ?? true }

    /// Whether joining members are told that a downgrade is in progress. This ends once the cluster version is the
    /// target version, because a new member of etcd 3.5 joins a downgrading cluster only if the cluster version is one
    /// minor version higher than its own (etcd v3.5 `server/etcdserver/cluster_util.go`, `allowedVersionRange`).
    package var isDowngradeInProgress: Bool {
        downgrade.isEnabled && version?.release != EtcdVersion(downgrade.targetVersion.text)
    }

    /// The cluster version in Downgrade responses, such as `3.6`.
    package var shortVersion: Bytes { version.map { Bytes(text: "\($0.major).\($0.minor)") } ?? [] }
}

/// The state of a downgrade of the cluster as stored in the `cluster` bucket (etcd v3.6
/// `server/etcdserver/version/downgrade.go`).
package struct DowngradeState: Equatable, Sendable {
    package var isEnabled: Bool
    /// Target version, such as `3.5.0`; empty if no downgrade is in progress.
    package var targetVersion: Bytes

    package static let none = DowngradeState(isEnabled: false, targetVersion: [])

    package init(isEnabled: Bool, targetVersion: Bytes) {
        self.isEnabled = isEnabled
        self.targetVersion = isEnabled ? targetVersion : []
    }

    package var json: JSONValue {
        .object([
            JSONMember("target-version", .string(targetVersion)), JSONMember("enabled", .bool(isEnabled)),
        ])
    }

    /// Parses a record. Returns nil if a field has the wrong type.
    package init?(json: JSONValue) {
        guard case .object = json,
            let target = ClusterMember.read(json, "target-version", \.stringValue, absent: []),
            let isEnabled = ClusterMember.read(json, "enabled", \.boolValue, absent: false)
        else { return nil }
        self.init(isEnabled: isEnabled, targetVersion: target)
    }
}

extension EtcdVersion {
    /// The last version that does not record the version of its storage schema.
    package static let etcd35 = EtcdVersion(major: 3, minor: 5)

    /// The first version that records the version of its storage schema and always persists lease checkpoints.
    package static let etcd36 = EtcdVersion(major: 3, minor: 6)

    /// The first version that omits the lease in responses to keys-only ranges, and serves AuthStatus to every client.
    package static let etcd37 = EtcdVersion(major: 3, minor: 7)

    /// Returns the etcd version that a member reports unless one is configured.
    ///
    /// - Parameter cluster: The version of the existing cluster or data; nil for a new cluster.
    package static func presented(beside cluster: EtcdVersion?) -> EtcdVersion {
        cluster.map { $0.release >= .etcd37 } == true ? .presented37 : .presented
    }

    /// The cluster version if the versions of all members are unknown (etcd v3.6 `api/version/version.go`).
    package static let oldest = EtcdVersion(major: 3, minor: 0)

    /// The only version to which a cluster of this version can be downgraded; nil if there is none (etcd v3.6
    /// `server/etcdserver/version/downgrade.go`).
    package var downgradeTarget: EtcdVersion? {
        minor > 0 ? EtcdVersion(major: major, minor: minor - 1) : nil
    }

    /// Parses the target version of a downgrade request, such as `3.5` or `3.5.0`. A pre-release or build suffix is
    /// ignored. Returns nil if the version is invalid (etcd v3.6 `convertToClusterVersion`).
    package init?(clusterVersion text: Bytes) {
        // A suffix after a minus or plus is limited to these characters too.
        guard
            text.allSatisfy({ "0123456789.-+ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8.contains($0) }),
            text.count(where: { $0 == UInt8(ascii: "+") }) <= 1,
            let version = EtcdVersion(text.text) ?? EtcdVersion(text.text + ".0")
        else { return nil }
        self = version.release
    }
}
