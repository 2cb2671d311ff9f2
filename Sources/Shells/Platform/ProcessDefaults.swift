internal import Glibc

/// The settings that Go's runtime gives every process, and that the setups of etcd therefore rely on.
package enum ProcessDefaults {
    /// Applies the settings. Call this before any file is opened.
    package static func apply() {
        openStandardStreams()
        raiseFileLimit()
        // Tools for log rotation send SIGUSR1 or SIGUSR2. If SIGXFSZ is ignored, a write above the limit returns an
        // error.
        for number in Array(__libc_current_sigrtmin()...__libc_current_sigrtmax()) + [
            SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGXCPU, SIGXFSZ, SIGIO, SIGPWR,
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
