internal import Environment
internal import Glibc

/// The protection of a private key's file from other users of the system.
package enum KeyFileAccess {
    /// The mode of the file or of a directory above it excludes other users, or the file does not exist.
    case restricted
    /// All users can read the file, and its mode cannot be changed. Kubernetes and Docker mount secrets in this way by
    /// default, into containers that have no other users.
    case readOnlyMount
    /// All users can read the file.
    case exposed

    package init(of path: String) {
        guard Self.isReadableByAll(path) else {
            self = .restricted
            return
        }
        var status = statvfs()
        let isKnown = unsafe statvfs(path, &status) == 0
        self = isKnown && status.f_flag & UInt(ST_RDONLY) != 0 ? .readOnlyMount : .exposed
    }

    private static func isReadableByAll(_ path: String) -> Bool {
        guard let resolved = unsafe realpath(path, nil) else { return false }
        defer { unsafe free(resolved) }
        let names = unsafe String(cString: resolved).split(separator: "/")
        return names.indices.allSatisfy { last in
            guard let status = try? RealDisk().status("/" + names[...last].joined(separator: "/")) else { return false }
            return status.permissions & (status.isDirectory ? 0o001 : 0o004) != 0
        }
    }
}
