internal import Environment
internal import Glibc

/// The protection of a private key's file from other users of the system.
package enum KeyFileAccess {
    /// Returns whether all users can read a file. False if its mode or that of a directory above it excludes other
    /// users, or if it does not exist.
    package static func isReadableByAll(_ path: String) -> Bool {
        guard let resolved = unsafe realpath(path, nil) else { return false }
        defer { unsafe free(resolved) }
        let names = unsafe String(cString: resolved).split(separator: "/")
        return names.indices.allSatisfy { last in
            guard let status = try? RealDisk().status("/" + names[...last].joined(separator: "/")) else { return false }
            return status.permissions & (status.isDirectory ? 0o001 : 0o004) != 0
        }
    }
}
