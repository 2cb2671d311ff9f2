internal import Glibc

/// The working directory of the process.
package enum WorkingDirectory {
    /// The absolute path; `/` if the directory no longer exists.
    package static var path: String {
        guard let path = unsafe getcwd(nil, 0) else { return "/" }
        defer { unsafe free(path) }
        return unsafe String(cString: path)
    }
}

extension String {
    /// The path as an absolute path without `.` components, repeated slashes and a slash at its end.
    package var absolutePath: String {
        let path = hasPrefix("/") ? self : "\(WorkingDirectory.path)/\(self)"
        return "/" + path.split(separator: "/").filter { $0 != "." }.joined(separator: "/")
    }

    /// `absolutePath` for a data or log directory, in which `..` removes the previous component even if that is a link.
    /// etcd finds its files in the same way (Go's `filepath.Join`).
    package var memberDirectoryPath: String {
        var components: [Substring] = []
        for component in absolutePath.split(separator: "/") {
            if component == ".." { _ = components.popLast() } else { components.append(component) }
        }
        return "/" + components.joined(separator: "/")
    }
}
