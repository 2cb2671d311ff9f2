internal import Primitives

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
