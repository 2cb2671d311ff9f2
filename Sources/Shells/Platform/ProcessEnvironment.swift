internal import CPlatform
@unsafe @preconcurrency internal import Glibc

/// The environment of the process.
package enum ProcessEnvironment {
    /// The environment variables. Read them before other threads start, because other threads might change them.
    package static var variables: [String: String] {
        var variables: [String: String] = [:]
        var next = unsafe environ
        while let entry = unsafe next.pointee {
            let parts = unsafe String(cString: entry).split(
                separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            if parts.count == 2 { variables[String(parts[0])] = String(parts[1]) }
            unsafe next += 1
        }
        return variables
    }
}

/// The command-line arguments of the process.
package enum ProcessArguments {
    /// The arguments without the program's name; nil if they are unavailable.
    ///
    /// `CommandLine.arguments` is empty if a preloaded library changes the environment while it is loaded.
    package static var values: [String]? {
        let count = martlet_argument_count()
        guard count > 0 else { return nil }
        return (1..<count).map { unsafe String(cString: martlet_argument($0)) }
    }

    /// The name by which the program was started, without its directory; empty if it is unavailable.
    package static var programName: String {
        guard martlet_argument_count() > 0 else { return "" }
        let path = unsafe String(cString: martlet_argument(0))
        return String(path.split(separator: "/").last ?? "")
    }
}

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

/// The settings that Go's runtime gives every process, and that the setups of etcd therefore rely on.
package enum ProcessDefaults {
    /// Applies the settings. Call this before any file is opened.
    package static func apply() {
        openStandardStreams()
        raiseFileLimit()
        // Tools for log rotation send SIGUSR1 or SIGUSR2. If SIGXFSZ is ignored, a write above the limit returns an
        // error.
        for number in Array(__libc_current_sigrtmin()...__libc_current_sigrtmax()) + [
            SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGXFSZ, SIGIO, SIGPWR,
        ] {
            signal(number, SIG_IGN)
        }
    }

    /// Replaces closed standard streams by `/dev/null`. A data file would otherwise receive their descriptor, and the
    /// log.
    private static func openStandardStreams() {
        for descriptor in STDIN_FILENO...STDERR_FILENO where fcntl(descriptor, F_GETFD) == -1 {
            _ = unsafe open("/dev/null", O_RDWR)
        }
    }

    /// Raises the soft limit of open files, which is 1,024 under systemd, to the hard one.
    private static func raiseFileLimit() {
        let resource = __rlimit_resource_t(RLIMIT_NOFILE.rawValue)
        var limit = rlimit()
        guard unsafe getrlimit(resource, &limit) == 0 else { return }
        limit.rlim_cur = limit.rlim_max
        _ = unsafe setrlimit(resource, &limit)
    }
}
