package import Primitives

/// A problem of a data directory.
package struct Finding: Equatable, Sendable {
    /// The severity of a problem.
    package enum Severity: String, Sendable {
        /// Data is damaged or missing, or a member cannot start with the directory.
        case error
        /// The problem is harmless: the next start ignores or repairs it.
        case warning
    }

    package var severity: Severity
    /// Path of the file, relative to the data directory.
    package var file: String
    /// Position in the file, such as `page 12`; empty if the problem concerns the whole file.
    package var position = ""
    package var problem: String
    /// The data that can be recovered, or the reason why the problem is harmless.
    package var recovery: String

    init(_ severity: Severity, _ file: String, at position: String = "", _ problem: String, recovery: String) {
        self.severity = severity
        self.file = file
        self.position = position
        self.problem = problem
        self.recovery = recovery
    }

    package var json: JSONValue {
        .object([
            JSONMember("severity", .string(text: severity.rawValue)), JSONMember("file", .string(text: file)),
            JSONMember("position", .string(text: position)), JSONMember("problem", .string(text: problem)),
            JSONMember("recovery", .string(text: recovery)),
        ])
    }
}
