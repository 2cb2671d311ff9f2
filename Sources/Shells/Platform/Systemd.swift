internal import Glibc
internal import Primitives

/// Notifies systemd, or another supervisor with the same protocol, that the server is ready (sd_notify(3)).
package enum SystemdNotification {
    /// The result of a notification.
    package enum Outcome: Hashable, Sendable {
        /// The supervisor does not expect a notification: `NOTIFY_SOCKET` is not set.
        case notWanted
        case sent
        /// The notification could not be sent. The value is the `errno`.
        case failed(Int32)
    }

    /// Sends `READY=1` to the socket in `NOTIFY_SOCKET`, which is a path, or an abstract name that begins with `@`.
    /// Blocks while the queue of that socket is full.
    package static func ready(socket name: String?) -> Outcome {
        guard let name, !name.isEmpty else { return .notWanted }
        let error = UnixDatagram.send(Bytes(text: "READY=1"), to: name)
        return error == 0 ? .sent : .failed(error)
    }
}

/// Writes log entries with the journal's native protocol (systemd, `docs/JOURNAL_NATIVE_PROTOCOL.md`).
package enum SystemdJournal {
    /// The severity of an entry (syslog(3)).
    package enum Priority: Int {
        case critical = 2
        case error = 3
        case warning = 4
        case info = 6
        case debug = 7
    }

    /// Writes an entry. Returns false if the journal does not run, or if the entry exceeds the size of a datagram.
    ///
    /// - Parameter identifier: The name that `journalctl --identifier` selects.
    package static func write(_ message: String, priority: Priority, identifier: String) -> Bool {
        var entry = Bytes(text: "PRIORITY=\(priority.rawValue)\nSYSLOG_IDENTIFIER=\(identifier)\nMESSAGE\n")
        // A field with a length may contain line breaks, so a client's text cannot add fields.
        entry += (0..<8).map { UInt8(truncatingIfNeeded: message.utf8.count >> (8 * $0)) }
        entry += Bytes(text: message + "\n")
        return UnixDatagram.send(entry, to: "/run/systemd/journal/socket") == 0
    }
}

/// Sends single messages to Unix sockets.
enum UnixDatagram {
    /// Sends a message to a socket with a path, or with an abstract name that begins with `@`.
    ///
    /// - Returns: 0, or the error number.
    static func send(_ message: Bytes, to name: String) -> Int32 {
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let capacity = MemoryLayout.size(ofValue: address.sun_path)
        guard name.hasPrefix("/") || name.hasPrefix("@"), name.utf8.count < capacity else { return EINVAL }
        unsafe withUnsafeMutableBytes(of: &address.sun_path) { path in
            unsafe path.copyBytes(from: name.utf8)
            if name.hasPrefix("@") { unsafe path[0] = 0 }
        }
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        // The length excludes a terminating zero, which would be part of an abstract name.
        let length = socklen_t(MemoryLayout<sa_family_t>.size + name.utf8.count)
        let count = unsafe withUnsafePointer(to: &address) { pointer in
            unsafe pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                unsafe sendto(descriptor, message, message.count, Int32(MSG_NOSIGNAL), $0, length)
            }
        }
        return count == message.count ? 0 : errno
    }
}
