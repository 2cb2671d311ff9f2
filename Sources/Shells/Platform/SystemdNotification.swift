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
    package static func ready(socket name: String?) -> Outcome {
        guard let name, !name.isEmpty else { return .notWanted }
        let error = UnixDatagram.send(Bytes(text: "READY=1"), to: name)
        return error == 0 ? .sent : .failed(error)
    }
}
