internal import Glibc
internal import Primitives

/// A standard output stream of the process.
package enum StandardStream: Int32, Sendable {
    case output = 1
    case error = 2

    package var isTerminal: Bool { isatty(rawValue) == 1 }

    /// Writes a text. Errors are ignored, because there is no other stream to report them.
    package func write(_ text: String) {
        var rest = Bytes(text: text)[...]
        while !rest.isEmpty {
            let count = unsafe rest.withUnsafeBytes { unsafe Glibc.write(rawValue, $0.baseAddress, $0.count) }
            if count < 0 && errno == EINTR { continue }
            if count < 0 && errno == EAGAIN {
                // The parent process can share a pipe that does not block.
                var request = pollfd(fd: rawValue, events: Int16(POLLOUT), revents: 0)
                unsafe poll(&request, 1, -1)
                continue
            }
            guard count > 0 else { return }
            rest.removeFirst(count)
        }
    }
}
