/// A version of etcd: the one that Martlet reports, or one from a file or a peer.
///
/// Where etcd's behavior depends on a version (cluster capabilities, file schemas), only major and minor count.
package struct EtcdVersion: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var major: Int
    package var minor: Int
    package var patch: Int

    package init(major: Int, minor: Int, patch: Int = 0) {
        self.major = major
        self.minor = minor
        self.patch = patch
    }

    /// Parses a version such as `3.6.0` or `3.6.0-rc.1`; nil if the text is not a version.
    package init?(_ text: String) {
        let release = text.prefix { $0 != "-" && $0 != "+" }
        let parts = release.split(separator: ".", omittingEmptySubsequences: false).map { part in
            part.utf8.allSatisfy { (0x30...0x39).contains($0) } ? Int(part) : nil
        }
        guard parts.count == 3, let major = parts[0], let minor = parts[1], let patch = parts[2] else { return nil }
        self.init(major: major, minor: minor, patch: patch)
    }

    /// The version that Martlet reports to clients and peers. It is compatible with members of versions 3.5, 3.6 and
    /// 3.7.
    package static let presented = EtcdVersion(major: 3, minor: 6, patch: 14)

    /// The version of the next release that Martlet can report instead; its formats are the same.
    package static let presented37 = EtcdVersion(major: 3, minor: 7, patch: 1)

    /// The newest release whose data directories can be read. Its formats are those of 3.6.
    package static let newestReadable = EtcdVersion(major: 3, minor: 7)

    /// The version with patch 0, as used for clusters and files.
    package var release: EtcdVersion { EtcdVersion(major: major, minor: minor) }

    package static func < (left: EtcdVersion, right: EtcdVersion) -> Bool {
        (left.major, left.minor, left.patch) < (right.major, right.minor, right.patch)
    }

    package var description: String { "\(major).\(minor).\(patch)" }
}
