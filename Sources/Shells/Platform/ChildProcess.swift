internal import CPlatform
internal import Glibc

/// Runs other programs.
package enum ChildProcess {
    /// The reason why a program did not start or succeed.
    package struct Failure: Error, CustomStringConvertible {
        package let description: String
    }

    /// Runs a program without a shell, and waits until it succeeds or fails. It shares only the standard streams with
    /// this process.
    ///
    /// - Parameter isCancelled: Returns true to kill the program and its children.
    package static func run(_ arguments: [String], isCancelled: () -> Bool) throws(Failure) {
        let copies = unsafe arguments.map { unsafe strdup($0) }
        defer { unsafe copies.forEach { unsafe free($0) } }
        var (process, status): (Int32, Int32) = (0, 0)
        let error = unsafe martlet_spawn(&process, copies + [nil])
        guard error == 0 else {
            throw Failure(description: "\(arguments[0]): \(SystemError.text(error))")
        }
        while case let ended = unsafe waitpid(process, &status, WNOHANG), ended != process {
            guard ended == 0 else { throw Failure(description: "\(arguments[0]): its exit status is unknown") }
            if isCancelled() { kill(-process, SIGKILL) }
            Pause.sleep(nanoseconds: 5_000_000)
        }
        if status == 0 { return }
        throw Failure(
            description: "\(arguments[0]): "
                + (status & 0x7F == 0 ? "exit status \(status >> 8)" : "signal \(status & 0x7F)"))
    }
}
